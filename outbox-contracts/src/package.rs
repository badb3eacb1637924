//! The folder `schemas` of a Rust package. The schema tests write one folder in it for each topic, so it lists the package's messages.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The folder with the schema files of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicFolder {
    /// The topic, which is the folder's name.
    pub topic: String,
    /// The schema file of the highest version.
    pub newest: PathBuf,
}

/// Lists the topics of the package in this folder, sorted by name, or says which folder can't be read.
pub fn topic_folders(package: &Path) -> Result<Vec<TopicFolder>, String> {
    let schemas = package.join("schemas");
    let mut folders = Vec::new();
    for topic in names_in(&schemas)? {
        let folder = schemas.join(&topic);
        let files = names_in(&folder)?;
        let versions = files.iter().filter_map(|file| {
            file.strip_prefix('v')?
                .strip_suffix(".json")?
                .parse::<u32>()
                .ok()
        });
        if let Some(version) = versions.max() {
            folders.push(TopicFolder {
                topic,
                newest: folder.join(format!("v{version}.json")),
            });
        }
    }
    Ok(folders)
}

fn names_in(folder: &Path) -> Result<Vec<String>, String> {
    if !folder.is_dir() {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries =
        entries.map_err(|error| format!("{} can't be read: {error}", folder.display()))?;
    let mut names = Vec::from_iter(
        entries
            .iter()
            .filter_map(|entry| entry.file_name().into_string().ok()),
    );
    names.sort();
    Ok(names)
}
