//! The commands that the output suggests work when they are pasted into a shell.

use std::path::Path;

use outbox::{HandlerError, Outbox, Router};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{OrderedTask, TASKS, Task},
    relay,
};

use crate::{Ran, command, outbox, program, run_with};

on_every_database! {
    unpooled: [
        hints_work_with_another_table_and_any_key,
        the_table_can_come_from_the_environment,
        hints_stay_with_the_database_that_was_named,
        a_forgotten_table_is_named_and_a_second_outbox_is_reported,
        copies_without_a_reader_come_with_the_command_that_ends_them,
        hints_for_a_copy_end_the_right_pause_and_spare_other_copies,
        a_subscriber_does_not_lose_its_own_pause_unnoticed,
        an_unnamed_handler_has_one_name_and_one_row,
    ],
    sqlite: [usual_guesses_lead_to_the_right_command],
}

#[outbox::handler]
async fn refuse_in_order(_: OrderedTask) -> Result<(), HandlerError> {
    Err(HandlerError::dead_letter("refused"))
}

#[outbox::handler]
async fn refuse(_: Task) -> Result<(), HandlerError> {
    Err(HandlerError::dead_letter("refused"))
}

#[outbox::handler(subscriber = "crm")]
async fn crm(_: Task) {}

static ORDERED: Router<Recorder> = outbox::router![refuse_in_order];
static WITH_CRM: Router<Recorder> = outbox::router![refuse, crm];
static ONLY_CRM: Router<Recorder> = outbox::router![crm];

/// The suggested command in this output that contains this word, from `outbox` to a backtick or the end of its line.
#[track_caller]
fn hint(ran: &Ran, word: &str) -> String {
    let commands = ran.out.lines().chain(ran.err.lines()).filter_map(|line| {
        let start = [": outbox ", "  outbox ", "`outbox ", "run outbox "]
            .iter()
            .find_map(|start| Some(line.rfind(start)? + start.len() - 7))?;
        let command = &line[start..];
        Some(if line[..start].ends_with('`') {
            command.split('`').next()?
        } else {
            command
        })
    });
    let found = commands.into_iter().find(|command| command.contains(word));
    found
        .unwrap_or_else(|| panic!("no `{word}`: {}", ran.shown()))
        .to_owned()
}

async fn paste(db: &Db, line: &str) -> Ran {
    let folder = Path::new(env!("CARGO_BIN_EXE_outbox"))
        .parent()
        .expect("a folder");
    let mut shell = program("bash", &["-c", line]);
    shell.env("OUTBOX_DATABASE_URL", db.pool_url());
    shell.env(
        "PATH",
        format!(
            "{}:{}",
            folder.display(),
            std::env::var("PATH").expect("a path")
        ),
    );
    let ran = run_with(shell, &[line], "").await;
    ran.ok();
    ran
}

async fn without_tables(db: &Db) -> Db {
    let db = db.empty().await;
    // On SQLite, this query creates the file.
    db.scalar("SELECT count(*) FROM (SELECT 1) AS one").await;
    db
}

async fn hints_work_with_another_table_and_any_key(db: Db) {
    let (db, mut table) = (without_tables(&db).await, "messages");
    if matches!(db, Db::Postgres(_)) {
        db.execute("CREATE SCHEMA shop").await;
        table = "shop.messages";
    }
    let stats = async || outbox(&db, &["--table", table, "stats"]).await;
    paste(&db, &hint(&stats().await, "migrate"))
        .await
        .has(&format!("created the tables of the outbox `{table}`"));
    let messages = Outbox::builder().table(table).build().expect("an outbox");
    for key in [
        "-1001234",
        "--help",
        "two words",
        "it's \"$HOME\" `id`",
        "line\nbreak\u{1b}'",
    ] {
        db.publish_to(
            &messages,
            &OrderedTask {
                name: key.to_owned(),
                number: 1,
            },
        )
        .await;
        relay!(db, ORDERED, Recorder::succeeding(); outbox(&messages))
            .drain()
            .await
            .expect("drains");
        let stats = stats().await;
        paste(&db, &hint(&stats, "reasons")).await.has("refused");
        let keys = paste(&db, &hint(&stats, "keys")).await;
        paste(&db, &hint(&keys, "pass-over"))
            .await
            .has("is unblocked");
        paste(&db, &hint(&stats, "keys")).await.has("no key");
        let listed = outbox(
            &db,
            &["--table", table, "dead", "list", "--key", key, "--json"],
        )
        .await
        .json();
        let listed = listed.get("letters").unwrap_or(&listed);
        let story = outbox(
            &db,
            &[
                "--table",
                table,
                "show",
                listed[0]["id"].as_str().expect("an id"),
            ],
        )
        .await;
        paste(&db, &hint(&story, "discard")).await;
    }
    let paused = outbox(&db, &["--table", table, "pause", "lab.ordered-task"]).await;
    paste(&db, &hint(&paused, "resume")).await.has("is resumed");
}

async fn hints_stay_with_the_database_that_was_named(db: Db) {
    let other = without_tables(&db).await;
    let on_other = async |args: &[&str]| {
        outbox(&db, &[&["--database", &other.pool_url()], args].concat()).await
    };
    paste(&db, &hint(&on_other(&["stats"]).await, "migrate"))
        .await
        .has("created");
    paste(&db, &hint(&on_other(&["pause", "--all"]).await, "resume"))
        .await
        .has("resumed");
}

async fn the_table_can_come_from_the_environment(db: Db) {
    let with_variable = async |args: &[&str]| {
        let mut command = command(&db, args);
        command.env("OUTBOX_TABLE", "messages");
        run_with(command, args, "").await
    };
    with_variable(&["migrate"])
        .await
        .has("created the tables of the outbox `messages`");
    with_variable(&["migrate"])
        .await
        .has("the tables are up to date");
    db.publish(&Task::named("in the default table")).await;
    with_variable(&["stats"]).await.has("the outbox is empty");
    with_variable(&["stats", "--table", "outbox"])
        .await
        .has("lab.task");
}

async fn a_forgotten_table_is_named_and_a_second_outbox_is_reported(db: Db) {
    let db = without_tables(&db).await;
    outbox(&db, &["migrate", "--table", "messages"]).await.ok();
    let stats = outbox(&db, &["stats"]).await;
    let expected = "no outbox named `outbox`, but there is one named `messages`; to use that, pass its name as --table";
    assert!(stats.fails(1).contains(expected), "{}", stats.shown());
    let migrated = outbox(&db, &["migrate"]).await;
    assert!(
        migrated
            .has("created")
            .err
            .contains("a further outbox beside one named `messages`"),
        "{}",
        migrated.shown()
    );
}

async fn copies_without_a_reader_come_with_the_command_that_ends_them(db: Db) {
    drop(relay!(db, TASKS, Recorder::succeeding()));
    let relay = relay!(db, ONLY_CRM, Recorder::succeeding());
    let id = db.publish(&Task::named("copied")).await.id.to_string();
    relay.drain().await.expect("drains");
    let stats = outbox(&db, &["stats"]).await;
    let unsubscribe = hint(stats.has("only stopped").has("deletes"), "unsubscribe");
    assert_eq!(
        hint(&outbox(&db, &["show", &id]).await, "unsubscribe"),
        unsubscribe
    );
    paste(&db, &format!("{unsubscribe} --yes")).await;
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn hints_for_a_copy_end_the_right_pause_and_spare_other_copies(db: Db) {
    drop(relay!(db, TASKS, Recorder::succeeding()));
    let relay = relay!(db, ONLY_CRM, Recorder::succeeding());
    let id = db.publish(&Task::named("copied")).await.id.to_string();
    relay.drain().await.expect("drains");
    for pause in ["--all", "lab.task", "lab.task@"] {
        for command in [&["show", id.as_str()][..], &["stats"]] {
            let paused = outbox(&db, &["pause", pause]).await;
            assert_eq!((paused.code, &*paused.err), (0, ""), "{}", paused.shown());
            paste(&db, &hint(&outbox(&db, command).await, "resume")).await;
        }
    }
    let story = outbox(&db, &["show", &id]).await;
    assert!(!story.ok().contains("cancel"), "{}", story.shown());
    paste(&db, &hint(&story, "dead add")).await;
    assert_eq!(db.count("state = 'dead'").await, 1);
}

async fn a_subscriber_does_not_lose_its_own_pause_unnoticed(db: Db) {
    drop(relay!(db, TASKS, Recorder::succeeding()));
    let relay = relay!(db, ONLY_CRM, Recorder::succeeding());
    // This id stays with the copy of the unnamed handler.
    let id = db.publish(&Task::named("copied")).await.id.to_string();
    relay.drain().await.expect("drains");
    let pauses = async || {
        let stats = each!(db, pool => Outbox::default().stats(pool).await).expect("counts");
        let pauses = stats
            .paused
            .into_iter()
            .map(|pause| (pause.topic, pause.reason));
        pauses.collect::<Vec<_>>()
    };
    let rebuild = ["pause", "lab.task@crm", "--reason", "crm's rebuild"];
    outbox(&db, &rebuild).await.ok();
    let only_crm = pauses().await;

    outbox(&db, &["pause", "lab.task"]).await.ok();
    paste(&db, &hint(&outbox(&db, &["show", &id]).await, "resume")).await;
    assert_eq!(pauses().await, only_crm);

    outbox(&db, &["pause", "lab.task"]).await.ok();
    let stats = outbox(&db, &["stats"]).await;
    stats.has("the separate pause of lab.task@crm");
    let resumed = paste(&db, &hint(&stats, "resume")).await;
    assert_eq!(pauses().await, []);
    paste(&db, &hint(&resumed, "pause")).await;
    assert_eq!(pauses().await, only_crm);
}

async fn an_unnamed_handler_has_one_name_and_one_row(db: Db) {
    let relay = relay!(db, WITH_CRM, Recorder::succeeding());
    db.publish(&Task::named("dies")).await;
    relay.drain().await.expect("drains");
    db.publish(&Task::named("waits")).await;
    let stats = outbox(&db, &["stats"]).await;
    let counts = stats
        .ok()
        .lines()
        .skip_while(|line| !line.contains("VERSION"))
        .skip(1)
        .take_while(|line| !line.is_empty());
    let counts = Vec::from_iter(
        counts.map(|line| Vec::from_iter(line.split_whitespace().take(7)).join(" ")),
    );
    assert_eq!(counts, ["lab.task 1 1 0 0 0 1"]);
    for args in [["dead", "list"], ["dead", "reasons"]] {
        assert!(!outbox(&db, &args).await.has("lab.task").out.contains('@'));
    }
    outbox(&db, &["stats", "--json"]).await.has("\"lab.task@\"");
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    let [handler] = &stats.handlers()[..] else {
        panic!("{stats:?}")
    };
    assert_eq!(
        (handler.name, handler.due, handler.dead),
        ("lab.task", 1, 1)
    );
}

async fn usual_guesses_lead_to_the_right_command(db: Db) {
    for guess in ["redrive", "retry"] {
        let ran = outbox(&db, &[guess]).await;
        assert!(ran.fails(2).contains("'dead redrive'"), "{}", ran.shown());
    }
}
