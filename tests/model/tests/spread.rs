//! An exhaustive search of how rows without a lane get their lanes, within bounds.

use outbox_model::{
    search,
    spread::{Spread, SpreadFault},
};
use stateright::{Checker as _, Model as _};

const ORDER: &str = "each key stays in order";

fn spread(fault: Option<SpreadFault>) -> Spread {
    Spread { fault, messages: 3 }
}

#[test]
fn plain_sql_and_the_library_share_the_order_of_a_key() {
    let checker = spread(None).checker().threads(2).spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
    assert!(checker.unique_state_count() > 10_000);
}

fn found(fault: SpreadFault, property: &'static str) {
    search::found(spread(Some(fault)), fault, property);
}

#[test]
fn a_claim_that_ignores_rows_without_a_lane_breaks_the_order() {
    found(SpreadFault::NoStop, ORDER);
}

#[test]
fn reading_the_stop_from_an_earlier_snapshot_breaks_the_order() {
    found(SpreadFault::StopReadFirst, ORDER);
}

#[test]
fn reading_the_stop_from_a_later_snapshot_breaks_the_order() {
    found(SpreadFault::StopReadLast, ORDER);
}

#[test]
fn a_fast_path_that_ignores_spread_rows_breaks_the_order() {
    found(SpreadFault::FastPathIgnoresWritten, ORDER);
}

#[test]
fn spreading_only_from_the_first_lane_stalls_the_other_lanes() {
    found(
        SpreadFault::OnlyFirstLaneSpreads,
        "no lane needs the other relay",
    );
}
