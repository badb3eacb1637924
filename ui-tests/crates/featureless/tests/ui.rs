//! What the compiler says when a feature is off.

#[rustversion::attr(not(stable(1.95)), ignore = "the snapshots are those of Rust 1.95")]
#[test]
fn fail() {
    outbox_ui_cases::cases!().by_itself().refuses("fail");
}
