//! Relays that take over a lane from each other, with a few messages of one key: claims, failures, the key's queue (`line`), late
//! settles and renewals, crashes, and an operator who redrives.

mod relay;
mod unwritten;
mod world;

use stateright::{Model, Property};

pub use self::world::World;
use self::{
    relay::Relay,
    world::{Row, Seen, State},
};

/// The bounds of the search.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Lanes {
    pub fault: Option<Fault>,
    /// Whether a claim only reads the rows that have not been updated since their publish. Other databases update every claimed row.
    pub is_postgres: bool,
    pub relays: usize,
    pub messages: usize,
    pub claims: u32,
    pub failures: u32,
    pub crashes: u32,
    /// How often the hold on the lane may expire although its holder is alive.
    pub losses: u32,
}

/// Deliberate faults, each of which the protocol prevents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A relay that takes a lane again continues as if no other relay had held it in between.
    HeldAgainIsKept,
    /// The previous holder's rows are recovered one at a time, as their leases expire.
    RecoveredRowByRow,
    /// One statement checks the leases, and a later statement recovers the rows.
    RecoveredAfterALook,
    /// The table's answer about a blocked key is trusted, although the key had rows in flight when the query was sent.
    OldLookCounts,
    /// A recovery leaves an unwritten row with the token from its publish, which the previous holder also has.
    RecoveredWithToken,
    /// A release only removes an unwritten row from the lane's list. If it is sent again, it also matches the next holder's claim.
    ReleasedWithToken,
    /// A claim lists only its own rows in the lane's row, and leaves out the rows that were already in flight.
    OnlyLastClaimListed,
}

/// The possible next steps. Relays and messages are identified by their index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names are the protocol's")]
pub enum Action {
    Publish,
    /// The hold on the lane expires, or its holder releases it.
    LoseLane,
    Take(usize),
    Keep(usize),
    Recover(usize),
    Look(usize),
    /// The claiming task continues with its pending query.
    Go(usize),
    BeginAnew(usize),
    Claim {
        relay: usize,
        from_line: bool,
        limit: usize,
        heard: bool,
    },
    Start(usize),
    End(usize, Outcome),
    /// The relay notices that a lease has expired. A frozen relay does not.
    Notice(usize),
    Settle {
        relay: usize,
        heard: bool,
    },
    Renew(usize, usize),
    Lapse(usize),
    /// The common lease of the unwritten rows expires.
    LapseLane,
    /// A message's retry becomes due.
    Due(usize),
    Redrive(usize),
    Crash(usize),
}

/// The outcome of a handler, or of a message that did not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Outcome {
    Delivered,
    Failed,
    Dead,
    /// The message moves to its key's queue.
    Behind,
    /// The message returns to its position.
    Released,
}

impl Lanes {
    /// Whether every message is eventually delivered if there are no more faults, this relay keeps running, and an operator redrives.
    fn delivers(&self, world: &World, at: usize) -> bool {
        let mut world = world.clone();
        for other in (0..self.relays).filter(|other| *other != at) {
            world.relays[other] = Relay::default();
        }
        world.holder = world.holder.filter(|holder| *holder == at);
        let (fault, heard) = (self.fault, true);
        let claim = |from_line| Action::Claim {
            relay: at,
            from_line,
            limit: self.messages,
            heard,
        };
        let is_done = |row: &Row| matches!(row.state, State::Gone | State::Unpublished);
        for _ in 0..12 * self.messages {
            if world.rows.iter().all(is_done) {
                return true;
            }
            for message in 0..self.messages {
                world.act(Action::Due(message), fault);
                world.act(Action::Redrive(message), fault);
                // A relay does not renew the lease of a message that it has dropped.
                let is_dropped = !world.relays[at].has(message);
                if is_dropped {
                    world.act(Action::Lapse(message), fault);
                }
            }
            if !world.relays[at].is_busy() {
                world.act(Action::LapseLane, fault);
            }
            for action in [
                Action::Go(at),
                Action::Go(at),
                Action::Notice(at),
                Action::Settle { relay: at, heard },
                Action::BeginAnew(at),
                Action::Keep(at),
                Action::Take(at),
                Action::Recover(at),
                Action::Start(at),
                Action::End(at, Outcome::Delivered),
                claim(true),
                claim(false),
                Action::Look(at),
            ] {
                world.act(action, fault);
            }
        }
        false
    }
}

impl Model for Lanes {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let unpublished = Row {
            state: State::Unpublished,
            in_line: false,
            waits: false,
        };
        vec![World {
            rows: vec![unpublished; self.messages],
            holder: None,
            is_postgres: self.is_postgres,
            is_lane_leased: false,
            relays: vec![Relay::default(); self.relays],
            claims: 0,
            failures: 0,
            crashes: 0,
            losses: 0,
            seen: Seen::default(),
        }]
    }

    fn actions(&self, _: &World, actions: &mut Vec<Action>) {
        actions.extend([Action::Publish, Action::LoseLane, Action::LapseLane]);
        for message in 0..self.messages {
            actions.extend([
                Action::Lapse(message),
                Action::Due(message),
                Action::Redrive(message),
            ]);
        }
        for at in 0..self.relays {
            actions.extend([
                Action::Take(at),
                Action::Keep(at),
                Action::Recover(at),
                Action::Look(at),
                Action::Go(at),
                Action::BeginAnew(at),
                Action::Start(at),
                Action::End(at, Outcome::Delivered),
                Action::End(at, Outcome::Failed),
                Action::End(at, Outcome::Dead),
                Action::Notice(at),
                Action::Crash(at),
            ]);
            actions.extend((0..self.messages).map(|message| Action::Renew(at, message)));
            for heard in [true, false] {
                actions.push(Action::Settle { relay: at, heard });
                for (from_line, limit) in
                    [(false, 1), (false, self.messages), (true, self.messages)]
                {
                    actions.push(Action::Claim {
                        relay: at,
                        from_line,
                        limit,
                        heard,
                    });
                }
            }
        }
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        let (count, most) = match action {
            Action::LoseLane => (&mut next.losses, self.losses),
            Action::End(_, Outcome::Failed | Outcome::Dead) => (&mut next.failures, self.failures),
            Action::Crash(_)
            | Action::Settle { heard: false, .. }
            | Action::Claim { heard: false, .. } => (&mut next.crashes, self.crashes),
            _ => (&mut 0, 1),
        };
        if *count == most {
            return None;
        }
        *count += 1;
        let is_done = next.act(action, self.fault);
        next.renumber();
        (is_done && next.claims <= self.claims && next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("each starts after those before it", |_, world: &World| {
                !world.seen.started_out_of_order
            }),
            Property::always("one runs at a time", |_, world: &World| {
                !world.seen.ran_at_once
            }),
            Property::always("none is done before those before it", |_, world: &World| {
                !world.seen.passed
            }),
            Property::always("none is left behind", |model: &Self, world: &World| {
                (0..model.relays).all(|relay| model.delivers(world, relay))
            }),
            Property::sometimes("a stale outcome is refused", |_, world: &World| {
                world.seen.refused
            }),
            Property::sometimes("all is delivered after a failure", |_, world: &World| {
                world.failures > 0 && world.rows.iter().all(|row| row.state == State::Gone)
            }),
            Property::sometimes("a lane that was lost is served", |_, world: &World| {
                world.losses > 0 && world.rows.iter().all(|row| row.state == State::Gone)
            }),
        ]
    }
}
