//! A relay's view of the lane.

use super::Outcome;

/// A relay, and its view of the lane.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Relay {
    pub(super) lane: Lane,
    /// Rows that are claimed but not yet handled.
    pub(super) waiting: Vec<Claim>,
    pub(super) running: Option<Claim>,
    /// Outcomes that are waiting to be recorded, in this order.
    pub(super) outcomes: Vec<(Claim, Outcome)>,
    pub(super) held_up: Option<HeldUp>,
    /// An outcome could not be recorded in time. Later outcomes are dropped too, or their messages would be settled first.
    pub(super) loses: bool,
    /// The relay is releasing all its rows, and will then restart the topic.
    pub(super) ends: bool,
    pub(super) step: Step,
    pub(super) lane_token: LaneToken,
}

/// How the token in the lane's row relates to this relay. Only Postgres stores that token.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum LaneToken {
    #[default]
    Foreign,
    Current,
    /// The relay used the token before its last restart, so none of the rows claimed under it is in flight.
    Previous,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Lane {
    #[default]
    Free,
    /// The previous holder's rows have not been recovered yet.
    Taken,
    Held,
}

/// The step that the claiming task is waiting for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Step {
    #[default]
    None,
    /// The task is about to query the blocked keys.
    Looks { was_busy: bool },
    /// The response is on its way.
    Looked {
        was_busy: bool,
        found: Option<HeldUp>,
    },
    /// The task has found that no lease is still valid.
    Recovers,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Claim {
    pub(super) message: usize,
    pub(super) token: u32,
    /// Whether the lease of an unwritten row has expired by the relay's clock. Other rows store their own lease.
    pub(super) lapsed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum HeldUp {
    ForNow,
    ByDeadLetter,
}

impl Relay {
    /// The key's claims, in order.
    pub(super) fn claims(&self) -> impl Iterator<Item = Claim> {
        let outcomes = self.outcomes.iter().map(|(claim, _)| *claim);
        outcomes
            .chain(self.running)
            .chain(self.waiting.iter().copied())
    }

    pub(super) fn claims_mut(&mut self) -> impl Iterator<Item = &mut Claim> {
        let outcomes = self.outcomes.iter_mut().map(|(claim, _)| claim);
        outcomes.chain(&mut self.running).chain(&mut self.waiting)
    }

    pub(super) fn has(&self, message: usize) -> bool {
        self.claims().any(|claim| claim.message == message)
    }

    pub(super) fn is_busy(&self) -> bool {
        self.claims().next().is_some()
    }

    pub(super) fn tell(&mut self, claims: impl IntoIterator<Item = Claim>, outcome: Outcome) {
        if !self.loses {
            let outcomes = claims.into_iter().map(|claim| (claim, outcome));
            self.outcomes.extend(outcomes);
        }
    }

    /// Releases all waiting rows, or moves them behind the row that failed.
    pub(super) fn empty(&mut self, outcome: Outcome) {
        let waiting = std::mem::take(&mut self.waiting);
        self.tell(waiting, outcome);
    }
}
