//! A payment commits, and the process dies before it sends the message. After a restart, the message reaches the SNS topic.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, Command, Stdio},
};

use outbox_tests::{
    eventually,
    process::{Process, aws, free_port},
    wait::LONG,
};

/// Starts the example, and waits until it is ready.
fn start(arguments: [&str; 3]) -> (Child, impl Iterator<Item = String>) {
    let mut process = Command::new(env!("CARGO_BIN_EXE_settlements"))
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the example");
    let lines = BufReader::new(process.stdout.take().expect("its output")).lines();
    let mut lines = lines.map(|line| line.expect("a line"));
    assert_eq!(lines.next().as_deref(), Some("ready"));
    (process, lines)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_committed_payment_is_sent_after_a_crash() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("settlements.db").display().to_string();
    let port = free_port();
    let server = aws(port);
    let endpoint = format!("http://127.0.0.1:{port}");
    let (topics, queues) = (settlements::sns(&endpoint), settlements::sqs(&endpoint));
    eventually(
        LONG,
        || async {
            queues
                .create_queue()
                .queue_name("ledger")
                .send()
                .await
                .is_ok()
        },
        |made| *made,
    )
    .await;
    let made = topics.create_topic().name("payments").send().await;
    let topic = made.expect("makes the topic").topic_arn.expect("an ARN");
    let subscribed = topics
        .subscribe()
        .topic_arn(&topic)
        .protocol("sqs")
        .endpoint("arn:aws:sqs:eu-central-1:000000000000:ledger")
        .attributes("RawMessageDelivery", "true");
    subscribed.send().await.expect("subscribes");

    let (mut first, mut lines) = start([&file, &endpoint, &topic]);
    server.freeze();
    let input = first.stdin.as_mut().expect("its input");
    writeln!(input, "42 1250").expect("it reads");
    let settled = lines.next().expect("it settles the payment");
    let id = settled
        .rsplit(' ')
        .next()
        .expect("the message's id")
        .to_owned();
    first.kill().expect("it runs");
    first.wait().expect("it ends");
    server.thaw();

    // The next process reclaims the message once the killed one's lease expires. Expire the lease instead of waiting for it.
    let options = sqlx::sqlite::SqliteConnectOptions::new().filename(&file);
    let pool = sqlx::SqlitePool::connect_with(options)
        .await
        .expect("opens");
    let expired = sqlx::query("UPDATE outbox SET leased_until = 0 WHERE state = 'processing'");
    expired.execute(&pool).await.expect("changes the row");

    let (second, _lines) = start([&file, &endpoint, &topic]);
    let _second = Process::from(second);
    let received = async || {
        let queue = format!("{endpoint}/000000000000/ledger");
        let request = queues
            .receive_message()
            .queue_url(queue)
            .visibility_timeout(600);
        let request = request
            .max_number_of_messages(10)
            .message_attribute_names("All");
        request
            .send()
            .await
            .expect("receives")
            .messages
            .unwrap_or_default()
    };
    let arrived = eventually(LONG, &received, |messages| !messages.is_empty());
    let mut arrived = arrived.await;
    arrived.extend(received().await);
    let attributes = arrived
        .iter()
        .filter_map(|message| message.message_attributes());
    let ids: Vec<_> = attributes
        .map(|attributes| attributes["id"].string_value())
        .collect();
    assert!(ids.iter().all(|found| *found == Some(&*id)), "{ids:?}");
    assert_eq!(arrived[0].body(), Some(r#"{"account":42,"cents":1250}"#));
}
