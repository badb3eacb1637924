//! Expands environment variables in the strings of a configuration, such as `"${KAFKA_PASSWORD}"`.

use std::{borrow::Cow, ops::Range};

use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::Wrong;

/// Shorter values are not redacted: they are too short to be secrets, and could match unrelated text.
const SHORTEST: usize = 4;

/// The variables that were expanded. Their values are treated as secrets.
#[derive(Default)]
pub(crate) struct Variables(Vec<(String, String)>);

impl Variables {
    /// Expands `${NAME}` in all strings of the table and its subtables, and replaces `$$` with `$`.
    pub(crate) fn put_into(&mut self, table: &mut DeTable<'_>) -> Result<(), Wrong> {
        for (_, value) in table.iter_mut() {
            self.put_into_value(value)?;
        }
        Ok(())
    }

    /// Like `put_into`, for any value.
    pub(crate) fn put_into_value(&mut self, value: &mut Spanned<DeValue<'_>>) -> Result<(), Wrong> {
        let at = value.span();
        match value.get_mut() {
            DeValue::String(text) if text.contains('$') => {
                *text = Cow::Owned(self.replaced(text, at)?);
            }
            DeValue::Array(values) => {
                for value in values.iter_mut() {
                    self.put_into_value(value)?;
                }
            }
            DeValue::Table(table) => self.put_into(table)?,
            _ => {}
        }
        Ok(())
    }

    fn replaced(&mut self, text: &str, at: Range<usize>) -> Result<String, Wrong> {
        let mut replaced = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            replaced.push_str(before);
            rest = if let Some(after) = after.strip_prefix('$') {
                replaced.push('$');
                after
            } else if let Some((name, after)) = after
                .strip_prefix('{')
                .and_then(|after| after.split_once('}'))
            {
                replaced.push_str(self.value(name, at.clone())?);
                after
            } else {
                let what = "`$` must start a variable, such as ${PASSWORD}; write `$$` for a literal dollar sign";
                return Err(Wrong::new(at, what));
            };
        }
        replaced.push_str(rest);
        Ok(replaced)
    }

    fn value(&mut self, name: &str, at: Range<usize>) -> Result<&str, Wrong> {
        let value = std::env::var(name).map_err(|error| {
            let why = match error {
                std::env::VarError::NotPresent => "is not set",
                std::env::VarError::NotUnicode(_) => "is not UTF-8",
            };
            Wrong::new(at, format!("environment variable {name} {why}"))
        })?;
        self.0.push((name.to_owned(), value));
        Ok(self.0.last().map_or("", |(_, value)| value))
    }

    /// Replaces each variable's value in the text with the variable's name.
    pub(crate) fn hidden_in(&self, text: &str) -> String {
        let is_secret = |(_, value): &&(String, String)| value.len() >= SHORTEST;
        let mut values: Vec<_> = self.0.iter().filter(is_secret).collect();
        // Replace the longest first, because one value may contain another.
        values.sort_by_key(|(_, value)| std::cmp::Reverse(value.len()));
        values
            .into_iter()
            .fold(text.to_owned(), |text, (name, value)| {
                text.replace(value, &format!("${{{name}}}"))
            })
    }
}
