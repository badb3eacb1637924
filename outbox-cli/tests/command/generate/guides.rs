//! Follows the manual's two guides, with the files that they show.

use std::process::Stdio;

use outbox_tests::{
    Db, eventually, on_every_database,
    process::free_port,
    wait::{LONG, within},
};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::project::{LANGUAGES, Project, read, succeeds};
use crate::{command, outbox, relay::Running};

on_every_database! {
    // The guides use Postgres without a pooler.
    direct: [the_guides_deliver_a_message_to_a_webhook],
}

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

async fn the_guides_deliver_a_message_to_a_webhook(db: Db) {
    outbox(&db, &["migrate", "--inbox"]).await.ok();
    for language in LANGUAGES {
        let (project, port) = (Project::new(language), free_port());
        let guide = read(format!(
            "outbox/docs/languages/{}.md",
            language.pick("typescript", "python")
        ))
        .replace("8080", &port.to_string());
        project.save_files_of(&guide);
        project.generate(&[]).await.ok();
        succeeds(project.program("publish", Some(&db)).await).await;

        let mut webhook = project.program("webhook", Some(&db)).await;
        let mut webhook = webhook
            .env("WEBHOOK_SECRET", SECRET)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the webhook starts");
        eventually(
            LONG,
            || tokio::net::TcpStream::connect(("127.0.0.1", port)),
            Result::is_ok,
        )
        .await
        .expect("it listens");
        // The test adds a setting to the same table.
        let file = read(project.path("outbox.toml")).replace("[relay]\n", "");
        let relay = Running::with(&file, |args| {
            let mut command = command(&db, args);
            command
                .env("WEBHOOK_SECRET", SECRET)
                .env("SERVICE_NAME", "shop-webhooks")
                .arg("--schemas")
                .arg(project.path("schemas"));
            command
        });
        let mut lines = BufReader::new(webhook.stdout.take().expect("a pipe")).lines();
        assert_eq!(
            within(LONG, lines.next_line())
                .await
                .expect("a line")
                .as_deref(),
            Some("order 42 for ada@example.com")
        );
        // The row stays for the period of its dedup key.
        eventually(LONG, || db.count("state = 'delivered'"), |rows| *rows == 1).await;
        assert_eq!(db.execute("DELETE FROM outbox").await, 1);

        // The payload would pass as version 1, but `order` may now mean something else.
        let payload = r#"{"order": 7, "email": "ada@example.com"}"#;
        db.execute(&format!(
            "INSERT INTO outbox (topic, version, payload) VALUES ('orders.placed', 2, '{payload}')"
        ))
        .await;
        eventually(LONG, || db.count("state <> 'dead'"), |rows| *rows == 0).await;
        assert_eq!(db.count("state = 'dead' AND attempts = 1").await, 1);
        assert_eq!(db.execute("DELETE FROM outbox").await, 1);
        assert_eq!(db.execute("DELETE FROM outbox_inbox").await, 1);
        relay.stop().await;
    }
}
