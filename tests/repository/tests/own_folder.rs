//! `cargo vendor`, Nix and Bazel copy each crate's folder by itself, so a crate must not include a file from outside it.

use std::{
    fs,
    path::{Path, PathBuf},
};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .expect("the repository")
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder");
    entries
        .map(|entry| entry.expect("an entry").path())
        .collect()
}

fn check(package: &Path, path: &Path) {
    assert!(!path.is_symlink(), "{} is a link", path.display());
    if path.is_dir() {
        return entries(path).iter().for_each(|path| check(package, path));
    }
    if path.extension().is_none_or(|extension| extension != "rs") {
        return;
    }
    let text = fs::read_to_string(path).expect("a source file");
    assert!(!text.contains("CARGO_PKG_README"), "{}", path.display());
    let lines = Vec::from_iter(
        text.lines()
            .filter(|line| !line.trim_start().starts_with("//")),
    );
    for pair in lines.windows(2).filter(|pair| pair[0] != "#[cfg(doctest)]") {
        let after = ["include_str!(\"", "include_bytes!(\"", "#[path = \""]
            .iter()
            .find_map(|start| pair[1].split_once(start));
        if let Some((file, _)) = after.and_then(|(_, after)| after.split_once('"')) {
            let file = path
                .with_file_name(file)
                .canonicalize()
                .expect("an included file");
            assert!(
                file.starts_with(package),
                "{} includes {}",
                path.display(),
                file.display()
            );
        }
    }
}

#[test]
fn no_published_crate_includes_a_file_outside_its_folder() {
    let mut packages = [entries(&root()), entries(&root().join("brokers"))].concat();
    packages.retain(|folder| {
        fs::read_to_string(folder.join("Cargo.toml"))
            .is_ok_and(|manifest| !manifest.contains("publish = false"))
    });
    assert!(packages.len() > 10, "{packages:?}");
    for package in &packages {
        check(package, &package.join("src"));
    }
}

#[test]
fn the_front_page_of_the_library_is_the_readme() {
    let [readme, copy] = ["README.md", "outbox/src/docs/readme.md"]
        .map(|file| fs::read(root().join(file)).expect(file));
    assert!(
        readme == copy,
        "run: cp README.md outbox/src/docs/readme.md"
    );
}
