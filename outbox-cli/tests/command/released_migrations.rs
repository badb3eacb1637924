//! A released migration never changes, because tables that it has created would then differ from new ones of the same format.

use std::{fs, path::Path};

use sha2::{Digest as _, Sha256};

/// The output of `cat migrations/DATABASE/00*.sql | sha256sum` in the release with table format 13.
const DIGESTS: [(&str, &str); 3] = [
    (
        "postgres",
        "40ad2e3945a20fa42bcb6b305433cababd86ac09b66eb43d240e4cbb0f6fd895",
    ),
    (
        "mysql",
        "065247aae84c8145bd10bbd2fa1dcc6868e2ce99c147700f8b7cad91b13720c9",
    ),
    (
        "sqlite",
        "c6e17d55fa0bd991ac43a0ebb53332dc4cecaaac9d7f774b5bd843e6caa46a0c",
    ),
];

#[test]
fn migrations_1_to_13_are_as_they_were_released() {
    for (database, expected) in DIGESTS {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../migrations")
            .join(database);
        let entries = fs::read_dir(folder).expect("a folder");
        let mut files = Vec::from_iter(entries.map(|entry| entry.expect("an entry").path()));
        files.sort();
        // The history table is number 0, and the files without a number sort last.
        let text = files[..=13]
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
