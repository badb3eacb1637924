//! Compares the example's whole output with the one in its README.

use std::process::Command;

#[test]
fn the_two_services_print_the_output_in_their_readme() {
    let output = Command::new(env!("CARGO_BIN_EXE_two-services"))
        .output()
        .expect("the example starts");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "the example failed: {stderr}");
    let mut blocks = include_str!("../README.md").split("```");
    let expected =
        blocks.find_map(|block| block.strip_prefix("text\n$ cargo run -p two-services\n"));
    assert_eq!(str::from_utf8(&output.stdout).ok(), expected);
}
