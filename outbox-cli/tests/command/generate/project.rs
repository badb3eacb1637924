//! A temporary Node or Python project with a generated file.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use outbox_tests::Db;
use serde_json::Value;
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

use crate::{Ran, bare, program, run_with};

/// The job `released` names the folder of a release, whose generator, schemas and programs then replace the current ones.
fn release() -> Option<PathBuf> {
    env::var_os("OUTBOX_TEST_GENERATOR").map(PathBuf::from)
}

pub(super) fn repository() -> PathBuf {
    release().unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
}

pub(super) fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(repository().join(&path))
        .unwrap_or_else(|error| panic!("{}: {error}", path.as_ref().display()))
}

pub(super) const TOPICS: [&str; 9] = [
    "class",
    "corpus.numbers",
    "corpus.shapes",
    "corpus.texts",
    "ledger.changed",
    "ledger.posted",
    "mail.bounced",
    "mail.queued",
    "mail.tracked",
];

pub(super) fn schema_of(topic: &str) -> String {
    match topic {
        "class" => read("tests/languages/awkward.json"),
        _ => read(format!("tests/schemas/schemas/{topic}/v1.json")),
    }
}

/// The drivers, compilers and linters that `scripts/fetch languages` has installed.
fn packages() -> PathBuf {
    env::var_os("OUTBOX_TEST_LANGUAGES")
        .expect("OUTBOX_TEST_LANGUAGES is not set; run the tests with scripts/test")
        .into()
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Language {
    TypeScript,
    Python,
}

pub(super) const LANGUAGES: [Language; 2] = [Language::TypeScript, Language::Python];

impl Language {
    pub(super) fn pick<T>(self, typescript: T, python: T) -> T {
        match self {
            Self::TypeScript => typescript,
            Self::Python => python,
        }
    }
}

pub(super) struct Project {
    language: Language,
    folder: TempDir,
    /// The folder of the packages that the programs import.
    libraries: PathBuf,
}

impl Project {
    /// A project with the test programs, and without schemas.
    pub(super) fn new(language: Language) -> Self {
        let programs = language.pick("tests/languages/node", "tests/languages/python");
        Self::of(language, programs, packages())
    }

    /// A project with the programs that use ORMs and models.
    pub(super) fn with_frameworks(language: Language) -> Self {
        let libraries = env::var_os("OUTBOX_TEST_FRAMEWORKS")
            .expect("`scripts/test --full frameworks` fetches the packages");
        Self::of(language, "tests/frameworks", libraries.into())
    }

    fn of(language: Language, programs: &str, libraries: PathBuf) -> Self {
        let project = Self {
            language,
            folder: TempDir::new().expect("a folder"),
            libraries,
        };
        project.copy(programs, "");
        if let Language::TypeScript = language {
            std::os::unix::fs::symlink(
                project.libraries.join("node_modules"),
                project.path("node_modules"),
            )
            .expect("a link");
        }
        project
    }

    /// A project with the code for all test messages.
    pub(super) async fn generated(language: Language, options: &[&str]) -> Self {
        let project = Self::new(language);
        for topic in TOPICS {
            project.write(&format!("schemas/{topic}/v1.json"), schema_of(topic));
        }
        project.generate(options).await.ok();
        project
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a parent"))
            .and_then(|()| fs::write(path, contents))
            .expect("writes");
    }

    /// Copies the files of one of the repository's folders.
    pub(super) fn copy(&self, folder: &str, prefix: &str) {
        for entry in fs::read_dir(repository().join(folder))
            .expect("a folder")
            .flatten()
            .filter(|entry| entry.path().is_file())
        {
            self.write(
                &format!("{prefix}{}", entry.file_name().display()),
                read(entry.path()),
            );
        }
    }

    /// Writes the files that a page of the manual shows. A file's block follows a sentence that ends with its name.
    pub(super) fn save_files_of(&self, page: &str) {
        for [text, block] in Vec::from_iter(page.split("```")).as_chunks().0 {
            if let Some((_, name)) = text
                .strip_suffix("`:\n\n")
                .and_then(|text| text.rsplit_once(" as `"))
            {
                self.write(name, block.split_once('\n').expect("a block").1);
            }
        }
    }

    /// Runs the command in the project's folder.
    pub(super) async fn outbox(&self, line: &str) -> Ran {
        let args = Vec::from_iter(line.split(' '));
        let mut command = bare(&args);
        command.current_dir(&self.folder);
        run_with(command, &args, "").await
    }

    pub(super) async fn generate(&self, options: &[&str]) -> Ran {
        let [language, out] = self
            .language
            .pick(["typescript", "outbox.ts"], ["python", "outbox.py"]);
        let args = [&["generate", language, "schemas", "--out", out], options].concat();
        let mut command = match release() {
            Some(folder) => program(folder.join("outbox"), &args),
            None => bare(&args),
        };
        command.current_dir(&self.folder);
        run_with(command, &args, "").await
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let program = words.next().expect("a program");
        let mut installed = ["node_modules/.bin", "python/bin"]
            .into_iter()
            .map(|folder| packages().join(folder).join(program));
        let mut command = Command::new(
            installed
                .find(|path| path.exists())
                .unwrap_or_else(|| program.into()),
        );
        let python = [self.libraries.join("python"), packages().join("python")];
        command
            .args(words)
            .current_dir(&self.folder)
            .env("PYTHONPATH", env::join_paths(python).expect("paths"))
            .kill_on_drop(true);
        command
    }

    /// Runs a compiler or a linter, which must succeed.
    pub(super) async fn tool(&self, line: &str) {
        succeeds(self.command(line)).await;
    }

    /// The command that runs one of the project's programs.
    pub(super) async fn program(&self, name: &str, db: Option<&Db>) -> Command {
        if let Language::TypeScript = self.language {
            self.tool(&format!("esbuild {name}.ts --bundle --packages=external --platform=node --format=esm --outdir=built")).await;
        }
        let line = self.language.pick(
            format!("node built/{name}.js"),
            format!("python3 -u -W error:::outbox {name}.py"),
        );
        let mut command = self.command(&line);
        command.env("DATABASE_URL", db.map(Db::pool_url).unwrap_or_default());
        command
    }

    pub(super) async fn service(self, db: Option<&Db>) -> Service {
        let mut command = self.program("service", db).await;
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the service starts");
        Service {
            answers: BufReader::new(process.stdout.take().expect("a pipe")).lines(),
            process,
            _project: self,
        }
    }
}

pub(super) async fn succeeds(mut command: Command) {
    let output = command.output().await.expect("the program starts");
    let shown = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{:?}:\n{}",
        command.as_std(),
        String::from_utf8_lossy(&shown)
    );
}

/// A running `service.ts` or `service.py`.
pub(super) struct Service {
    process: Child,
    answers: Lines<BufReader<ChildStdout>>,
    _project: Project,
}

impl Service {
    /// Returns the payload as the service writes it, or the reason why it is invalid.
    pub(super) async fn ask(&mut self, request: &Value) -> Result<String, String> {
        // Newer versions of Node also end a line at these separators.
        let line = format!("{request}\n")
            .replace('\u{2028}', "\\u2028")
            .replace('\u{2029}', "\\u2029");
        self.process
            .stdin
            .as_mut()
            .expect("a pipe")
            .write_all(line.as_bytes())
            .await
            .expect("the service runs");
        let answer = self.answers.next_line().await.expect("a line");
        serde_json::from_str(&answer.unwrap_or_else(|| panic!("the service crashed on {request}")))
            .expect("an answer")
    }
}
