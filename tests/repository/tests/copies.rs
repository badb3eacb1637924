//! Files that are duplicated in the repository. They cannot be symlinks, because a symlink becomes a text file in a clone without
//! symlink support, which is the default in Git for Windows.

use std::{path::Path, process::Command};

/// Each file, and its copies.
const COPIES: [(&str, &[&str]); 4] = [
    (
        "outbox-macros/src/schedule/cron.rs",
        &["outbox/src/schedule/cron.rs"],
    ),
    ("outbox-macros/src/topic.rs", &["outbox/src/row/topic.rs"]),
    (
        "LICENSE-APACHE",
        &[
            "migrations/LICENSE-APACHE",
            "outbox/LICENSE-APACHE",
            "outbox-cli/LICENSE-APACHE",
            "outbox-generate/LICENSE-APACHE",
            "outbox-macros/LICENSE-APACHE",
            "outbox-text/LICENSE-APACHE",
        ],
    ),
    (
        "LICENSE-MIT",
        &[
            "migrations/LICENSE-MIT",
            "outbox/LICENSE-MIT",
            "outbox-cli/LICENSE-MIT",
            "outbox-generate/LICENSE-MIT",
            "outbox-macros/LICENSE-MIT",
            "outbox-text/LICENSE-MIT",
        ],
    ),
];

fn repository() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

#[test]
fn copies_are_equal() {
    let read = |name: &str| {
        let text = std::fs::read_to_string(repository().join(name));
        text.unwrap_or_else(|error| panic!("{name}: {error}"))
    };
    for (original, copies) in COPIES {
        for copy in copies {
            assert!(
                read(original) == read(copy),
                "{copy} differs from {original}: copy it again"
            );
        }
    }
}

#[test]
#[ignore = "needs git; run scripts/test"]
fn no_file_is_a_link() {
    let listed = Command::new("git")
        .args(["ls-files", "--stage"])
        .current_dir(repository())
        .output()
        .expect("git runs");
    assert!(listed.status.success(), "this is a clone");
    let listed = String::from_utf8_lossy(&listed.stdout);
    assert!(listed.contains("Cargo.toml"), "{listed}");
    let links: Vec<_> = listed
        .lines()
        .filter(|line| line.starts_with("120000"))
        .collect();
    assert!(links.is_empty(), "{links:#?}");
}
