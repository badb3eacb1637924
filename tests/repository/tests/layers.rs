//! Imports between the folders of the library go one way.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// The items of a `use` list, up to its closing brace: `a::{b, c}, d}` has two.
fn items(list: &str) -> Vec<&str> {
    let (mut depth, mut from, mut items) = (0, 0, Vec::new());
    for (at, c) in list.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            '}' | ',' if depth == 0 => {
                items.push(list[from..at].trim());
                from = at + 1;
            }
            _ => {}
        }
        if c == '}' && from == at + 1 {
            break;
        }
    }
    items
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !(c.is_alphanumeric() || c == '_'));
    words.filter(|word| !word.is_empty())
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let files = paths.flat_map(|path| {
        if path.is_dir() {
            files(&path)
        } else {
            vec![path]
        }
    });
    files.collect()
}

#[test]
fn no_folder_imports_one_that_imports_it() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../outbox/src");
    let lib = fs::read_to_string(src.join("lib.rs")).expect("lib.rs");
    let lists = lib.split("pub use self::{").skip(1);
    let exported: BTreeMap<&str, &str> = lists
        .flat_map(items)
        .filter_map(|item| item.split_once("::"))
        .flat_map(|(module, names)| words(names).map(move |name| (name, module)))
        .collect();
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for path in files(&src) {
        let within = path.strip_prefix(&src).expect("below it");
        let Some(folder) = within.parent().and_then(|parent| parent.iter().next()) else {
            continue;
        };
        let code = fs::read_to_string(&path).unwrap_or_default();
        let code = code.split("#[cfg(test)]\nmod tests").next();
        let code = code.unwrap_or_default().lines();
        // What a comment links to is no import.
        let code: Vec<_> = code
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect();
        for import in code.join("\n").split("crate::").skip(1) {
            let names = match import.strip_prefix('{') {
                Some(list) => items(list),
                None => vec![import],
            };
            for name in names.into_iter().filter_map(|item| words(item).next()) {
                let module = exported.get(name).unwrap_or(&name);
                if src.join(module).is_dir() && folder != *module {
                    let folder = folder.to_string_lossy().into_owned();
                    imports
                        .entry(folder)
                        .or_default()
                        .insert((*module).to_owned());
                }
            }
        }
    }
    assert!(imports["relay"].contains("store"), "{imports:?}");
    // Folders that import nothing which is left go first; a cycle is what remains.
    while let Some(lowest) = imports
        .iter()
        .find(|(_, of)| of.iter().all(|module| !imports.contains_key(module)))
        .map(|(folder, _)| folder.clone())
    {
        imports.remove(&lowest);
    }
    assert!(imports.is_empty(), "these import each other: {imports:#?}");
}

/// The names of the relay's parts that a file imports. `depth` is the number of modules between `relay` and the file's own, including that.
fn relay_imports(code: &str, depth: usize) -> Vec<String> {
    let code = code
        .split("#[cfg(test)]\nmod tests")
        .next()
        .unwrap_or_default();
    let lines = code
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let code = lines.collect::<Vec<_>>().join("\n");
    let mut names = Vec::new();
    for prefix in ["relay::".to_owned(), "super::".repeat(depth)] {
        for import in code.split(&prefix).skip(1) {
            let listed = import.strip_prefix('{').map_or(vec![import], items);
            names.extend(
                listed
                    .into_iter()
                    .filter_map(|item| words(item).next())
                    .map(str::to_owned),
            );
        }
    }
    names
}

#[test]
fn the_relay_imports_only_folders_that_the_architecture_lists_earlier() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let page = fs::read_to_string(root.join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    let (_, map) = page
        .split_once("Decisions and shared state")
        .expect("the relay's map");
    let lines = map.lines().take_while(|line| *line != "```");
    let layers: Vec<_> = lines
        .filter_map(|line| Some(line.split_once("/ ")?.0))
        .collect();
    assert!(layers.contains(&"claim"), "{layers:?}");
    let mut upwards = Vec::new();
    for (level, layer) in layers.iter().enumerate() {
        let relay = root.join("outbox/src/relay");
        for path in files(&relay.join(layer)) {
            let within = path.strip_prefix(&relay).expect("below it");
            let depth = within.iter().count() - usize::from(within.ends_with("mod.rs"));
            let imports = relay_imports(&fs::read_to_string(&path).expect("text"), depth);
            let higher = imports
                .into_iter()
                .filter(|name| layers[level + 1..].contains(&name.as_str()));
            upwards.extend(higher.map(|name| format!("{} imports {name}", within.display())));
        }
    }
    assert!(upwards.is_empty(), "{upwards:#?}");
}
