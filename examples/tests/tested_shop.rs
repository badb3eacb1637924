//! The example `tested-shop` finds its two faults.

mod support;

mod postgres {
    #[test]
    #[ignore = "needs a server; run scripts/test"]
    fn both_faults_are_reported_and_the_correction_passes() {
        let mut command = std::process::Command::new(crate::support::example("tested-shop"));
        let output = command
            .env_remove("DATABASE_URL")
            .output()
            .expect("the example starts");
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let stdout = String::from_utf8_lossy(&output.stdout);
        for expected in [
            "UPDATE of `is_paid` on table `orders` without its message: publish `orders.paid` with the key \"1\"",
            "the result changes if #1 `orders.paid` (key \"1\") is delivered twice",
            "expected: 570\n  observed: 1070",
            "3. Its correction\n4 schedules agree, and 0 are left",
        ] {
            assert!(stdout.contains(expected), "{stdout}");
        }
    }
}
