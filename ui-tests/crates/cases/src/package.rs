//! A temporary package with a manifest of its own, compiled as cargo would compile it.

use std::{fs, path::PathBuf, process::Command};

use tempfile::TempDir;

use crate::Cases;

/// A package in a temporary folder.
#[derive(Debug)]
pub struct Package<'c> {
    cases: &'c Cases,
    folder: TempDir,
}

/// The kind of crate that a package's code is compiled as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// `cargo check` of a program.
    Program,
    /// `cargo check` of a library.
    Library,
    /// A test program, at the path `case`.
    Tests,
    /// `cargo check --tests`.
    CheckedTests,
}

impl Cases {
    /// Creates a package whose `Cargo.toml` has this text.
    ///
    /// # Panics
    ///
    /// If the file can't be written.
    #[must_use]
    pub fn package(&self, manifest: &str) -> Package<'_> {
        let package = Package {
            cases: self,
            folder: self.folder(),
        };
        fs::write(package.path("Cargo.toml"), manifest).expect("a file");
        package
    }
}

impl Package<'_> {
    /// The path of a file in the package.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Compiles the code. Both results have the compiler's messages, one on each line.
    ///
    /// # Panics
    ///
    /// If the compiler can't be started.
    pub fn compile(&self, code: &str, target: Target) -> Result<String, String> {
        fs::write(self.path("case.rs"), code).expect("a file");
        let mut compiler = Command::new(&self.cases.compiler);
        match target {
            Target::Program => compiler
                .arg("--emit=metadata")
                .env("CARGO_BIN_NAME", "case"),
            Target::Library => compiler.args(["--emit=metadata", "--crate-type=lib"]),
            Target::Tests => compiler.arg("--test"),
            Target::CheckedTests => compiler.args(["--emit=metadata", "--test"]),
        };
        let ran = compiler
            .args(&self.cases.arguments)
            .args(["--error-format=short", "case.rs"])
            .env("CARGO_MANIFEST_DIR", self.folder.path())
            .env("CARGO_PKG_NAME", "case")
            .current_dir(&self.folder)
            .output()
            .expect("the compiler starts");
        let messages = String::from_utf8_lossy(&ran.stderr).into_owned();
        if ran.status.success() {
            Ok(messages)
        } else {
            Err(messages)
        }
    }
}
