//! The lane, the key's rows in it, and what the relays do to them.

use stateright::Representative;

use super::{
    Action, Fault, Outcome,
    relay::{Claim, HeldUp, Lane, LaneToken, Relay, Step},
    unwritten::PUBLISHED,
};

/// One state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// The key's rows, in order.
    pub(super) rows: Vec<Row>,
    /// The lane's holder, according to the table.
    pub(super) holder: Option<usize>,
    /// Whether rows are published as unwritten rows. It never changes.
    pub(super) is_postgres: bool,
    /// Whether the lease in the lane's row is valid. It applies to the unwritten rows that are listed there.
    pub(super) is_lane_leased: bool,
    pub(super) relays: Vec<Relay>,
    pub(super) claims: u32,
    pub(super) failures: u32,
    pub(super) crashes: u32,
    pub(super) losses: u32,
    pub(super) seen: Seen,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Row {
    pub(super) state: State,
    /// Whether the row is in its key's queue, rather than in the lane itself.
    pub(super) in_line: bool,
    /// Whether the row's retry is not due yet.
    pub(super) waits: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum State {
    Unpublished,
    /// Pending, with the token from its publish. `listed` says whether the lane's row lists it as in flight.
    Unwritten {
        listed: bool,
    },
    /// Pending, without a token.
    Pending,
    Claimed {
        token: u32,
        expired: bool,
    },
    Dead,
    /// Delivered and deleted.
    Gone,
}

/// The rare events that have occurred. A search that never reaches them proves little.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Seen {
    pub(super) started_out_of_order: bool,
    pub(super) ran_at_once: bool,
    pub(super) passed: bool,
    pub(super) refused: bool,
}

impl World {
    /// Whether the claim still holds its row, with a valid lease. A lease ends by the relay's clock before it ends in the table.
    fn is_live(&self, claim: Claim) -> bool {
        let live = State::Claimed {
            token: claim.token,
            expired: false,
        };
        match claim.token {
            PUBLISHED => !claim.lapsed,
            _ => self.rows[claim.message].state == live,
        }
    }

    /// Whether the row has the claim's token.
    fn is_claimed(&self, claim: Claim) -> bool {
        match self.rows[claim.message].state {
            State::Claimed { token, .. } => token == claim.token,
            State::Unwritten { .. } => claim.token == PUBLISHED,
            _ => false,
        }
    }

    /// The state of the key's queue, according to the table.
    fn line(&self) -> Option<HeldUp> {
        let mut in_line = self.rows.iter().filter(|row| row.in_line);
        if in_line.clone().any(|row| row.state == State::Dead) {
            return Some(HeldUp::ByDeadLetter);
        }
        let waits = in_line.any(|row| row.state == State::Pending);
        waits.then_some(HeldUp::ForNow)
    }

    /// Normalizes the tokens. Their values do not matter, only whether a claim's token is still that of its row.
    pub(super) fn renumber(&mut self) {
        const STALE: u32 = 0;
        let rows = self.rows.clone();
        for relay in &mut self.relays {
            for claim in relay.claims_mut().filter(|claim| claim.token != PUBLISHED) {
                claim.token = match rows[claim.message].state {
                    State::Claimed { token, .. } if token == claim.token => 1,
                    _ => STALE,
                };
            }
        }
        for row in &mut self.rows {
            if let State::Claimed { token, .. } = &mut row.state {
                *token = 1;
            }
        }
    }

    /// Whether this relay has to wait for a lease before it recovers the lane.
    fn is_leased(&self, at: usize) -> bool {
        let lasts = |row: &Row| matches!(row.state, State::Claimed { expired: false, .. });
        self.rows.iter().any(lasts) || self.waits_for_lane_lease(at)
    }

    /// Recovers the previous holder's rows. Returns `None` while a lease is valid, and otherwise whether any row was recovered.
    fn recover(&mut self, at: usize, is_asked: bool, fault: Option<Fault>) -> Option<bool> {
        if is_asked && self.is_leased(at) {
            return None;
        }
        let mut recovered = self.is_postgres && self.recover_unwritten(at, fault);
        for row in &mut self.rows {
            if matches!(row.state, State::Claimed { expired: true, .. }) {
                row.state = State::Pending;
                recovered = true;
            }
        }
        Some(recovered)
    }

    fn claim(&mut self, relay: usize, from_line: bool, limit: usize) -> Vec<Claim> {
        let is_due = |message: &usize| match self.rows[*message].state {
            State::Pending => self.rows[*message].in_line == from_line,
            // The table does not show that the row is in flight, so the relay names the rows to leave out.
            State::Unwritten { .. } => !from_line && !self.relays[relay].has(*message),
            _ => false,
        };
        let due: Vec<_> = (0..self.rows.len()).filter(is_due).take(limit).collect();
        let is_held_up = from_line && self.line() == Some(HeldUp::ByDeadLetter);
        let waits = due.iter().any(|message| self.rows[*message].waits);
        if !self.is_holder(relay) || is_held_up || waits || due.is_empty() {
            return Vec::new();
        }
        self.claims += 1;
        let claims = due.into_iter().map(|message| {
            let (state, mut token) = (&mut self.rows[message].state, PUBLISHED);
            if *state == State::Pending {
                token = self.claims + 1;
                let expired = false;
                *state = State::Claimed { token, expired };
            }
            Claim {
                message,
                token,
                lapsed: false,
            }
        });
        claims.collect()
    }

    /// Whether the table accepts this relay's claims and renewals of the lane.
    fn is_holder(&self, at: usize) -> bool {
        let relay = &self.relays[at];
        let needs_token = self.is_postgres && relay.lane == Lane::Held;
        self.holder == Some(at) && (!needs_token || relay.lane_token == LaneToken::Current)
    }

    /// Checks the start of a handler: all earlier messages must be done, and no other relay may be handling the key.
    fn start(&mut self, relay: usize, claim: Claim) {
        let own = &self.relays[relay].outcomes;
        let is_done = |message: usize| {
            let delivered = |(claim, outcome): &(Claim, Outcome)| {
                claim.message == message && *outcome == Outcome::Delivered
            };
            self.rows[message].state == State::Gone || own.iter().any(delivered)
        };
        let is_next = (0..claim.message).all(is_done);
        let mut running = self.relays.iter().filter_map(|relay| relay.running);
        let is_alone = !running.any(|claim| self.is_live(claim));
        self.seen.started_out_of_order |= !is_next;
        self.seen.ran_at_once |= !is_alone;
        self.relays[relay].running = Some(claim);
    }

    /// Records an outcome in the table. Returns whether the claim still held the row.
    fn settle(&mut self, claim: Claim, outcome: Outcome, fault: Option<Fault>) -> bool {
        if !self.is_claimed(claim) {
            self.seen.refused = true;
            return false;
        }
        let earlier = &self.rows[..claim.message];
        let passes = earlier.iter().any(|row| row.state != State::Gone);
        let keeps_token = claim.token == PUBLISHED && fault == Some(Fault::ReleasedWithToken);
        let row = &mut self.rows[claim.message];
        row.state = match outcome {
            Outcome::Released if keeps_token => State::Unwritten { listed: false },
            Outcome::Delivered => State::Gone,
            Outcome::Dead => State::Dead,
            Outcome::Failed | Outcome::Behind | Outcome::Released => State::Pending,
        };
        row.in_line |= matches!(outcome, Outcome::Failed | Outcome::Dead | Outcome::Behind);
        row.waits = outcome == Outcome::Failed;
        self.seen.passed |= passes && outcome == Outcome::Delivered;
        true
    }

    /// The relay notices that a lease has expired. The rows behind that row are released or dropped too.
    fn notice(&mut self, at: usize) -> bool {
        let is_over = |claim: &Claim| !self.is_live(*claim);
        let relay = &self.relays[at];
        let (running, first) = (relay.running, relay.outcomes.first());
        if first.is_some_and(|(claim, _)| is_over(claim)) {
            self.relays[at].outcomes.clear();
            self.relays[at].loses = true;
        } else if running.as_ref().is_some_and(is_over) {
            self.relays[at].running = None;
        } else if running.is_none() && relay.waiting.first().is_some_and(is_over) {
            self.relays[at].waiting.remove(0);
        } else {
            return false;
        }
        self.relays[at].ends = true;
        true
    }

    /// Takes the next step of the claiming task.
    fn go(&mut self, at: usize, fault: Option<Fault>) -> bool {
        let relay = &self.relays[at];
        match relay.step {
            Step::None => return false,
            Step::Looks { was_busy } => {
                let found = self.line();
                self.relays[at].step = Step::Looked { was_busy, found };
            }
            Step::Looked { was_busy, found } => {
                let is_known = !was_busy || fault == Some(Fault::OldLookCounts);
                let relay = &mut self.relays[at];
                if is_known || (relay.held_up.is_none() && found.is_some()) {
                    relay.held_up = found;
                }
                relay.step = Step::None;
            }
            Step::Recovers => {
                self.relays[at].step = Step::None;
                let recovered = self.recover(at, false, fault);
                self.recovered(at, recovered);
            }
        }
        true
    }

    fn recovered(&mut self, at: usize, recovered: Option<bool>) {
        let relay = &mut self.relays[at];
        if recovered == Some(false) {
            relay.lane = Lane::Held;
            relay.step = Step::Looks {
                was_busy: relay.is_busy(),
            };
        }
    }

    /// Performs the action if it is possible now. Returns whether anything changed.
    pub(super) fn act(&mut self, action: Action, fault: Option<Fault>) -> bool {
        match action {
            Action::Publish => {
                let unpublished = |row: &&mut Row| row.state == State::Unpublished;
                let next = self.rows.iter_mut().find(unpublished);
                next.is_some_and(|row| {
                    row.state = if self.is_postgres {
                        State::Unwritten { listed: false }
                    } else {
                        State::Pending
                    };
                    true
                })
            }
            Action::LoseLane => self.holder.take().is_some(),
            Action::Lapse(message) => match &mut self.rows[message].state {
                State::Claimed { expired, .. } => !std::mem::replace(expired, true),
                _ => self.lapse_unwritten(message),
            },
            Action::LapseLane => self.lapse_lane(),
            Action::Due(message) => std::mem::take(&mut self.rows[message].waits),
            Action::Redrive(message) => {
                let state = &mut self.rows[message].state;
                let is_dead = *state == State::Dead;
                if is_dead {
                    *state = State::Pending;
                }
                is_dead
            }
            Action::Crash(at) => std::mem::take(&mut self.relays[at]) != Relay::default(),
            Action::Renew(at, message) => {
                let is_of_message = |claim: &Claim| claim.message == message;
                let claim = self.relays[at].claims().find(is_of_message);
                if !claim.is_some_and(|claim| self.is_claimed(claim) && !self.is_live(claim)) {
                    return false;
                }
                match &mut self.rows[message].state {
                    State::Claimed { expired, .. } => *expired = false,
                    _ => self.renew_unwritten(at, message),
                }
                true
            }
            Action::Start(at) => self.next(at),
            Action::End(at, outcome) => self.end(at, outcome),
            Action::Notice(at) => self.notice(at),
            Action::Settle { relay, heard } => {
                let Some((claim, outcome)) = self.relays[relay].outcomes.first().copied() else {
                    return false;
                };
                let is_settled = self.settle(claim, outcome, fault);
                let relay = &mut self.relays[relay];
                if heard {
                    relay.outcomes.remove(0);
                    relay.ends |= !is_settled;
                }
                heard || is_settled
            }
            Action::Go(at) => self.go(at, fault),
            Action::Take(at)
            | Action::Keep(at)
            | Action::Recover(at)
            | Action::Look(at)
            | Action::BeginAnew(at)
            | Action::Claim { relay: at, .. } => {
                self.relays[at].step == Step::None && self.hold(at, action, fault)
            }
        }
    }

    /// Starts the key's next message, or releases all rows if the relay is restarting the topic.
    fn next(&mut self, at: usize) -> bool {
        let relay = &mut self.relays[at];
        if relay.running.is_some() || relay.waiting.is_empty() {
            return false;
        }
        if relay.ends {
            relay.empty(Outcome::Released);
            return true;
        }
        let next = relay.waiting[0];
        if !self.is_live(next) {
            return false;
        }
        self.relays[at].waiting.remove(0);
        self.start(at, next);
        true
    }

    fn end(&mut self, at: usize, outcome: Outcome) -> bool {
        let Some(claim) = self.relays[at].running.filter(|claim| self.is_live(*claim)) else {
            return false;
        };
        let relay = &mut self.relays[at];
        relay.running = None;
        relay.tell([claim], outcome);
        if outcome != Outcome::Delivered {
            relay.held_up = Some(match outcome {
                Outcome::Dead => HeldUp::ByDeadLetter,
                _ => HeldUp::ForNow,
            });
            relay.empty(Outcome::Behind);
        }
        true
    }

    /// The actions of the task that holds lanes and claims.
    fn hold(&mut self, at: usize, action: Action, fault: Option<Fault>) -> bool {
        let is_holder = self.is_holder(at);
        let relay = &mut self.relays[at];
        match action {
            Action::Take(_) if relay.lane == Lane::Free && (is_holder || self.holder.is_none()) => {
                self.holder = Some(at);
                relay.lane = Lane::Taken;
            }
            Action::Keep(_) if relay.lane != Lane::Free && !is_holder => {
                if fault == Some(Fault::HeldAgainIsKept) && self.holder.is_none() {
                    self.holder = Some(at);
                } else {
                    relay.lane = Lane::Free;
                    relay.ends = true;
                }
            }
            Action::BeginAnew(_) if relay.ends && !relay.is_busy() => {
                (relay.ends, relay.loses, relay.held_up) = (false, false, None);
                relay.lane_token = match relay.lane_token {
                    LaneToken::Current => LaneToken::Previous,
                    _ => LaneToken::Foreign,
                };
                if relay.lane == Lane::Held {
                    relay.lane = Lane::Taken;
                }
            }
            Action::Recover(_) if relay.lane == Lane::Taken => {
                if fault == Some(Fault::RecoveredAfterALook) {
                    if self.is_leased(at) {
                        return false;
                    }
                    self.relays[at].step = Step::Recovers;
                } else {
                    let recovered =
                        self.recover(at, fault != Some(Fault::RecoveredRowByRow), fault);
                    self.recovered(at, recovered);
                    return recovered.is_some();
                }
            }
            Action::Look(_) if relay.lane == Lane::Held => {
                let was_busy = relay.is_busy();
                relay.step = Step::Looks { was_busy };
            }
            Action::Claim {
                from_line,
                limit,
                heard,
                ..
            } => {
                let may = !from_line || (relay.held_up == Some(HeldUp::ForNow) && !relay.is_busy());
                if relay.lane != Lane::Held || relay.ends || !may {
                    return false;
                }
                let claims = self.claim(at, from_line, limit);
                if claims.is_empty() {
                    return false;
                }
                if self.is_postgres {
                    self.list_in_flight(at, &claims, fault);
                }
                let relay = &mut self.relays[at];
                if !heard {
                    relay.ends = true;
                } else if !from_line && relay.held_up.is_some() {
                    relay.tell(claims, Outcome::Behind);
                } else {
                    relay.waiting.extend(claims);
                }
            }
            _ => return false,
        }
        true
    }
}

/// Relays are interchangeable.
impl Representative for World {
    fn representative(&self) -> Self {
        let mut relays: Vec<_> = self.relays.iter().enumerate().collect();
        relays.sort_by_key(|(at, relay)| (*relay, self.holder == Some(*at)));
        let holder = relays.iter().position(|(at, _)| self.holder == Some(*at));
        Self {
            holder,
            relays: relays.into_iter().map(|(_, relay)| relay.clone()).collect(),
            ..self.clone()
        }
    }
}
