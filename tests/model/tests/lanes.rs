//! An exhaustive search of the protocol of lanes, within bounds.

use outbox_model::{
    lanes::{Fault, Lanes},
    search,
};
use stateright::{Checker as _, Model as _};

fn lanes(fault: Option<Fault>) -> Lanes {
    Lanes {
        fault,
        relays: 2,
        messages: 2,
        claims: 2,
        failures: 1,
        crashes: 0,
        losses: 1,
    }
}

#[test]
fn the_order_holds() {
    for model in [
        Lanes {
            claims: 3,
            ..lanes(None)
        },
        Lanes {
            crashes: 1,
            ..lanes(None)
        },
    ] {
        let bounds = format!("{model:?}");
        let checker = model.checker().threads(2).symmetry().spawn_dfs().join();
        println!("{} states of {bounds}", checker.unique_state_count());
        checker.assert_properties();
        assert!(checker.unique_state_count() > 100_000, "{bounds}");
    }
}

/// Asserts that the search finds a counterexample to this property in a model with this fault.
fn found(fault: Fault, property: &'static str) {
    let twice = Lanes {
        losses: 2,
        ..lanes(Some(fault))
    };
    search::found(twice, fault, property);
}

#[test]
fn treating_an_expired_lane_as_still_held_breaks_the_order() {
    found(Fault::HeldAgainIsKept, "each starts after those before it");
}

#[test]
fn restoring_a_lane_row_by_row_breaks_the_order() {
    found(
        Fault::RestoredRowByRow,
        "none is done before those before it",
    );
}

#[test]
fn checking_leases_before_the_restore_statement_breaks_the_order() {
    found(
        Fault::RestoredAfterALook,
        "none is done before those before it",
    );
}

#[test]
fn trusting_a_stale_check_of_a_key_breaks_the_order() {
    found(Fault::OldLookCounts, "each starts after those before it");
}
