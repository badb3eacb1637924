//! The printed text of a released migration never changes, because users' migration tools store its checksum.

use sha2::{Digest as _, Sha256};

use crate::{bare, run_with};

const HEADING: &str = "-- Table format ";

#[tokio::test]
async fn migrations_1_to_12_are_printed_as_they_were_released() {
    check_migrations_of("fbb09a8").await;
}

#[tokio::test]
async fn migrations_1_to_13_are_printed_as_they_were_released() {
    check_migrations_of("4714c05").await;
}

async fn check_migrations_of(release: &str) {
    // This is not a snapshot, so that accepting new snapshots cannot change it.
    let pinned = format!(
        "{}/../tests/released/{release}/printed-migrations.txt",
        env!("CARGO_MANIFEST_DIR")
    );
    let pinned = std::fs::read_to_string(pinned).expect("the checksums");
    let runs = Vec::from_iter(pinned.split("\n$ outbox ").skip(1));
    assert_eq!(
        runs.len(),
        12,
        "three databases, two table names, new and upgraded"
    );
    for run in runs {
        let (line, checksums) = run.split_once('\n').expect("a command");
        let args = Vec::from_iter(line.split(' '));
        let ran = run_with(bare(&args), &args, "").await;
        let mut scripts = ran.ok().split(HEADING);
        assert_eq!(scripts.next(), Some(""));
        for checksum in checksums.lines() {
            let (version, expected) = checksum.split_once(' ').expect("two columns");
            let script = scripts.next().expect("a migration");
            let digest = Sha256::digest(format!("{HEADING}{}", script.trim_end()));
            assert_eq!(
                String::from_iter(digest.iter().map(|byte| format!("{byte:02x}"))),
                expected,
                "`outbox {line}` prints another text for migration {version}; restore it, and add a new migration instead"
            );
        }
    }
}
