//! The example `by-hand` behaves as the manual's page "Choosing an outbox" says.

use std::process::Command;

mod quotes;
mod support;

const PAGE: &str = include_str!("../../outbox/docs/start/choosing.md");

const OUTPUT: &str = "\
Mails to send: ada, nobody, grace, linus
1. By hand
   poll 1 failed: no mailbox for nobody
   poll 2 failed: no mailbox for nobody
   poll 3 failed: no mailbox for nobody
   sent: ada; waiting: 3
2. With the library
   dead letter after 3 attempts: no mailbox for nobody
   sent: ada, grace, linus; waiting: 0
";

#[test]
fn a_failing_message_blocks_the_loop_but_not_the_relay() {
    let output = Command::new(support::example("by-hand"))
        .output()
        .expect("the example starts");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "the example failed: {stderr}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), OUTPUT);
}

#[test]
fn the_page_quotes_the_example_and_its_output() {
    assert_eq!(quotes::check(PAGE, &[include_str!("../by-hand.rs")]), 2);
    assert!(PAGE.contains(OUTPUT), "the page shows different output");
}
