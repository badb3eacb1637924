//! The name of the outbox table. It is validated once, and quoted wherever it is used.

use std::fmt;

use crate::Error;

/// SQLite names the index of a primary key itself, with this prefix followed by the table's name.
const AUTOMATIC_INDEX: &str = "sqlite_autoindex_";

/// The schema and the name of an outbox table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Table {
    /// `None` means the database's default schema.
    schema: Option<String>,
    name: String,
}

/// Postgres truncates identifiers to 63 bytes, and the longest name that is derived from the table's name adds 13.
const LONGEST_NAME: usize = 50;
const LONGEST_SCHEMA: usize = 63;

impl Default for Table {
    fn default() -> Self {
        Self {
            schema: None,
            name: "outbox".to_owned(),
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.schema {
            Some(schema) => write!(f, "{schema}.{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

impl Table {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let (schema, name) = match text.split_once('.') {
            Some((schema, name)) => (Some(schema), name),
            None => (None, text),
        };
        if let Some(schema) = schema {
            identifier(text, "schema", schema, LONGEST_SCHEMA)?;
        }
        identifier(text, "table", name, LONGEST_NAME)?;
        Ok(Self {
            schema: schema.map(str::to_owned),
            name: name.to_owned(),
        })
    }

    /// How to call the `outbox` command for this table. A valid name needs no quotes in a shell.
    pub(crate) fn command(&self) -> String {
        if *self == Self::default() {
            "outbox".to_owned()
        } else {
            format!("outbox --table {self}")
        }
    }

    /// The schema's name, if it is not the database's default.
    pub(crate) fn schema(&self) -> Option<&str> {
        self.schema.as_deref()
    }

    /// The table's name, without the schema.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Whether both name one table. The default schemas of Postgres and SQLite may be left out.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.name() == other.name()
            && match (self.schema(), other.schema()) {
                (None, Some(schema)) | (Some(schema), None) => matches!(schema, "public" | "main"),
                (schema, other) => schema == other,
            }
    }

    /// Rewrites SQL that was written for the default names. Within double quotes, the default schema is replaced by this table's
    /// schema, and the prefix `outbox` by this table's name.
    ///
    /// The text is scanned only once, so a substituted name is never replaced again. [`parse`](Self::parse) rejects names with quotes.
    pub(crate) fn render(&self, sql: &str, default_schema: &str) -> String {
        let schema = self.schema.as_deref().unwrap_or(default_schema);
        let mut rendered = String::with_capacity(sql.len() + 64);
        for (n, part) in sql.split('"').enumerate() {
            if n > 0 {
                rendered.push('"');
            }
            let quoted = n % 2 == 1;
            let part = match part.strip_prefix(AUTOMATIC_INDEX) {
                Some(table) => {
                    rendered.push_str(AUTOMATIC_INDEX);
                    table
                }
                None => part,
            };
            match part.strip_prefix("outbox") {
                _ if quoted && part == default_schema => rendered.push_str(schema),
                // A name such as `outbox-message-id` is a header, and does not depend on the table.
                Some(rest) if quoted && !rest.starts_with('-') => {
                    rendered.push_str(&self.name);
                    rendered.push_str(rest);
                }
                _ => rendered.push_str(part),
            }
        }
        rendered
    }

    /// Like `render`, for SQL that quotes names with backticks and has no schema. Every quoted name that begins with `outbox` is
    /// treated as a table.
    pub(crate) fn render_in_backticks(&self, sql: &str) -> String {
        let mut rendered = String::with_capacity(sql.len() + 64);
        for (n, part) in sql.split('`').enumerate() {
            if n > 0 {
                rendered.push('`');
            }
            match part.strip_prefix("outbox") {
                Some(rest) if n % 2 == 1 => {
                    if let Some(schema) = &self.schema {
                        rendered.push_str(schema);
                        rendered.push_str("`.`");
                    }
                    rendered.push_str(&self.name);
                    rendered.push_str(rest);
                }
                _ => rendered.push_str(part),
            }
        }
        rendered
    }
}

fn identifier(text: &str, what: &str, name: &str, longest: usize) -> Result<(), Error> {
    let reason = if name.is_empty() {
        format!("the {what}'s name is empty")
    } else if name.len() > longest {
        format!(
            "the {what}'s name has {} bytes, at most {longest} are allowed",
            name.len()
        )
    } else if name.starts_with(|c: char| c.is_ascii_digit()) {
        format!("the {what}'s name starts with a digit")
    } else if let Some(bad) = name
        .chars()
        .find(|c| !(c.is_alphanumeric() || matches!(c, '_' | '-')))
    {
        format!("the {what}'s name contains {bad:?}; letters, digits, `_` and `-` are allowed")
    } else {
        return Ok(());
    };
    Err(Error::config(format!(
        "`{text}` is not a table name: {reason}; use `table` or `schema.table`"
    )))
}
