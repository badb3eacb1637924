//! Unwritten rows, which only Postgres has. Such a row is pending and has a token from its publish. A claim does not update it, so
//! every claim of the row returns the same token. The lane's row lists the unwritten rows in flight, and stores their common lease.

use super::{
    Fault,
    relay::{Claim, LaneToken, Relay},
    world::{State, World},
};

/// The token that a row gets from its publish.
pub(super) const PUBLISHED: u32 = u32::MAX;

const LISTED: State = State::Unwritten { listed: true };

impl World {
    /// Records a claim in the lane's row. The list is replaced by the claimed rows and the relay's other rows in flight.
    pub(super) fn list_in_flight(&mut self, at: usize, claims: &[Claim], fault: Option<Fault>) {
        let keeps_others = fault != Some(Fault::OnlyLastClaimListed);
        for (message, row) in self.rows.iter_mut().enumerate() {
            if let State::Unwritten { listed } = &mut row.state {
                let is_claimed = claims.iter().any(|claim| claim.message == message);
                *listed = is_claimed || (keeps_others && self.relays[at].has(message));
            }
        }
        self.is_lane_leased = true;
    }

    /// Whether the lane's lease keeps this relay from recovering the lane.
    pub(super) fn waits_for_lane_lease(&self, at: usize) -> bool {
        self.is_lane_leased
            && self.relays[at].lane_token != LaneToken::Previous
            && self.rows.iter().any(|row| row.state == LISTED)
    }

    /// Clears the tokens of the listed rows, and stores this relay's token in the lane's row. Returns whether any row was listed.
    pub(super) fn recover_unwritten(&mut self, at: usize, fault: Option<Fault>) -> bool {
        let mut recovered = false;
        for row in self.rows.iter_mut().filter(|row| row.state == LISTED) {
            row.state = match fault {
                Some(Fault::RecoveredWithToken) => State::Unwritten { listed: false },
                _ => State::Pending,
            };
            recovered = true;
        }
        for relay in &mut self.relays {
            relay.lane_token = LaneToken::Foreign;
        }
        self.relays[at].lane_token = LaneToken::Current;
        self.is_lane_leased = false;
        recovered
    }

    pub(super) fn renew_unwritten(&mut self, at: usize, message: usize) {
        let claims = self.relays[at].claims_mut();
        for claim in claims.filter(|claim| claim.message == message) {
            claim.lapsed = false;
        }
        self.is_lane_leased = true;
    }

    /// Ends the leases of an unwritten row by the relays' clocks. A later claim may have extended the lane's lease beyond them.
    pub(super) fn lapse_unwritten(&mut self, message: usize) -> bool {
        let claims = self.relays.iter_mut().flat_map(Relay::claims_mut);
        let mut has_lapsed = false;
        for claim in claims.filter(|claim| claim.message == message && claim.token == PUBLISHED) {
            has_lapsed |= !std::mem::replace(&mut claim.lapsed, true);
        }
        has_lapsed
    }

    /// Ends the lane's lease. By then, the leases of all unwritten rows have ended by the relays' clocks.
    pub(super) fn lapse_lane(&mut self) -> bool {
        if !std::mem::take(&mut self.is_lane_leased) {
            return false;
        }
        for message in 0..self.rows.len() {
            self.lapse_unwritten(message);
        }
        true
    }
}
