//! What compiles, and what the user sees where it doesn't. `scripts/bless` accepts a change.

use outbox_ui_cases::cases;

#[rustversion::attr(not(stable(1.100)), ignore = "the snapshots are those of Rust 1.100")]
#[test]
fn fail() {
    cases!().refuses("fail");
}

#[test]
fn pass() {
    cases!().accepts("pass");
}
