//! An exhaustive search of the protocol of claims and settles, within bounds.

use outbox_model::{
    leases::Leases,
    row::{Fault, Rules},
    search,
};
use stateright::{Checker as _, Model as _};

/// The bounds are small enough for a search of seconds, and large enough to expose each fault: a redrive, a crash, and enough claims
/// for one relay to settle too late.
fn leases(fault: Option<Fault>) -> Leases {
    Leases {
        rules: Rules {
            max_attempts: 2,
            fault,
        },
        relays: 2,
        messages: 1,
        claims: 4,
        crashes: 1,
        redrives: 1,
    }
}

#[test]
fn the_lease_protocol_keeps_its_invariants() {
    for model in [
        leases(None),
        Leases {
            messages: 2,
            claims: 3,
            crashes: 0,
            redrives: 1,
            ..leases(None)
        },
        Leases {
            relays: 3,
            claims: 3,
            ..leases(None)
        },
    ] {
        let bounds = format!("{model:?}");
        let checker = model.checker().threads(2).spawn_bfs().join();
        println!("{} states of {bounds}", checker.unique_state_count());
        checker.assert_properties();
        assert!(checker.unique_state_count() > 1_000, "{bounds}");
    }
}

/// Asserts that the search finds a counterexample to this property in a model with this fault.
fn found(fault: Fault, property: &'static str) {
    search::found(leases(Some(fault)), fault, property);
}

#[test]
fn the_attempt_count_is_not_a_safe_fencing_token() {
    found(Fault::AttemptsAsFence, "no stale claim changes a row");
}

#[test]
fn a_fencing_token_is_unsafe_without_a_state_check() {
    found(Fault::NoStateCheck, "no stale claim changes a row");
}

#[test]
fn a_purge_without_a_recheck_loses_messages() {
    found(Fault::PurgeWithoutRecheck, "nothing is lost");
}
