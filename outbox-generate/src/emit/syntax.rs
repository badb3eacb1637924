//! Literals and comments, escaped so that their text can't become code.

use outbox_text::needs_escape;
use serde_json::Value;

/// A language for which code is generated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    /// TypeScript on Node.js.
    TypeScript,
    /// Python.
    Python,
}

impl Language {
    pub(super) fn pick<T>(self, typescript: T, python: T) -> T {
        match self {
            Self::TypeScript => typescript,
            Self::Python => python,
        }
    }

    /// A character's escape, which is valid in strings and in regular expressions.
    pub(super) fn escape(self, c: char) -> String {
        match u32::from(c) {
            code @ ..=0xffff => format!("\\u{code:04x}"),
            code => self.pick(format!("\\u{{{code:x}}}"), format!("\\U{code:08x}")),
        }
    }

    /// A string literal on one line, in ASCII.
    pub(super) fn string(self, text: &str) -> String {
        let quote = if text.contains('"') && !text.contains('\'') {
            '\''
        } else {
            '"'
        };
        let escaped = String::from_iter(text.chars().map(|c| match c {
            _ if c == quote || c == '\\' => format!("\\{c}"),
            ' '..='~' => c.to_string(),
            _ => self.escape(c),
        }));
        format!("{quote}{escaped}{quote}")
    }

    /// A string, boolean or integer.
    pub(super) fn literal(self, value: &Value) -> String {
        match value {
            Value::String(text) => self.string(text),
            Value::Bool(true) => self.pick("true", "True").to_owned(),
            Value::Bool(false) => self.pick("false", "False").to_owned(),
            _ => value.to_string(),
        }
    }

    pub(super) fn map(self, entries: impl IntoIterator<Item = (String, String)>) -> String {
        group(
            "{",
            entries
                .into_iter()
                .map(|(name, value)| format!("{}: {value}", self.string(&name))),
            "}",
        )
    }

    /// A documentation comment with its line break, or nothing for an empty text.
    pub(super) fn comment(self, text: &str) -> String {
        // Line separators would end a comment, and bidirectional controls would disguise the code after it.
        let is_unsafe = |c: char| needs_escape(c) || c.is_whitespace();
        let lines = text.trim().lines().map(|line| line.replace(is_unsafe, " "));
        // Type checkers and linters take orders from comments.
        let lines = Vec::from_iter(lines.map(|line| match self {
            Self::TypeScript => line.replace("*/", "*\\/").replace('@', "\\@"),
            Self::Python => line.replace('#', "(#)"),
        }));
        let prefixed = |prefix: &str| {
            String::from_iter(
                lines
                    .iter()
                    .map(|line| format!("{prefix} {line}").trim_end().to_owned() + "\n"),
            )
        };
        match (self, &lines[..]) {
            (Self::Python, _) | (_, []) => prefixed("#:"),
            (Self::TypeScript, [line]) => format!("/** {line} */\n"),
            (Self::TypeScript, _) => format!("/**\n{} */\n", prefixed(" *")),
        }
    }
}

pub(super) fn indent(text: &str) -> String {
    String::from_iter(
        text.lines()
            .map(|line| format!("    {line}").trim_end().to_owned() + "\n"),
    )
}

/// Items between brackets: on one line if they are short, and otherwise one on each line.
pub(super) fn group(open: &str, items: impl IntoIterator<Item = String>, close: &str) -> String {
    let items = Vec::from_iter(items);
    match items.join(", ") {
        line if line.len() <= 100 && !line.contains('\n') => format!("{open}{line}{close}"),
        _ => format!(
            "{}\n{}{}",
            open.trim_end(),
            indent(&(items.join(",\n") + ",")),
            close.trim_start()
        ),
    }
}

/// Joins the types of a union, each of them once. `never` is the type without values.
pub(super) fn union(types: impl Iterator<Item = String>, never: &str) -> String {
    let mut seen = std::collections::BTreeSet::new();
    match &Vec::from_iter(types.filter(|name| name != never && seen.insert(name.clone())))[..] {
        [] => never.to_owned(),
        types => types.join(" | "),
    }
}

pub(super) fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
