//! Loads schema files from folders. The caller passes the function that decodes a file's text.

use std::{
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use super::{Document, Files};

const LARGEST_MIB: u64 = 16;

type Decode = fn(Vec<u8>) -> io::Result<String>;

/// Reads a message's file. The other JSON files in `folder` are loaded only if the file is not complete without them.
pub fn load(file: &Path, folder: &Path, decode: Decode) -> Result<Document, String> {
    let mut files = Files::default();
    let name = file.to_string_lossy();
    files.load(file, &Vec::from_iter(file.canonicalize()), decode);
    files.read(&name).or_else(|_| {
        let allowed = Vec::from_iter(folder.canonicalize());
        let mut folders = vec![folder.to_owned()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
                let path = entry.path();
                if path == file || entry.file_name().as_encoded_bytes().starts_with(b".") {
                    continue;
                }
                // A link to a folder is not followed.
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    folders.push(path);
                } else if path
                    .extension()
                    .is_some_and(|end| end.eq_ignore_ascii_case("json"))
                {
                    files.load(&path, &allowed, decode);
                }
            }
        }
        files.read(&name)
    })
}

impl Files {
    /// Adds a file from the disk. References can reach it only if it is really within one of the canonical paths in `allowed`.
    pub fn load(&mut self, path: &Path, allowed: &[PathBuf], decode: Decode) {
        let text = fs::File::open(path).and_then(|file| {
            let mut bytes = Vec::new();
            let limit = LARGEST_MIB << 20;
            if file.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
                Err(io::Error::other(format!(
                    "the file is larger than {LARGEST_MIB} MiB; split it"
                )))
            } else {
                decode(bytes)
            }
        });
        let is_outside = path
            .canonicalize()
            .is_ok_and(|real| !allowed.iter().any(|place| real.starts_with(place)));
        let text = text.map_err(|error| error.to_string());
        self.insert(&path.to_string_lossy(), text.as_deref(), is_outside);
    }
}
