//! Ordered topics: one task holds their lanes and claims from them, and each key's messages are delivered one after another.
//!
//! A topic's keys are hashed into 16 *lanes*. One relay at a time *holds* a lane, by an entry in `outbox_lanes` that it renews, and that
//! expires after 10 s. Only the holder claims from the lane. It takes the rows in order and many at once, and keeps each key in order in its
//! memory. Asking the table before each message whether an earlier one exists would need no holder, but would cost a statement for every
//! message of a busy key. The price of lanes is that a lane's keys all wait while it changes hands.
//!
//! # The states of a lane
//!
//! These are the states in one relay (`Lane` in `holds/topic.rs`):
//!
//! ```text
//!           acquire           restore          surplus or declined
//!   Free ────────────► Taken ─────────► Held ──────────────────────► Leaving
//!    ▲                   ▲                │                             │ nothing in flight:
//!    │                   └─ a lease lost ─┘                             ▼ release
//!    └───────────────── another relay acquires it ────────────────── Released
//! ```
//!
//! | state | the relay |
//! |---|---|
//! | `Free` | does not hold the lane. It acquires one without a holder at its next poll, or a peer's surplus if it is below its quota |
//! | `Taken` | holds it, but claims nothing. It waits until all leases in the lane have expired, and makes those rows pending again |
//! | `Held` | claims from the lane, and from the queues of its blocked keys |
//! | `Leaving` | claims nothing more, and finishes the rows in flight. It can return to `Held`, because each poll chooses anew |
//! | `Released` | leaves the free lane to the others for a few polls, and acquires it if none wants it |
//!
//! A lane whose hold has expired, for example during a pause of the process, becomes `Free` from any state. Independently of its state, a
//! lane is *stopped* when one of its rows loses its lease or is released without a call. Its rows that have not started are then released
//! too, and claims resume once nothing is in flight. Otherwise they could overtake that row.
//!
//! # The states of a key
//!
//! | state | its rows are | it ends when |
//! |---|---|---|
//! | idle | pending in the lane | a claim returns one of them |
//! | running | in flight: one is in a call, and the others wait in memory | none is left, or one fails |
//! | blocked until a time | pending in the key's own *queue*, with the failed one first | that time comes; the holder then claims from the queue |
//! | blocked by a dead letter | in that queue, behind the dead letter | an operator redrives, discards or skips it |
//!
//! A postponement or an outage blocks a key as a failure does, but uses no attempt. An outage also makes the whole topic wait. With
//! `ordered(pass)`, a dead letter blocks nothing.
//!
//! A key counts as blocked until its queue is empty, and a row that is claimed from the lane meanwhile moves into the queue without a call.
//! The queue is in the table (the column `blocked_key`), so a waiting key has nothing in flight, and survives any change of the holder.
//! Wherever a row is, it keeps the position that it got when it was published. So does a dead letter that is redriven.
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
//! 4. B acquires the lane, finds nothing to restore, and reads the blocked keys from the table before its first claim.
//! 5. At the time for the retry, B claims 2 and 3 from the queue, and delivers 2 in its second attempt, and then 3. The queue is now empty,
//!    so the key's next message is delivered from the lane again.
//!
//! If A had been killed during the call of 2 instead, B would have acquired the lane after the hold's 10 s. It would have stayed `Taken`, for
//! all of its keys, until A's leases expired after at most 30 s. B would then have begun with the first message whose outcome was not
//! recorded, which can be 1, and each row that A had in flight would have used an attempt. A row that is in flight during two crashes in a
//! row gets an isolated run, and blocks its key until then. A crash in that run makes it a dead letter, even with attempts left.
//!
//! If 2 had kept failing on A until half of its attempts were used, A would have *offered* it, by releasing the lane to a peer (see
//! `scheduler/step_back/`). If it uses up its attempts all the same, it is a dead letter, and 3 waits for an operator.
//!
//! # The parts
//!
//! Each part owns its state, and uses only the parts above it in this list:
//!
//! * [`deliver`] runs the claimed rows of each key in order.
//! * [`holds`] acquires, renews, restores and releases lanes. [`readers`] knows whether a topic is handled or fanned out.
//!   [`blocked`] knows which keys wait behind a failed message. [`held_lanes`] bundles these three with the task's connection.
//! * [`claim`] claims from the lanes and the blocked keys of one topic.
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
