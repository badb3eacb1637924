//! Reads `mutants.toml`, the list of deliberate faults that the tests must catch. That file describes the format.

mod combine;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs,
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

pub use crate::combine::{Combined, SELECTOR};

/// A deliberate fault, and the checks that must fail because of it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mutant {
    /// The wrong behaviour, as a sentence.
    pub breaks: String,
    /// Paths of conformance tests, or parts of paths.
    #[serde(default)]
    pub tests: Vec<String>,
    /// Arguments of `cargo test` commands, separated by spaces.
    #[serde(default)]
    pub cargo: Vec<String>,
    edit: Vec<Edit>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Edit {
    file: String,
    after: Option<String>,
    find: String,
    replace: String,
}

/// The root of this repository.
#[must_use]
pub fn repository() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// All mutants, by name.
///
/// # Errors
///
/// If the file cannot be read or parsed.
pub fn load() -> Result<BTreeMap<String, Mutant>> {
    let file = "tests/mutants/mutants.toml";
    let text = fs::read_to_string(repository().join(file)).context(file)?;
    toml::from_str(&text).context(file)
}

impl Mutant {
    /// The mutated text of each file that this mutant changes, by its path below `root`. Nothing is written.
    ///
    /// # Errors
    ///
    /// If a file is missing, or an edit does not identify exactly one place in it.
    pub fn mutated(&self, root: &Path) -> Result<BTreeMap<&str, String>> {
        let mut files = BTreeMap::new();
        for edit in &self.edit {
            let context = || edit.file.clone();
            let text = match files.entry(edit.file.as_str()) {
                Entry::Occupied(text) => text.into_mut(),
                Entry::Vacant(text) => {
                    text.insert(fs::read_to_string(root.join(&edit.file)).with_context(context)?)
                }
            };
            edit.apply(text).with_context(context)?;
        }
        Ok(files)
    }
}

impl Edit {
    fn apply(&self, text: &mut String) -> Result<()> {
        let find = &self.find;
        let anchor = self.after.as_ref().unwrap_or(find);
        let places: Vec<_> = text.match_indices(anchor).map(|(at, _)| at).collect();
        ensure!(
            places.len() == 1,
            "`{anchor}` must occur once, but occurs {} times",
            places.len()
        );
        let offset = text[places[0]..].find(find);
        let start = places[0]
            + offset.with_context(|| format!("`{find}` does not occur after `{anchor}`"))?;
        text.replace_range(start..start + find.len(), &self.replace);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(text: &str, after: Option<&str>) -> Result<String> {
        let edit = Edit {
            file: String::new(),
            after: after.map(str::to_owned),
            find: "token".to_owned(),
            replace: "true".to_owned(),
        };
        let mut text = text.to_owned();
        edit.apply(&mut text).map(|()| text)
    }

    #[test]
    fn an_edit_must_identify_one_place() {
        let text = "renew: token; settle: token; purge: age";
        assert_eq!(
            edited(text, Some("settle")).expect("applies"),
            "renew: token; settle: true; purge: age"
        );
        assert!(edited(text, None).is_err());
        assert!(edited(text, Some("purge")).is_err());
        assert!(edited(text, Some("claim")).is_err());
    }

    /// Running the mutants takes too long for every change, but a change must keep them usable.
    #[test]
    fn every_mutant_applies_and_names_existing_tests() {
        let mutants = load().expect("the list is valid");
        assert!(!mutants.is_empty());
        let mut stale = Vec::new();
        for (name, mutant) in &mutants {
            if let Err(error) = mutant.mutated(repository()) {
                stale.push(format!("{name}: {error:#}"));
            }
            if mutant.tests.is_empty() && mutant.cargo.is_empty() {
                stale.push(format!("{name}: names no check"));
            }
            for test in mutant.tests.iter().filter(|test| !is_defined(test)) {
                stale.push(format!("{name}: there is no test {test}"));
            }
        }
        assert!(
            stale.is_empty(),
            "update tests/mutants/mutants.toml:\n{}",
            stale.join("\n")
        );
        Combined::new(&mutants, repository()).expect("the mutants can share one build");
    }

    /// Whether the conformance suite has a function for `folder::module::…::name`.
    fn is_defined(test: &str) -> bool {
        let parts: Vec<_> = test.split("::").collect();
        let [folder, module, .., name] = parts[..] else {
            return false;
        };
        let suite = repository().join("tests/tests/conformance").join(folder);
        // The third part is a database or a submodule.
        [format!("{module}.rs"), format!("{module}/{}.rs", parts[2])]
            .iter()
            .filter_map(|file| fs::read_to_string(suite.join(file)).ok())
            .any(|source| source.contains(&format!("fn {name}")))
    }
}
