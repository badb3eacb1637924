//! Ordered topics: one task holds their lanes and claims from them, and each key's messages are delivered one after another.
//!
//! A topic's keys are hashed into 16 *lanes*. One relay at a time *holds* a lane, through an entry in `outbox_lanes`. The hold expires 10 s
//! after its last renewal. Only the holder claims from the lane. A claim returns many rows, sorted by their positions, and the holder then
//! keeps the order of each key in memory.
//!
//! A simpler design would have no holders, and would ask the table before each message whether its key has an earlier one. That costs a
//! statement for every message of a busy key. The price of lanes is that all keys of a lane wait while it moves to another relay.
//!
//! # The states of a lane
//!
//! Each relay should hold an equal number of lanes, its *quota*. Lanes beyond that are *surplus*. A relay also *declines* a lane whose
//! messages a peer may be better able to deliver. These are a lane's states in one relay (`Lane` in `holds/topic.rs`):
//!
//! ```text
//!           acquire           recover          surplus or declined
//!   Free ────────────► Taken ─────────► Held ──────────────────────► Leaving
//!    ▲                   ▲                │                             │ nothing in flight:
//!    │                   └─ a lease lost ─┘                             ▼ release
//!    └───────────────── another relay acquires it ────────────────── Released
//! ```
//!
//! | state | the relay |
//! |---|---|
//! | `Free` | does not hold the lane. At each poll, it acquires abandoned lanes that it has not declined, and surplus up to its quota |
//! | `Taken` | holds the lane, but claims nothing. It waits until all leases in the lane have expired, and makes those rows pending again |
//! | `Held` | claims from the lane, and from the queues of its blocked keys |
//! | `Leaving` | stops claiming, and finishes the rows in flight |
//! | `Released` | leaves the lane to its peers for a few polls, and acquires it again if none wants it |
//!
//! At each poll, a relay chooses its surplus anew, and keeps the lanes with the most rows in flight. So a lane in which a call hangs stays,
//! or returns to `Held`. The handler's timeout ends that call after five minutes by default, as an ordinary failure.
//!
//! A lane whose hold has expired, for example during a pause of the process, becomes `Free` from any state.
//!
//! In any state, a lane is *stopped* when one of its rows loses its lease, or is given back without a call. The relay then gives back the
//! lane's other rows that have not started, so that none can overtake that row. Claims resume once nothing is in flight.
//!
//! # The states of a key
//!
//! | state | its rows are | until |
//! |---|---|---|
//! | idle | pending in the lane | a claim returns one of them |
//! | running | in flight: one is in a call, and the others wait in memory | none is left, or one fails |
//! | blocked, waiting | pending in the key's own *queue* | the queue's first row is due for its retry |
//! | blocked, catching up | claimed from the queue, and run in order | the queue is empty, or a row fails again |
//! | blocked by a dead letter | in the queue, behind the dead letter | an operator redrives, discards or skips the dead letter |
//!
//! A postponement or an outage blocks a key as a failure does, but uses no attempt. An outage usually makes the whole topic wait on this
//! relay. With `ordered(pass)`, a dead letter blocks nothing.
//!
//! While a key is blocked, each row that is claimed from the lane moves into the key's queue without a call. The queue is in the table (the
//! column `blocked_key`), so a waiting key has nothing in flight, and survives any change of the holder. At each poll, the holder reads
//! the blocked keys and their waits from the table again, which is how it learns of an operator's changes.
//!
//! A row always keeps the position that it got when it was published. A redriven dead letter therefore runs before its key's later
//! messages that are still pending, even if one of them is waiting for a retry. It begins again with its first attempt.
//!
//! # An example
//!
//! Account 7 has the messages 1, 2 and 3, in lane 5. Relay A holds that lane.
//!
//! 1. A claims all three with one statement. It delivers 1, and starts 2 without waiting for the outcome of 1 to be recorded.
//! 2. Message 2 fails. It becomes the head of the key's queue, with one attempt used and a time for its retry. Message 3 moves behind it,
//!    with no attempt used. The other keys of lane 5 continue.
//! 3. Relay B starts, so A has more lanes than its quota. Lane 5 becomes `Leaving`, and A releases it when its other keys have finished
//!    their rows in flight. Account 7 does not delay that.
//! 4. B acquires the lane, finds nothing to recover, and reads the blocked keys from the table before its first claim.
//! 5. At the time for the retry, B claims 2 and 3 from the queue, and delivers 2 in its second attempt, and then 3. The queue is now empty,
//!    so the key's next message is delivered from the lane again.
//!
//! # Other ways in which a lane moves
//!
//! * **A shutdown.** The relay stops claiming, and starts no further calls. It releases each lane as soon as that lane has
//!   no running call. A call that outlasts the grace period is dropped and uses an attempt. Its key is blocked until its lease would have
//!   ended, because the call may still have an effect.
//! * **A crash.** A peer acquires the lane when the hold has expired. All keys of the lane then wait until the leases have expired too, after
//!   at most 30 s by default. Each key resumes with its first message whose outcome was not recorded, and each message that was in flight
//!   has used an attempt.
//! * **Repeated crashes.** A message that was in flight during two consecutive crashes or lost leases blocks its key, until it can run with
//!   no other message in flight. If the process crashes during that *isolated run*, the message is a dead letter, even with attempts left.
//! * **Repeated failures.** Once a message has used half of its attempts on one relay, that relay declines the lane if it has a sound peer,
//!   in case the fault is its own. `scheduler/step_back/` has the rules.
//! * **An unread version.** A claim stops at a row whose version the relay cannot read, so all later rows of the lane wait. If a peer reads
//!   that version, this relay declines the lane. If the peer also reads every version that this relay reads, this relay declines all lanes
//!   of the topic.
//!
//! # The parts
//!
//! Each part owns its state, and uses only the parts above it in this list:
//!
//! * [`deliver`] runs the claimed rows of each key in order.
//! * [`holds`] acquires, renews, recovers and releases lanes. [`readers`] knows whether a topic is handled or fanned out.
//!   [`blocked`] knows which keys wait behind a failed message. [`held_lanes`] bundles these three with the task's connection.
//! * [`sizes`] decides how many rows a claim takes, and [`claim`] claims from the lanes and the blocked keys of one topic.
//! * [`group`] claims for several topics at once, and from announced lanes.
//! * [`holder`] is the task. It decides what happens in each round.

mod blocked;
mod claim;
pub(super) mod deliver;
mod group;
mod held_lanes;
pub(super) mod holder;
mod holds;
mod readers;
mod sizes;
