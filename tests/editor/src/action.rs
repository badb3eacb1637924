//! The files in `actions/`. Each has a table for each kind of action, whose keys are the actions' names.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

use crate::sources::{Cursor, Sources};

/// What the user does. Each kind produces a text, which the action's expectations apply to.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// The tooltip, which must be short and free of generated names.
    Hover,
    /// The line of the definition, of which there must be one.
    Definition,
    /// The line of each reference.
    References,
    /// The names found for the query in `input`, each as `<name>`.
    Symbols,
    /// The type of the semantic token.
    Colour,
    /// The inlay hints of the cursor's line.
    Hints,
    /// The text that each completion inserts, as `<text>`.
    Completion,
    /// rust-analyzer's diagnostics in all files, each as `<underlined text> message`.
    Diagnostics,
    /// The sources after the quick fix whose title begins with `input`. They must compile.
    Fix,
    /// The sources after a rename to `input`. They must compile.
    Rename,
    /// The diagnostics of the cargo command in `input`, in the form of `Diagnostics`.
    Cargo,
    /// The text of the rustdoc page in `input`.
    Page,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Action {
    /// A text that occurs once in the sources, with `$` for the cursor.
    at: Option<String>,
    /// The user has just typed `at` in place of this text.
    replaces: Option<String>,
    /// The user has just typed this at the end of `lib.rs`. It replaces `at`.
    types: Option<String>,
    #[serde(default)]
    pub(crate) input: String,
    is: Option<String>,
    #[serde(default)]
    has: Vec<String>,
    #[serde(default)]
    lacks: Vec<String>,
    pub(crate) limit: Option<Limit>,
}

/// An action that is known to fail. It still runs, and must fail in the known way.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Limit {
    pub(crate) fails_with: String,
    pub(crate) reason: String,
}

pub(crate) fn load(folder: &Path) -> Result<Vec<(Kind, String, Action)>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let kinds: BTreeMap<Kind, BTreeMap<String, Action>> =
            toml::from_str(&fs::read_to_string(&path)?)
                .with_context(|| path.display().to_string())?;
        for (kind, actions) in kinds {
            all.extend(
                actions
                    .into_iter()
                    .map(|(name, action)| (kind, format!("{kind:?}.{name}"), action)),
            );
        }
    }
    all.sort_by_key(|(kind, name, _)| (*kind, name.clone()));
    Ok(all)
}

impl Action {
    /// Returns the sources after the user's typing, and the cursor.
    pub(crate) fn prepare(&self, original: &Sources) -> Result<(Sources, Cursor)> {
        let marked = self
            .at
            .as_deref()
            .or(self.types.as_deref())
            .unwrap_or_default();
        let text = marked.replace('$', "");
        let (old, mut cursor) = match &self.at {
            Some(_) => {
                let old = self.replaces.as_ref().unwrap_or(&text);
                (old.len(), original.find(old)?)
            }
            None => (0, original.end_of("lib.rs")),
        };
        let mut sources = original.clone();
        sources.replace(&cursor.file, cursor.offset..cursor.offset + old, &text)?;
        cursor.offset += marked.find('$').unwrap_or(0);
        Ok((sources, cursor))
    }

    pub(crate) fn judge(&self, seen: &str) -> Result<()> {
        if let Some(text) = &self.is {
            ensure!(seen == text, "expected {text:?}, but got {seen:?}");
        }
        for text in &self.has {
            ensure!(seen.contains(text), "{text:?} is missing from {seen:?}");
        }
        for text in &self.lacks {
            ensure!(!seen.contains(text), "{text:?} must not be in {seen:?}");
        }
        Ok(())
    }
}
