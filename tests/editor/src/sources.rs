//! The source files as the editor has them. They are ASCII, so a column of the protocol is a number of bytes.

use std::{cmp::Reverse, collections::BTreeMap, fs, ops::Range, path::Path};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::server::{list, number, text};

/// The text of each file, by its name.
#[derive(Clone, Default)]
pub(crate) struct Sources(pub(crate) BTreeMap<String, String>);

pub(crate) struct Cursor {
    pub(crate) file: String,
    pub(crate) offset: usize,
}

impl Sources {
    pub(crate) fn read(folder: &Path) -> Result<Self> {
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            files.insert(
                entry.file_name().to_string_lossy().into_owned(),
                fs::read_to_string(entry.path())?,
            );
        }
        Ok(Self(files))
    }

    pub(crate) fn find(&self, wanted: &str) -> Result<Cursor> {
        let mut found = Vec::from_iter(self.0.iter().flat_map(|(file, text)| {
            text.match_indices(wanted).map(|(offset, _)| Cursor {
                file: file.clone(),
                offset,
            })
        }));
        ensure!(
            found.len() == 1,
            "{wanted:?} must occur once in the sources, not {} times",
            found.len()
        );
        Ok(found.remove(0))
    }

    pub(crate) fn end_of(&self, file: &str) -> Cursor {
        Cursor {
            file: file.to_owned(),
            offset: self.0[file].len(),
        }
    }

    pub(crate) fn replace(&mut self, file: &str, range: Range<usize>, new: &str) -> Result<()> {
        self.0
            .get_mut(file)
            .context("no such file")?
            .replace_range(range, new);
        Ok(())
    }

    pub(crate) fn position(&self, cursor: &Cursor) -> Value {
        let before = &self.0[&cursor.file][..cursor.offset];
        json!({ "line": before.matches('\n').count(), "character": before.rsplit('\n').next().map(str::len) })
    }

    pub(crate) fn range(&self, file: &str, range: &Value) -> Range<usize> {
        let offset = |position: &Value| {
            let lines = self.0[file]
                .split_inclusive('\n')
                .take(number(&position["line"]));
            lines.map(str::len).sum::<usize>() + number(&position["character"])
        };
        offset(&range["start"])..offset(&range["end"])
    }

    /// The line at a location, or the address of a file outside the crate.
    pub(crate) fn line<'a>(&'a self, location: &'a Value) -> &'a str {
        let (uri, line) = (
            text(&location["uri"]),
            number(&location["range"]["start"]["line"]),
        );
        file_of(uri)
            .and_then(|file| self.0[file].lines().nth(line))
            .map_or(uri, str::trim)
    }

    /// Applies a `WorkspaceEdit`.
    pub(crate) fn apply(&mut self, edit: &Value) -> Result<()> {
        ensure!(
            !list(&edit["documentChanges"]).is_empty(),
            "nothing was changed"
        );
        for change in list(&edit["documentChanges"]) {
            let file = file_of(text(&change["textDocument"]["uri"]))
                .context("an edit is outside the crate")?;
            let edits = list(&change["edits"]).iter().rev();
            let mut edits = Vec::from_iter(
                edits.map(|edit| (self.range(file, &edit["range"]), text(&edit["newText"]))),
            );
            edits.sort_by_key(|(range, _)| Reverse(range.start));
            for (range, new) in edits {
                self.replace(file, range, new)?;
            }
        }
        Ok(())
    }
}

pub(crate) fn file_of(uri: &str) -> Option<&str> {
    Some(uri.rsplit_once("/shop/src/")?.1)
}
