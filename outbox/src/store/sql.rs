//! Loads named statements from `.sql` files. Each statement is complete, so that you can read it, compare it between databases, and
//! paste it into a client.
//!
//! A block begins with a line such as `-- name: claim`. Any comment lines that follow explain the statement, which ends at the first
//! `;` at the end of a line.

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
/// crate takes to compile. A wrong name panics as soon as any test creates an outbox. The statements of `admin` are looked up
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

#[cfg(test)]
mod tests {
    use super::find;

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
}
