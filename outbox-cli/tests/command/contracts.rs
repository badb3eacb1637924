//! `outbox check` and `outbox catalogue`. The package `outbox-verdict-tests` tests the verdicts on files from real types.

use std::fs;

use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::TASKS,
    relay,
    wait::{LONG, secs},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{Ran, assert_shown, bare, command, run_with, settled, waiting};

on_every_database![a_live_check_includes_running_relays_and_stored_versions];

fn schema(version: u32, fields: &[&str]) -> Value {
    let properties = Value::from_iter(
        fields
            .iter()
            .map(|name| (*name, json!({ "type": "string" }))),
    );
    json!({ "x-outbox-topic": "lab.task", "x-outbox-version": version, "type": "object", "properties": properties })
}

fn orders(fields: &[&str]) -> String {
    format!(
        "{:#}",
        json!({ "x-outbox-service": 1, "name": "orders", "publishes": [schema(1, fields)], "reads": [] })
    )
}

fn reader(name: &str, version: u32) -> String {
    let reader = json!({ "topic": "lab.task", "handlers": [{ "name": "confirm" }], "versions": [schema(version, &["note"])] });
    format!(
        "{:#}",
        json!({ "x-outbox-service": 1, "name": name, "publishes": [], "reads": [reader] })
    )
}

/// A folder with two new builds of `orders`, and the deployed builds of `orders` and `mailer`.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        let folder = Self(TempDir::new().expect("a folder"));
        fs::create_dir(folder.0.path().join("deployed")).expect("a folder");
        folder.write("added.json", orders(&["note", "coupon"]));
        folder.write("removed.json", orders(&["coupon"]));
        folder.write("deployed/orders.json", orders(&["note"]));
        folder.write("deployed/mailer.json", reader("mailer", 1));
        folder
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.0.path().join(name), contents).expect("a file");
    }

    async fn run(&self, db: Option<&Db>, line: &str) -> Ran {
        let args = Vec::from_iter(line.split(' '));
        let mut command = db.map_or_else(|| bare(&args), |db| command(db, &args));
        command.current_dir(&self.0);
        run_with(command, &args, "").await
    }

    /// Commits the lines that a check prints for its findings.
    async fn allow(&self, db: Option<&Db>, line: &str) {
        let shown = self.run(db, line).await.shown();
        let printed = shown
            .lines()
            .filter_map(|line| line.split_once("commit this line in ")?.1.split_once(": "));
        let (files, ids): (Vec<_>, Vec<_>) = printed.unzip();
        self.write(files[0], ids.join(" checked by hand\n"));
    }
}

#[tokio::test]
async fn each_verdict_of_a_check_has_its_own_exit_code() {
    let (folder, mut shown) = (Folder::new(), String::new());
    folder.write("schema.json", schema(1, &[]).to_string());
    folder.write("escapes.json", reader("a\u{1b}[2J\nb", 1));
    for line in [
        "check added.json --against deployed",
        "check removed.json --against deployed",
        "check removed.json --against deployed --json",
        "check removed.json --against deployed/orders.json escapes.json",
        "check added.json --against deployed elsewhere/*.json --expect mailer,billing",
        "check deployed/orders.json --against deployed",
        "check added.json --against deployed schema.json",
    ] {
        shown += &folder.run(None, line).await.shown();
    }
    let line = "check removed.json --against deployed";
    folder.allow(None, line).await;
    shown += &folder.run(None, line).await.shown();
    assert_shown("check", shown);
}

#[tokio::test]
async fn a_topic_of_the_package_that_the_service_file_omits_is_not_safe() {
    let (folder, line) = (Folder::new(), "check added.json --against deployed");
    folder.write("Cargo.toml", "");
    for topic in ["lab.task", "lab.refunded"] {
        fs::create_dir_all(folder.0.path().join("schemas").join(topic)).expect("a folder");
        folder.write(&format!("schemas/{topic}/v1.json"), "{}");
    }
    let shown = folder.run(None, line).await.shown();
    assert!(
        shown.contains("UNKNOWN  lab.refunded") && !shown.contains("schemas/lab.task"),
        "{shown}"
    );
    let mut file: Value = serde_json::from_str(&orders(&["note"])).expect("JSON");
    file["routing"] = json!({ "unrelated": ["lab.refunded"] });
    folder.write("added.json", file.to_string());
    folder.run(None, line).await.ok();
}

#[tokio::test]
async fn service_files_as_windows_saves_them_give_the_same_verdict() {
    let (folder, line) = (Folder::new(), "check removed.json --against deployed");
    let clean = folder.run(None, line).await.shown();
    let marked = |text: String| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    folder.write("removed.json", marked(orders(&["coupon"])));
    folder.write(
        "deployed/mailer.json",
        Vec::from_iter(
            marked(reader("mailer", 1))
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        ),
    );
    assert_eq!(folder.run(None, line).await.shown(), clean);
}

#[tokio::test]
async fn a_catalogue_is_written_only_if_all_service_files_are_valid() {
    let folder = Folder::new();
    folder.write("cut.json", "{");
    let ran = folder
        .run(None, "catalogue deployed cut.json --out site")
        .await;
    assert!(
        ran.fails(2).contains("cut.json: not valid JSON"),
        "{}",
        ran.shown()
    );
    assert!(!folder.0.path().join("site").exists());
    folder.run(None, "catalogue deployed --out site").await.ok();
    for name in ["site/index.html", "site/asyncapi.json"] {
        assert!(
            fs::read_to_string(folder.0.path().join(name))
                .expect(name)
                .contains("mailer")
        );
    }
}

async fn a_live_check_includes_running_relays_and_stored_versions(db: Db) {
    let folder = Folder::new();
    let check = async |line: &str, code: i32, text: &str| {
        let ran = folder.run(Some(&db), line).await;
        assert!(
            ran.code == code && ran.out.contains(text) && !ran.out.contains("secret"),
            "{}",
            ran.shown()
        );
    };
    let relay =
        relay!(db, TASKS, Recorder::succeeding(); service_file(reader("mailer", 1))).spawn();
    eventually(
        LONG,
        || db.scalar("SELECT count(service_file) FROM outbox_relays"),
        |files| *files == 1,
    )
    .await;
    let added = "check added.json --against deployed/orders.json --live";
    check(added, 0, "safe to deploy").await;
    check(
        "check removed.json --against deployed/orders.json --live",
        4,
        "mailer reads it",
    )
    .await;

    folder.write("mailer.json", reader("mailer", 2));
    let dropped = "check mailer.json --live";
    folder.allow(Some(&db), dropped).await;
    check(dropped, 0, "safe to deploy").await;
    let dead = settled(&db, "dead", "lab.task", "a", "failed").await;
    waiting(&db, "lab.task", &db.ahead(secs(3600))).await;
    check(dropped, 4, "2 messages are stored").await;
    check(dropped, 4, &dead.to_string()).await;

    let other = relay!(db, TASKS, Recorder::succeeding()).spawn();
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM outbox_relays"),
        |relays| *relays == 2,
    )
    .await;
    check(added, 5, "has registered no service file").await;
    for relay in [relay, other] {
        relay.shutdown().await.expect("stops");
    }
}
