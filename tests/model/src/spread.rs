//! Rows that plain SQL publishes without a lane. Any relay that holds a lane assigns lanes to them (a *spread*), and a claim stops at
//! the earliest row that has no lane yet.
//!
//! There are two relays, and two lanes with one key each. Every row is due, and its position is the order of the inserts. A message
//! counts as handled once it is claimed, because [`lanes`](crate::lanes) shows that a key's messages run in the order of their claims.

use stateright::{Model, Property};

const LANES: usize = 2;
const RELAYS: usize = 2;

/// The bounds of the search.
#[derive(Debug, Clone)]
pub struct Spread {
    /// The rule to remove, if any.
    pub fault: Option<SpreadFault>,
    /// The number of messages that are published.
    pub messages: usize,
}

/// Deliberate faults, each of which the protocol prevents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpreadFault {
    /// A claim ignores the rows without a lane.
    NoStop,
    /// A claim reads its stop from an earlier snapshot than the lane's rows.
    StopReadFirst,
    /// A claim reads its stop from a later snapshot than the lane's rows.
    StopReadLast,
    /// The fast path takes unwritten rows even if a spread has put written rows into the lane.
    FastPathIgnoresWritten,
    /// Only the holder of the first lane spreads.
    OnlyFirstLaneSpreads,
}

/// The possible next steps. Relays, lanes and messages are identified by their index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names are the protocol's")]
pub enum Action {
    /// A transaction inserts the next message, with a key of this lane. Plain SQL does not store the lane.
    Insert {
        lane: usize,
        is_plain: bool,
    },
    /// The transaction that inserted this message commits.
    Commit(usize),
    /// The other relay takes over this lane.
    Move(usize),
    /// A spread locks the earliest rows without a lane, and skips locked rows.
    Lock {
        relay: usize,
        limit: usize,
    },
    CommitSpread(usize),
    RollBackSpread(usize),
    /// The lane's holder reads the rows to claim. The fast path of Postgres reads only unwritten rows.
    Read {
        lane: usize,
        limit: usize,
        is_fast: bool,
    },
    /// The relay claims the rows that it has read, if it still holds the lane.
    Claim(usize),
}

/// One state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// The rows in the order of their positions.
    rows: Vec<Row>,
    holders: [usize; LANES],
    relays: [Step; RELAYS],
    /// A message was claimed before one that it has to follow.
    overtaken: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Row {
    /// The lane of the row's key.
    lane: usize,
    state: State,
    /// The unclaimed messages of the same key that were committed before this one was inserted.
    follows: Vec<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum State {
    Uncommitted {
        is_plain: bool,
    },
    WithoutLane,
    /// In its lane since its publish.
    Unwritten,
    /// In its lane since a spread.
    Written,
    Claimed,
}

/// The transaction that a relay is running. Spreads and claims share one connection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
enum Step {
    #[default]
    Idle,
    /// The spread has locked these rows.
    Spreading(Vec<usize>),
    Claiming(Claim),
}

/// A claim, and the snapshot that it has read.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Claim {
    lane: usize,
    rows: Vec<usize>,
    /// A stop that was read before the rows. Only a fault sets it.
    early_stop: Option<usize>,
}

impl World {
    /// The positions of the rows in this state.
    fn positions(&self, state: State) -> impl Iterator<Item = usize> {
        (0..self.rows.len()).filter(move |at| self.rows[*at].state == state)
    }

    /// The position of the earliest row without a lane.
    fn stop(&self) -> Option<usize> {
        self.positions(State::WithoutLane).next()
    }

    fn waiting_in(&self, lane: usize) -> impl Iterator<Item = usize> {
        let waits = move |row: &Row| {
            row.lane == lane && matches!(row.state, State::Unwritten | State::Written)
        };
        (0..self.rows.len()).filter(move |at| waits(&self.rows[*at]))
    }

    fn is_locked(&self, at: usize) -> bool {
        let locks = |step: &Step| matches!(step, Step::Spreading(rows) if rows.contains(&at));
        self.relays.iter().any(locks)
    }

    fn insert(&mut self, lane: usize, is_plain: bool) {
        let precedes = |row: &Row| {
            row.lane == lane && !matches!(row.state, State::Uncommitted { .. } | State::Claimed)
        };
        let follows = (0..self.rows.len()).filter(|at| precedes(&self.rows[*at]));
        let follows = follows.collect();
        self.rows.push(Row {
            lane,
            state: State::Uncommitted { is_plain },
            follows,
        });
    }

    fn claim(&mut self, at: usize) {
        self.overtaken |= !self.rows[at].follows.is_empty();
        self.rows[at].state = State::Claimed;
        for row in &mut self.rows {
            row.follows.retain(|earlier| *earlier != at);
        }
    }
}

impl Spread {
    /// Performs the action, if it is possible now.
    fn act(&self, world: &mut World, action: Action) {
        match action {
            Action::Insert { lane, is_plain } if world.rows.len() < self.messages => {
                world.insert(lane, is_plain);
            }
            Action::Insert { .. } => {}
            Action::Commit(at) => {
                let state = &mut world.rows[at].state;
                *state = match *state {
                    State::Uncommitted { is_plain: true } => State::WithoutLane,
                    State::Uncommitted { is_plain: false } => State::Unwritten,
                    committed => committed,
                };
            }
            Action::Move(lane) => {
                // A relay cannot take a lane back while its own claim from that lane is still running.
                let next = (world.holders[lane] + 1) % RELAYS;
                if !matches!(&world.relays[next], Step::Claiming(claim) if claim.lane == lane) {
                    world.holders[lane] = next;
                }
            }
            Action::Lock { relay, limit } => {
                let may_spread = match self.fault {
                    Some(SpreadFault::OnlyFirstLaneSpreads) => world.holders[0] == relay,
                    _ => world.holders.contains(&relay),
                };
                let rows = world.positions(State::WithoutLane);
                let rows = Vec::from_iter(rows.filter(|at| !world.is_locked(*at)).take(limit));
                if may_spread && world.relays[relay] == Step::Idle && !rows.is_empty() {
                    world.relays[relay] = Step::Spreading(rows);
                }
            }
            Action::CommitSpread(relay) | Action::RollBackSpread(relay) => {
                let Step::Spreading(rows) = &world.relays[relay] else {
                    return;
                };
                if action == Action::CommitSpread(relay) {
                    for at in rows {
                        world.rows[*at].state = State::Written;
                    }
                }
                world.relays[relay] = Step::Idle;
            }
            Action::Read {
                lane,
                limit,
                is_fast,
            } => self.read(world, lane, limit, is_fast),
            Action::Claim(relay) => self.claim(world, relay),
        }
    }

    fn read(&self, world: &mut World, lane: usize, limit: usize, is_fast: bool) {
        let (relay, stop) = (world.holders[lane], world.stop());
        let is_written = |at: &usize| world.rows[*at].state == State::Written;
        let has_written = world
            .waiting_in(lane)
            .any(|at| is_written(&at) && is_before(at, stop));
        let is_left_to_merge =
            is_fast && has_written && self.fault != Some(SpreadFault::FastPathIgnoresWritten);
        if world.relays[relay] != Step::Idle || is_left_to_merge {
            return;
        }
        let rows = world.waiting_in(lane);
        let rows = rows.filter(|at| !is_fast || !is_written(at));
        let (mut rows, mut early_stop) = (Vec::from_iter(rows.take(limit)), None);
        match self.fault {
            Some(SpreadFault::NoStop | SpreadFault::StopReadLast) => {}
            Some(SpreadFault::StopReadFirst) => early_stop = stop,
            _ => rows.retain(|at| is_before(*at, stop)),
        }
        if !rows.is_empty() || self.fault == Some(SpreadFault::StopReadFirst) {
            world.relays[relay] = Step::Claiming(Claim {
                lane,
                rows,
                early_stop,
            });
        }
    }

    fn claim(&self, world: &mut World, relay: usize) {
        let Step::Claiming(mut claim) = world.relays[relay].clone() else {
            return;
        };
        world.relays[relay] = Step::Idle;
        let mut stop = claim.early_stop;
        match self.fault {
            Some(SpreadFault::StopReadFirst) => claim.rows = world.waiting_in(claim.lane).collect(),
            Some(SpreadFault::StopReadLast) => stop = world.stop(),
            _ => {}
        }
        for at in claim.rows {
            if world.holders[claim.lane] == relay && is_before(at, stop) {
                world.claim(at);
            }
        }
    }

    /// Whether the holder of this lane empties it alone, once the open transactions have ended.
    fn empties(&self, world: &World, lane: usize) -> bool {
        let (mut world, relay, limit) = (world.clone(), world.holders[lane], self.messages);
        let commits = (0..world.rows.len()).map(Action::Commit);
        let rollbacks = (0..RELAYS).map(Action::RollBackSpread);
        let round = [
            Action::Claim(relay),
            Action::Lock { relay, limit },
            Action::CommitSpread(relay),
            Action::Read {
                lane,
                limit,
                is_fast: false,
            },
            Action::Claim(relay),
        ];
        for action in commits.chain(rollbacks).chain(round) {
            self.act(&mut world, action);
        }
        let mut of_lane = world.rows.iter().filter(|row| row.lane == lane);
        of_lane.all(|row| row.state == State::Claimed)
    }
}

fn is_before(at: usize, stop: Option<usize>) -> bool {
    stop.is_none_or(|stop| at < stop)
}

impl Model for Spread {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            rows: Vec::new(),
            holders: [0, 1],
            relays: Default::default(),
            overtaken: false,
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        let limits = [1, self.messages];
        actions.extend((0..world.rows.len()).map(Action::Commit));
        for lane in 0..LANES {
            actions.push(Action::Move(lane));
            actions.extend([false, true].map(|is_plain| Action::Insert { lane, is_plain }));
            for is_fast in [false, true] {
                actions.extend(limits.map(|limit| Action::Read {
                    lane,
                    limit,
                    is_fast,
                }));
            }
        }
        for relay in 0..RELAYS {
            actions.extend(limits.map(|limit| Action::Lock { relay, limit }));
            actions.extend([
                Action::CommitSpread(relay),
                Action::RollBackSpread(relay),
                Action::Claim(relay),
            ]);
        }
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        self.act(&mut next, action);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("each key stays in order", |_, world: &World| {
                !world.overtaken
            }),
            Property::always("no lane needs the other relay", |model: &Self, world| {
                (0..LANES).all(|lane| model.empties(world, lane))
            }),
            Property::sometimes("both relays spread at once", |_, world: &World| {
                let mut steps = world.relays.iter();
                steps.all(|step| matches!(step, Step::Spreading(_)))
            }),
            Property::sometimes("a later row gets its lane first", |_, world: &World| {
                let is_unspread = |at: &usize| world.rows[*at].state == State::WithoutLane;
                let mut spread = world.positions(State::Written);
                spread.any(|at| world.rows[at].follows.iter().any(is_unspread))
            }),
            Property::sometimes("all messages are claimed", |model: &Self, world: &World| {
                world.positions(State::Claimed).count() == model.messages
            }),
        ]
    }
}
