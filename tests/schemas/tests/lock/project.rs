//! A package that a test writes, and the result of running its tests.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// A package with messages.
pub(crate) struct Project {
    folder: PathBuf,
    /// The target folder in which its dependencies are built already.
    target: PathBuf,
}

/// The result of `cargo test`.
pub(crate) struct Ran {
    passed: bool,
    pub(crate) text: String,
}

impl Project {
    /// An empty package. Its path is always the same, so that cargo uses the last run's build.
    pub(crate) fn new(name: &str) -> Self {
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent();
        let target = target.expect("target/tmp");
        let folder = target.join("tests/lock").join(name);
        // The first run finds no folder.
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(folder.join("src")).expect("a folder");
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let library = root.join("outbox").canonicalize().expect("the library");
        let hack = root.join("tests/workspace-hack").canonicalize();
        let hack = hack.expect("the crate that unites the features");
        let manifest = format!(
            r#"
[package]
name = "outbox-lock-{name}"
version = "0.1.0"
edition = "2024"

[package.metadata.outbox]
schema = true

[workspace]

[dependencies]
garde = {{ version = "0.23", default-features = false, features = ["derive", "email", "regex"] }}
outbox = {{ path = {library:?}, features = ["garde", "sqlite"] }}
schemars = {{ version = "1", default-features = false, features = ["derive"] }}
serde = {{ version = "1", features = ["derive"] }}

[dev-dependencies]
outbox = {{ path = {library:?}, features = ["contracts"] }}
outbox-workspace-hack = {{ path = {hack:?} }}
"#
        );
        let project = Self {
            folder,
            target: target.to_owned(),
        };
        fs::write(project.path("Cargo.toml"), manifest).expect("a file");
        fs::copy(root.join("Cargo.lock"), project.path("Cargo.lock")).expect("a file");
        project
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.path(name).exists()
    }

    /// Runs its tests with this code. `accept` is the value of `OUTBOX_SCHEMA`.
    pub(crate) fn test(&self, code: &str, accept: &str) -> Ran {
        fs::write(self.path("src/lib.rs"), code).expect("a file");
        self.run(accept)
    }

    pub(crate) fn run(&self, accept: &str) -> Ran {
        let ran = outbox_ui_cases::cargo()
            .args(["test", "--offline", "--quiet", "--lib"])
            .current_dir(&self.folder)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("OUTBOX_SCHEMA", accept)
            .env("RUST_BACKTRACE", "0")
            .output()
            .expect("cargo runs");
        let text = [ran.stdout, ran.stderr].concat();
        Ran {
            passed: ran.status.success(),
            text: String::from_utf8_lossy(&text).into_owned(),
        }
    }
}

/// A text as PowerShell saves it.
pub(crate) fn as_on_windows(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

impl Ran {
    #[track_caller]
    pub(crate) fn passes(&self) {
        assert!(self.passed, "{}", self.text);
        assert!(!self.text.contains("warning"), "{}", self.text);
    }

    /// The message of the failing test.
    #[track_caller]
    pub(crate) fn says(&self) -> String {
        assert!(!self.passed, "{}", self.text);
        let told = self.text.split_once("panicked at").map(|(_, told)| told);
        let told = told.unwrap_or_else(|| panic!("it does not compile: {}", self.text));
        let told = told.split_once('\n').map_or(told, |(_, told)| told);
        let told = told.split("note: run with").next().unwrap_or(told);
        told.trim_end().to_owned()
    }
}
