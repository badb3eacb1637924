//! Compares the quickstart's whole output with `quickstart.txt`, and asserts on the figures that it prints.

use std::process::Command;

mod support;

#[test]
fn the_quickstart_prints_the_expected_output() {
    let output = Command::new(support::example("quickstart"))
        .output()
        .expect("the example starts");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "the quickstart failed: {stderr}");
    let printed = String::from_utf8(output.stdout).expect("the output is UTF-8");

    for figure in [
        "3 orders; messages: 3 waiting, 0 dead",
        "3 orders; messages: 4 waiting, 0 dead",
        "3 orders; messages: 0 waiting, 1 dead",
        "delivered 3 messages with 2 retries; the handler was called 5 times and sent 3 emails",
    ] {
        assert!(
            printed.contains(figure),
            "`{figure}` is missing in:\n{printed}"
        );
    }
    // The id of the dead letter differs in each run.
    let id = printed
        .split([' ', ','])
        .find(|word| word.parse::<uuid::Uuid>().is_ok());
    let printed = printed.replace(id.expect("it prints an id"), "<id>");
    assert_eq!(printed, include_str!("quickstart.txt"));
}
