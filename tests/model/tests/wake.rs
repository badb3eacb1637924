//! An exhaustive search of the protocol of notifications, within bounds.

use outbox_model::{
    search,
    wake::{Wake, WakeFault},
};
use stateright::{Checker as _, Model as _};

fn wake(fault: Option<WakeFault>) -> Wake {
    Wake {
        relays: 2,
        messages: 3,
        crashes: 1,
        lost_notes: 1,
        fault,
    }
}

#[test]
fn a_missed_notification_delays_a_message_by_at_most_one_poll() {
    let checker = wake(None).checker().threads(2).spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
    assert!(checker.unique_state_count() > 1_000);
}

fn found(fault: WakeFault, property: &'static str) {
    search::found(wake(Some(fault)), fault, property);
}

#[test]
fn a_relay_that_does_not_probe_after_arming_misses_messages() {
    found(
        WakeFault::NoLookAfterArming,
        "an armed relay does not sleep over a message",
    );
}

#[test]
fn a_publisher_that_does_not_block_arming_causes_missed_messages() {
    found(
        WakeFault::AskWithoutHolding,
        "an armed relay does not sleep over a message",
    );
}

#[test]
fn disarming_without_a_notification_leaves_other_relays_unaware() {
    found(
        WakeFault::DisarmInSilence,
        "who stood aside is told when nobody is armed",
    );
}
