//! An exhaustive search of the protocol of lanes, within bounds.

use outbox_model::{
    lanes::{Fault, Lanes},
    search,
};
use stateright::{Checker as _, Model as _};

fn lanes(fault: Option<Fault>) -> Lanes {
    Lanes {
        fault,
        is_postgres: false,
        relays: 2,
        messages: 2,
        claims: 2,
        failures: 1,
        crashes: 0,
        losses: 1,
    }
}

fn on_postgres(model: Lanes) -> Lanes {
    Lanes {
        is_postgres: true,
        ..model
    }
}

#[test]
fn the_order_holds() {
    let models = [
        Lanes {
            claims: 3,
            ..lanes(None)
        },
        Lanes {
            crashes: 1,
            ..lanes(None)
        },
    ];
    for model in models.clone().into_iter().chain(models.map(on_postgres)) {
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
        Fault::RecoveredRowByRow,
        "none is done before those before it",
    );
}

#[test]
fn checking_leases_before_the_restore_statement_breaks_the_order() {
    found(
        Fault::RecoveredAfterALook,
        "none is done before those before it",
    );
}

#[test]
fn trusting_a_stale_check_of_a_key_breaks_the_order() {
    found(Fault::OldLookCounts, "each starts after those before it");
}

#[test]
fn restoring_an_unwritten_row_with_its_token_breaks_the_order() {
    let fault = Fault::RecoveredWithToken;
    let model = on_postgres(lanes(Some(fault)));
    search::found(model, fault, "none is done before those before it");
}

#[test]
fn listing_only_the_last_claim_lets_two_relays_run_a_key_at_once() {
    let fault = Fault::OnlyLastClaimListed;
    let model = Lanes {
        claims: 3,
        ..on_postgres(lanes(Some(fault)))
    };
    search::found(model, fault, "one runs at a time");
}

#[test]
fn releasing_an_unwritten_row_with_its_token_lets_two_relays_run_a_key_at_once() {
    let fault = Fault::ReleasedWithToken;
    let model = Lanes {
        messages: 1,
        claims: 3,
        failures: 0,
        crashes: 1,
        losses: 2,
        ..on_postgres(lanes(Some(fault)))
    };
    search::found(model, fault, "one runs at a time");
}
