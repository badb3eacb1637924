//! Loads named statements from `.sql` files.
//!
//! A block begins with a line such as `-- name: claim`. Any comment lines that follow explain the statement, which ends at the first
//! `;` at the end of a line.
//!
//! A statement in a database's folder can include a block of that database's `fragments.sql` as `{{name}}`, or with arguments as
//! `{{name(a, b)}}`. The fragment refers to its arguments as `<<1>>` and `<<2>>`. An argument contains no comma and no fragment.
//!
//! A named placeholder, such as `<<state>>`, marks a part that differs between the forms of a statement. See [`fill`].

use std::{collections::HashMap, sync::LazyLock};

use super::Dialect;

/// Declares `Statements`, with a field for each of these blocks of a file.
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
macro_rules! statements {
    ($file:literal: $($name:ident),+ $(,)?) => {
        /// The statements of this file, rendered with the names of one outbox's tables.
        #[derive(Debug)]
        pub(super) struct Statements {
            $(pub(super) $name: std::sync::Arc<str>,)+
        }

        impl Statements {
            pub(super) fn new(render: impl Fn(&str) -> std::sync::Arc<str>) -> Self {
                Self {
                    $($name: render($crate::store::sql::block!($file, $name)),)+
                }
            }
        }
    };
}
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
pub(super) use statements;

/// A block of a file.
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
macro_rules! block {
    ($file:literal, $name:ident) => {
        $crate::store::sql::block_of!(include_str!($file), $name)
    };
}
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
pub(super) use block;

/// A block of a file's text, looked up on first use. Searching the files in a constant expression would double the time that the
/// crate takes to compile. A wrong name panics as soon as any test creates an outbox. The statements of `portable` are looked up
/// only when they run, so their names are checked by `scripts/test --full`, which runs each operation on each database.
macro_rules! block_of {
    ($text:expr, $name:ident) => {{
        static BLOCK: std::sync::LazyLock<&str> =
            std::sync::LazyLock::new(|| $crate::store::sql::find($text, stringify!($name)));
        *BLOCK
    }};
}
pub(super) use block_of;

/// Returns the statement with this name, without its leading comments and its `;`.
pub(super) fn find(file: &'static str, name: &str) -> &'static str {
    let Some((_, mut block)) = file.split_once(&format!("-- name: {name}\n")) else {
        panic!("the file has no block of this name: {name}")
    };
    while block.starts_with("--") {
        block = block.split_once('\n').map_or("", |(_, rest)| rest);
    }
    let (statement, _) = block.split_once(";\n").expect("a statement ends with `;`");
    statement
}

/// Returns the name and the statement of each block of a file.
pub(super) fn blocks(file: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    file.lines()
        .filter_map(|line| line.strip_prefix("-- name: "))
        .map(move |name| (name, find(file, name)))
}

type Fragments = HashMap<&'static str, &'static str>;

/// Expands the fragments of a statement. They use the default table names, so call this before you insert the configured ones.
pub(super) fn expand(sql: &str, dialect: Dialect) -> String {
    static MYSQL: LazyLock<Fragments> =
        LazyLock::new(|| blocks(include_str!("mysql/sql/fragments.sql")).collect());
    static POSTGRES: LazyLock<Fragments> =
        LazyLock::new(|| blocks(include_str!("postgres/sql/fragments.sql")).collect());
    static SQLITE: LazyLock<Fragments> =
        LazyLock::new(|| blocks(include_str!("sqlite/sql/fragments.sql")).collect());
    match dialect {
        Dialect::Mysql => expand_with(sql, &MYSQL),
        Dialect::Postgres => expand_with(sql, &POSTGRES),
        Dialect::Sqlite => expand_with(sql, &SQLITE),
    }
}

/// Expands a statement for SQLite, and hides the values of its parameters from the planner.
///
/// SQLite compiles a statement again for each execution if its plan depends on a parameter, as with `LIMIT ?` or a partial index. The unary
/// plus prevents that, and changes no value. The statements contain no other question marks.
pub(super) fn expand_for_sqlite(sql: &str) -> String {
    expand(sql, Dialect::Sqlite).replace('?', "+?")
}

fn expand_with(sql: &str, fragments: &Fragments) -> String {
    let mut expanded = String::with_capacity(sql.len());
    let mut rest = sql;
    while let Some((before, after)) = rest.split_once("{{") {
        let (reference, after) = after.split_once("}}").expect("a reference is closed");
        let call = reference
            .strip_suffix(')')
            .and_then(|call| call.split_once('('));
        let (name, arguments) = call.unwrap_or((reference, ""));
        let Some(&fragment) = fragments.get(name) else {
            panic!("there is no fragment of this name: {name}")
        };
        let mut fragment = fragment.to_owned();
        for (n, argument) in arguments.split_terminator(',').enumerate() {
            fragment = fill(&fragment, &(n + 1).to_string(), argument.trim());
        }
        expanded.push_str(before);
        expanded.push_str(&expand_with(&fragment, fragments));
        rest = after;
    }
    expanded + rest
}

/// Fills in the placeholder `<<name>>`. Panics if the text has none.
pub(super) fn fill(sql: &str, name: &str, value: &str) -> String {
    let placeholder = format!("<<{name}>>");
    assert!(sql.contains(&placeholder), "no {placeholder} in: {sql}");
    sql.replace(&placeholder, value)
}

/// Fills in `<<state>>`, the values of `state` and `settled_at` in a publisher's INSERT. For change data capture, rows are written as
/// already delivered at the time `now`.
pub(super) fn fill_state(sql: &str, captured: bool, now: &str) -> String {
    if captured {
        fill(sql, "state", &format!("'delivered', {now}"))
    } else {
        fill(sql, "state", "'pending', NULL")
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Dialect, Fragments, blocks, expand, expand_with, find};

    const FILE: &str = "-- name: one\n-- Why it is\n-- as it is.\nSELECT 1;\n\n\
                        -- name: one_more\nSELECT ';', 2\nLIMIT 1;\n";

    #[test]
    fn a_block_is_found_by_its_whole_name_and_loses_its_comments() {
        assert_eq!(find(FILE, "one"), "SELECT 1");
        assert_eq!(find(FILE, "one_more"), "SELECT ';', 2\nLIMIT 1");
    }

    #[test]
    #[should_panic(expected = "no block of this name")]
    fn an_unknown_block_is_an_error() {
        find(FILE, "on");
    }

    #[test]
    fn a_fragment_passes_its_arguments_to_other_fragments() {
        let fragments =
            Fragments::from([("sum", "<<1>> + {{half(<<2>>)}}"), ("half", "<<1>> / 2")]);
        let sql = expand_with("SELECT {{sum(a, abs(b))}}, '{}'", &fragments);
        assert_eq!(sql, "SELECT a + abs(b) / 2, '{}'");
    }

    #[test]
    fn the_fragments_of_every_statement_resolve() {
        for (database, dialect) in [
            ("mysql", Dialect::Mysql),
            ("postgres", Dialect::Postgres),
            ("sqlite", Dialect::Sqlite),
        ] {
            let folder = format!("{}/src/store/{database}/sql", env!("CARGO_MANIFEST_DIR"));
            for entry in fs::read_dir(folder).expect("lists the files") {
                let path = entry.expect("a file").path();
                if path.ends_with("fragments.sql") {
                    continue;
                }
                let text = fs::read_to_string(&path).expect("reads the file");
                for (name, sql) in blocks(text.leak()) {
                    let sql = expand(sql, dialect);
                    let lacks_argument = (1..10).any(|n| sql.contains(&format!("<<{n}>>")));
                    assert!(!lacks_argument, "{name} in {}: {sql}", path.display());
                }
            }
        }
    }
}
