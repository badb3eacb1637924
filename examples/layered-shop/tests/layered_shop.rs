//! The example runs, and prints what its modules have done.

#[test]
fn both_modules_get_the_valid_order_and_the_invalid_one_is_refused() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_layered-shop"))
        .output()
        .expect("the example starts");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let stdout = String::from_utf8_lossy(&output.stdout);
    let (refusal, rest) = stdout.split_once('\n').expect("several lines");
    assert!(
        refusal.starts_with("order 2 is refused: ")
            && refusal.contains("`email`: breaks the rule `email`"),
        "{refusal}"
    );
    assert_eq!(
        Vec::from_iter(rest.lines()),
        [
            "mail to customer@example.com: we have your order 1",
            "ledger: till-3 opened order 1",
            "ledger: till-3 paid 1200",
            "ledger: till-3 refunded 200"
        ]
    );
}
