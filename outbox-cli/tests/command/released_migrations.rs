//! A released migration never changes, because tables that it has created would then differ from new ones of the same format.

use std::{fs, path::Path};

use sha2::{Digest as _, Sha256};

/// The output of `cat migrations/DATABASE/00*.sql | sha256sum` in the release with table format 14.
const DIGESTS: [(&str, &str); 3] = [
    (
        "postgres",
        "84fb0111313cd651da8f572db615e09325521a216d34246bd69acafc2ef4cf97",
    ),
    (
        "mysql",
        "4e99eb20f5ac3625a66e10007beeeb25bd721d40a32c393b85f95c37ea076386",
    ),
    (
        "sqlite",
        "2f15b34d38282bda14c3e885afebba61673c55599db6df681542f02feb4caf08",
    ),
];

#[test]
fn migrations_1_to_14_are_as_they_were_released() {
    for (database, expected) in DIGESTS {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../migrations")
            .join(database);
        let entries = fs::read_dir(folder).expect("a folder");
        let mut files = Vec::from_iter(entries.map(|entry| entry.expect("an entry").path()));
        files.sort();
        // The history table is number 0, and the files without a number sort last.
        let text = files[..=14]
            .iter()
            .flat_map(|file| fs::read(file).expect("a file"));
        let digest = Sha256::digest(Vec::from_iter(text));
        assert_eq!(
            String::from_iter(digest.iter().map(|byte| format!("{byte:02x}"))),
            expected,
            "a released migration of {database} has changed; restore it, and add a new migration instead"
        );
    }
}
