//! A message that is delivered twice is booked once.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use aws_sdk_sqs::types::MessageAttributeValue;
use outbox_tests::{
    eventually,
    process::{Process, aws, free_port},
    wait::LONG,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_duplicate_message_is_booked_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("books.db").display().to_string();
    let port = free_port();
    let _server = aws(port);
    let endpoint = format!("http://127.0.0.1:{port}");
    let sqs = settlements::sqs(&endpoint);
    let make = || async { sqs.create_queue().queue_name("ledger").send().await.is_ok() };
    eventually(LONG, make, |made| *made).await;
    let queue = format!("{endpoint}/000000000000/ledger");
    for id in ["one", "one", "two"] {
        let id = MessageAttributeValue::builder()
            .data_type("String")
            .string_value(id);
        let sent = sqs
            .send_message()
            .queue_url(&queue)
            .message_body(r#"{"account":42,"cents":1250}"#)
            .message_attributes("id", id.build().expect("an attribute"));
        sent.send().await.expect("sends");
    }
    let mut bookkeeper = Command::new(env!("CARGO_BIN_EXE_bookkeeper"))
        .args([&file, &endpoint, &queue])
        .stdout(Stdio::piped())
        .spawn()
        .expect("the example");
    let output = bookkeeper.stdout.take().expect("its output");
    let _bookkeeper = Process::from(bookkeeper);
    let read = tokio::task::spawn_blocking(move || {
        let lines = BufReader::new(output).lines().take(4);
        lines.collect::<Result<Vec<_>, _>>().expect("four lines")
    });
    let mut lines = read.await.expect("ends");
    lines.sort();
    let booked = "booked 1250 for account 42";
    assert_eq!(lines, ["already booked", booked, booked, "ready"]);
}
