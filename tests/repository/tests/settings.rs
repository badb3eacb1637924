//! The manual lists exactly the settings that the code has.

use std::{collections::BTreeSet, fs, path::Path};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Reads a file, or all files below a folder.
fn read(path: impl AsRef<Path>) -> String {
    let path = Path::new(ROOT).join(path);
    match fs::read_dir(&path) {
        Ok(entries) => entries
            .map(|entry| read(entry.expect("an entry").path()))
            .collect(),
        Err(_) => fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path:?}: {error}")),
    }
}

fn between<'t>(text: &'t str, start: &str, end: &str) -> &'t str {
    let (_, rest) = text.split_once(start).expect(start);
    rest.split(end).next().unwrap_or(rest)
}

fn first_word(text: &str) -> &str {
    let mut words = text.split(|c: char| !c.is_alphanumeric() && !"_-".contains(c));
    words.next().unwrap_or(text)
}

/// Compares these names with the first column of the tables in a section of the reference.
#[track_caller]
fn assert_listed<'n>(page: &str, section: &str, names: impl IntoIterator<Item = &'n str>) {
    let text = read(format!("outbox/docs/reference/{page}.md"));
    let rows = between(&text, &format!("\n## {section}\n"), "\n## ").lines();
    let cells = rows.filter_map(|row| row.strip_prefix("| ")?.split(['|', ';']).next());
    let spans = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    let listed = BTreeSet::from_iter(spans.map(first_word));
    let names = BTreeSet::from_iter(names);
    let (missing, unknown) = (&names - &listed, &listed - &names);
    assert!(
        missing.is_empty() && unknown.is_empty(),
        "\"{section}\" in {page}.md lacks {missing:?}, and the code lacks {unknown:?}"
    );
}

/// The public methods that take one of these builders by value, except `build`, `check` and hidden aliases.
fn setters<'s>(source: &'s str, builders: &[&str]) -> Vec<&'s str> {
    let blocks = source.split("\nimpl").filter_map(|block| {
        let (header, body) = block.split_once('{')?;
        let mut words = header.split(' ').map(first_word);
        words.find(|word| builders.contains(word))?;
        body.split("\n}").next()
    });
    let methods = blocks.flat_map(|block| block.split("\n    }"));
    let names = methods.filter_map(|method| {
        let (attributes, rest) = method.split_once("\n    pub ")?;
        let signature = between(rest, "fn ", "{");
        let is_setter = signature.contains("self,") || signature.contains("self)");
        let is_setter = is_setter && !signature.contains("&self");
        (is_setter && !attributes.contains("#[doc(hidden)]")).then(|| first_word(signature))
    });
    names
        .filter(|name| !["build", "check"].contains(name))
        .collect()
}

#[test]
fn the_methods_of_the_builders_are_listed() {
    let source = read("outbox/src");
    let relay = setters(&source, &["RelayBuilder", "Retention"]);
    assert_listed("settings", "Relay", relay);
    assert_listed("settings", "Outbox", setters(&source, &["OutboxBuilder"]));
    assert_listed("sources", "Options", setters(&source, &["Options"]));
}

#[test]
fn the_arguments_of_the_macros_are_listed() {
    for (section, folder) in [("Handlers", "handler"), ("Messages", "message")] {
        let source = read(format!("outbox-macros/src/{folder}"));
        let list = between(&source, "const ARGUMENTS", "];");
        let names = list.split('"').skip(1).step_by(2);
        assert_listed("settings", section, names.chain(["crate"]));
    }
}

#[test]
fn the_cargo_features_are_listed() {
    let manifest = read("outbox/Cargo.toml");
    let lines = between(&manifest, "[features]", "\n[").lines();
    let names = lines
        .map(first_word)
        .filter(|name| !["", "default", "_relay"].contains(name));
    assert_listed("settings", "Cargo features", names);
}

#[test]
fn the_keys_of_the_relays_file_are_documented() {
    let pages = ["reference/relay-file", "reference/sources", "brokers/tls"];
    let pages = pages
        .map(|page| read(format!("outbox/docs/{page}.md")))
        .concat();
    let spans = pages.split('`').skip(1).step_by(2);
    let words = BTreeSet::from_iter(spans.flat_map(|span| span.split(['.', ' ']).map(first_word)));

    let source = read("outbox-cli/src/relay") + &read("outbox-cli/src/web");
    let tables = source.split("deny_unknown_fields").skip(1);
    let lines = tables.flat_map(|table| between(table, "{", "}\n").lines());
    let fields = lines.filter(|line| !line.contains("//"));
    let keys = fields.filter_map(|line| line.split_once(": ")?.0.rsplit(' ').next());
    let keys = BTreeSet::from_iter(keys);
    assert!(keys.len() > 50, "{keys:?}");
    assert_eq!(&keys - &words, BTreeSet::new(), "undocumented keys");
}
