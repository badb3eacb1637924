//! The set of files among which references resolve.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    Document, Report, excerpt,
    references::{Index, Node},
    rewrite::rewrite,
    uri,
};
use crate::{json, schema::Schema};

/// Schema files, and the files that they may refer to.
#[derive(Debug, Default)]
pub struct Files {
    /// By the address of each file's path.
    files: BTreeMap<String, File>,
    /// The addresses of the files that declare each id.
    ids: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Debug)]
struct File {
    name: String,
    contents: Result<Value, String>,
    /// The paths of the members that occur twice.
    repeated: Vec<String>,
    /// Whether the file is a link that leaves the folders that the user named.
    is_outside: bool,
}

impl Files {
    /// Adds a file under its path. Invalid JSON is an error only where the file is used.
    pub fn add(&mut self, name: &str, text: &str) {
        self.insert(name, Ok(text), false);
    }

    /// The JSON of a file, if it is valid.
    #[must_use]
    pub fn json(&self, name: &str) -> Option<&Value> {
        self.files.get(&uri::of_file(name))?.contents.as_ref().ok()
    }

    /// Reads a message's file, or returns all its errors, one on each line.
    pub fn read(&self, name: &str) -> Result<Document, String> {
        let mut report = Report::default();
        self.document(name, &mut report)
            .filter(|_| report.errors.is_empty())
            .ok_or_else(|| Vec::from_iter(report.errors).join("\n"))
    }

    /// Like `read`, but a misspelt keyword and a repeated member are errors too. Also returns the part of the document that has no
    /// errors, so that the caller can report its own errors in the same run.
    #[must_use]
    pub fn read_strictly(&self, name: &str) -> (Option<Document>, Vec<String>) {
        let mut report = Report::default();
        let document = self.document(name, &mut report);
        for file in report
            .sources
            .iter()
            .filter_map(|name| self.files.get(&uri::of_file(name)))
        {
            let twice = |path| {
                in_file(
                    &file.name,
                    &format!("`{path}` occurs twice; remove one of them"),
                )
            };
            report.errors.extend(file.repeated.iter().map(twice));
        }
        report.errors.append(&mut report.mistakes);
        (document, Vec::from_iter(report.errors))
    }

    pub(super) fn insert(&mut self, name: &str, text: Result<&str, &String>, is_outside: bool) {
        let contents = text.map_err(String::clone).and_then(|text| {
            json::parse(text).map_err(|why| {
                if why.starts_with(json::MERGE_CONFLICT) || why.starts_with(json::TOO_LARGE) {
                    why
                } else if why.starts_with("nested") {
                    format!("{why}; move inner schemas to `$defs`")
                } else {
                    format!("not valid JSON: {why}; use straight double quotes, and no comments or trailing commas")
                }
            })
        });
        let address = uri::of_file(name);
        if let Ok(contents) = &contents {
            for id in Index::new(Node::root(name, contents)).addresses.into_keys() {
                self.ids.entry(id).or_default().insert(address.clone());
            }
        }
        let repeated = text
            .ok()
            .filter(|_| contents.is_ok())
            .map(json::repeated)
            .unwrap_or_default();
        self.files.insert(
            address,
            File {
                name: name.to_owned(),
                contents,
                repeated,
                is_outside,
            },
        );
    }

    /// Finds the one file that declares an id, or else the file at a path.
    pub(super) fn find(&self, id: &str, path: &str) -> Result<(&str, &Value), String> {
        let mut owners = self
            .ids
            .get(id)
            .into_iter()
            .flatten()
            .map(|address| &self.files[address]);
        let file = match (owners.next(), owners.next(), self.files.get(path)) {
            (Some(file), None, _) | (_, _, Some(file)) => file,
            (Some(one), Some(other), None) => {
                return Err(format!(
                    "is the id of both {} and {}; change one of the ids",
                    one.name, other.name
                ));
            }
            (None, _, None) => {
                return Err(
                    "is not defined in the given files and folders, and nothing is downloaded; \
                            correct it, or add the file with this path or `$id`"
                        .to_owned(),
                );
            }
        };
        match &file.contents {
            _ if file.is_outside => {
                Err("is a link that leaves the given folders; copy the file into them".to_owned())
            }
            Ok(contents) => Ok((&file.name, contents)),
            Err(why) => Err(format!("can't be read: {}", in_file(&file.name, why))),
        }
    }

    fn document(&self, name: &str, report: &mut Report) -> Option<Document> {
        let mut fail = |why: &str| report.errors.insert(in_file(name, why));
        let Some(File { name, contents, .. }) = self.files.get(&uri::of_file(name)) else {
            fail("the file is not among the given files");
            return None;
        };
        let contents = contents.as_ref().map_err(|why| fail(why)).ok()?;
        let raw = Schema::try_from(contents.clone()).unwrap_or_else(|why| {
            fail(&excerpt(&why));
            Schema::new("", 0, contents.clone(), contents.clone())
        });
        let writes = rewrite(self, name, &raw.writes, report)?;
        let reads = if raw.reads == raw.writes {
            writes.clone()
        } else {
            rewrite(self, name, &raw.reads, report)?
        };
        let Schema { writes, reads, .. } = Schema::new(&raw.topic, raw.version, writes, reads);
        Some(Document {
            schema: Schema {
                writes,
                reads,
                ..raw
            },
            sources: report.sources.iter().cloned().collect(),
            ignored: std::mem::take(&mut report.ignored),
        })
    }
}

fn in_file(name: &str, what: &str) -> String {
    let colon = if name.is_empty() { "" } else { ": " };
    format!("{name}{colon}{what}")
}
