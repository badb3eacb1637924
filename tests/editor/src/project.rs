//! A copy of the crate on disk, in a workspace of its own.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::{
    PACKAGE,
    server::{list, number, text},
    sources::Sources,
};

pub(crate) struct Project {
    pub(crate) root: PathBuf,
}

impl Project {
    pub(crate) fn create(folder: &Path) -> Result<Self> {
        fs::create_dir_all(folder.join("shop/src"))?;
        let root = folder.join("shop").canonicalize()?;
        let repository = Path::new(PACKAGE).join("../..").canonicalize()?;
        let library = repository.join("outbox");
        let manifest = format!(
            r#"
[workspace]

[package]
name = "shop"
edition = "2024"

[dependencies]
outbox = {{ path = {library:?} }}
tracing = "0.1"
"#
        );
        fs::write(root.join("Cargo.toml"), manifest)?;
        fs::copy(repository.join("Cargo.lock"), root.join("Cargo.lock"))?;
        Ok(Self { root })
    }

    /// Saves the sources, runs cargo, and returns the diagnostics about them.
    pub(crate) fn cargo(&self, command: &str, sources: &Sources) -> Result<String> {
        for (file, source) in &sources.0 {
            let path = self.root.join("src").join(file);
            if fs::read_to_string(&path).ok().as_ref() != Some(source) {
                fs::write(path, source)?;
            }
        }
        let output = Command::new("cargo")
            .args(command.split(' '))
            .args(["--quiet", "--message-format=json", "--target-dir=target"])
            .current_dir(&self.root)
            .output()?;
        let mut diagnostics = Vec::new();
        for line in String::from_utf8(output.stdout)?.lines() {
            let message = &serde_json::from_str::<Value>(line)?["message"];
            if let Some(span) = list(&message["spans"])
                .iter()
                .find(|span| span["is_primary"] == true)
            {
                let file = text(&span["file_name"]).trim_start_matches("src/");
                let range = number(&span["byte_start"])..number(&span["byte_end"]);
                let place = sources.0.get(file).map_or(file, |source| &source[range]);
                diagnostics.push(format!("<{place}> {}", text(&message["message"])));
            }
        }
        ensure!(
            output.status.success() || !diagnostics.is_empty(),
            "cargo {command} failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(diagnostics.join("\n"))
    }

    pub(crate) fn ensure_compiles(&self, sources: &Sources) -> Result<()> {
        let diagnostics = self.cargo("check", sources)?;
        ensure!(
            diagnostics.is_empty(),
            "the crate does not compile cleanly: {diagnostics}"
        );
        Ok(())
    }

    /// The text of a page, without its tags, and without the impls that every type has.
    pub(crate) fn page(&self, name: &str, sources: &Sources) -> Result<String> {
        let diagnostics = self.cargo("doc --no-deps", sources)?;
        ensure!(diagnostics.is_empty(), "rustdoc reports: {diagnostics}");
        let html = fs::read_to_string(self.root.join(format!("target/doc/shop/{name}.html")))?;
        let (_, main) = html.split_once("<main>").unwrap_or_default();
        let own = main
            .split("Auto Trait Implementations")
            .next()
            .unwrap_or_default();
        let texts = own
            .split('<')
            .filter_map(|part| Some(part.split_once('>')?.1));
        Ok(String::from_iter(texts).replace("&quot;", "\""))
    }
}
