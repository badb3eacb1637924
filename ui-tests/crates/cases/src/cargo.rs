//! Cargo, for a test that builds in the target folder of the workspace.

use std::{env, process::Command};

/// How the names of the variables begin by which cargo tells a test of its package.
const OF_THE_PACKAGE: [&str; 3] = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];

/// The cargo that runs this test, without those variables.
///
/// The build script of `ring` watches them. If they differ from one build to the next, cargo compiles all that depends on `ring` anew,
/// which is nearly the whole workspace.
///
/// # Panics
///
/// If cargo does not run this test.
#[must_use]
pub fn cargo() -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").expect("run by cargo"));
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if OF_THE_PACKAGE.iter().any(|start| text.starts_with(start)) {
            cargo.env_remove(&name);
        }
    }
    cargo
}
