//! Reads the TOML file of `outbox relay` and `outbox web`. Each command parses its own tables.

mod variables;

use std::{fs::File, ops::Range, path::Path};

use outbox_contracts::file;
use serde::Deserialize;
use toml::{
    Spanned,
    de::{DeValue, ValueDeserializer},
};

pub(crate) use self::variables::Variables;
use crate::failure::Failure;

/// The size limit of the file. Parsed TOML can take several hundred times the size of its text.
const LARGEST: usize = 1 << 20;

/// The text of a configuration file.
pub(crate) struct ConfigFile<'p> {
    path: &'p Path,
    pub(crate) text: String,
}

impl<'p> ConfigFile<'p> {
    pub(crate) fn read(path: &'p Path) -> Result<Self, Failure> {
        let text = File::open(path)
            .and_then(|input| file::read_up_to(input, LARGEST))
            .map_err(|error| Failure::Usage(format!("cannot read {}: {error}", path.display())))?;
        if let Some(line) = text.lines().position(|line| line.starts_with("<<<<<<< ")) {
            return Err(Failure::Usage(format!(
                "{}, line {}: resolve this merge conflict",
                path.display(),
                line + 1
            )));
        }
        Ok(Self { path, text })
    }

    /// Adds the path and the line number to an error, and redacts the values of variables.
    pub(crate) fn failure(&self, wrong: Wrong, variables: &Variables) -> Failure {
        let path = self.path.display();
        let what = variables.hidden_in(&wrong.what);
        Failure::Usage(match wrong.at {
            Some(at) => format!("{path}, line {}: {what}", line_at(&self.text, at.start)),
            None => format!("{path}, {what}"),
        })
    }
}

/// A configuration error and its position in the file.
#[derive(Debug)]
pub(crate) struct Wrong {
    pub(crate) at: Option<Range<usize>>,
    pub(crate) what: String,
}

impl Wrong {
    pub(crate) fn new(at: Range<usize>, what: impl Into<String>) -> Self {
        Self {
            at: Some(at),
            what: what.into(),
        }
    }
}

impl From<toml::de::Error> for Wrong {
    /// Omits the offending line, which may contain a password.
    fn from(error: toml::de::Error) -> Self {
        let mut what = error
            .message()
            .replace("expected f64", "expected a number without quotes");
        what = what.replace(
            "expected u16",
            "expected a whole number up to 65535 without quotes",
        );
        for rust in ["usize", "u32", "u64"] {
            what = what.replace(
                &format!("expected {rust}"),
                "expected a positive whole number without quotes",
            );
        }
        if what.contains("unicode value") || what.contains("escaped value") {
            what += "; put a path with backslashes in single quotes";
        }
        Self {
            at: error.span(),
            what,
        }
    }
}

/// The number of the line that contains this byte.
pub(crate) fn line_at(text: &str, offset: usize) -> usize {
    1 + text.get(..offset).unwrap_or(text).matches('\n').count()
}

/// Reads a table of settings.
pub(crate) fn settings<'de, T: Deserialize<'de>>(table: Spanned<DeValue<'de>>) -> Result<T, Wrong> {
    Ok(T::deserialize(ValueDeserializer::from(table))?)
}

#[cfg(test)]
mod tests {
    use toml::de::DeTable;

    use super::Wrong;

    #[test]
    fn a_windows_path_in_double_quotes_gets_advice() {
        for line in [r#"a = "C:\Users\ca.pem""#, r#"a = "C:\shop\ca.pem""#] {
            let wrong = Wrong::from(DeTable::parse(line).expect_err("has a bad escape"));
            assert!(wrong.what.ends_with("in single quotes"), "{}", wrong.what);
            assert!(DeTable::parse(&line.replace('"', "'")).is_ok());
        }
    }
}
