//! Debezium reads an outbox on Postgres with the manual's settings, and the source receives its records from Apache Kafka. Run the test
//! with `scripts/test --full debezium`.

use std::{fs, path::Path, process::Command};

use outbox::{Delivery, Message as _, State};
use outbox_kafka::KafkaSource;
use outbox_tests::{
    Db, Server,
    accounts::{ACCOUNTS_10, AccountChanged, Judge, change, follow},
    eventually,
    forwarding::{ends, forwarded},
    process::{Process, free_port},
    readers::{ALL, Readers},
    relay,
    wait::{LONG, within},
};
use rdkafka::producer::Producer as _;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::{
    apache::{SCRIPT, servers},
    topic::Topic,
};

/// The first code block in this language on the manual's page.
fn documented(language: &str) -> String {
    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../outbox/docs/brokers/change-data-capture.md"
    );
    let page = fs::read_to_string(page).expect("the page");
    let (_, rest) = page
        .split_once(&format!("```{language}\n"))
        .expect("a block");
    rest.split_once("```").expect("its end").0.to_owned()
}

/// Starts Kafka Connect. The connector has the manual's settings, and otherwise only its name and its connection.
fn start_debezium(folder: &Path, db: &Db) -> Process {
    // The offsets are never flushed, so a restarted connector has only its replication slot to continue from.
    let worker = format!(
        "bootstrap.servers={}
         listeners=http://127.0.0.1:{}
         plugin.discovery=service_load
         offset.storage.file.filename={}/offsets
         offset.flush.interval.ms=3600000
         key.converter=org.apache.kafka.connect.json.JsonConverter
         value.converter=org.apache.kafka.connect.json.JsonConverter",
        servers("PLAINTEXT"),
        free_port(),
        folder.display()
    );
    let connector = format!(
        "name=outbox
         connector.class=io.debezium.connector.postgresql.PostgresConnector
         topic.prefix=shop
         database.hostname=127.0.0.1
         database.port={}
         database.user=debezium
         database.dbname={}
         {}",
        db.server().1,
        db.url().rsplit('/').next().expect("a name"),
        documented("properties")
    );
    let mut command = Command::new(SCRIPT);
    command.arg("connect");
    for (name, text) in [
        ("worker.properties", worker),
        ("connector.properties", connector),
    ] {
        fs::write(folder.join(name), text).expect("a file");
        command.arg(folder.join(name));
    }
    command.spawn().expect("starts").into()
}

/// Has no key, and the kinds of value that a converter could change.
#[outbox::message(topic = "lab.invoice", version = 2, from = none)]
#[derive(Debug, PartialEq)]
struct Invoice {
    cents: u64,
    text: String,
    discount: Option<u8>,
    lines: Vec<u8>,
}

type Invoices = UnboundedSender<(Invoice, Delivery)>;

#[outbox::handler]
async fn file_invoice(invoice: Invoice, State(invoices): State<Invoices>, delivery: Delivery) {
    invoices.send((invoice, delivery)).expect("the test runs");
}

#[derive(Clone, outbox::FromRef)]
struct App {
    source: KafkaSource,
    judge: Judge,
    invoices: Invoices,
}

static RECEIVES: outbox::Router<App> = outbox::router![
    follow, file_invoice; receives AccountChanged from KafkaSource, Invoice from KafkaSource
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "belongs to a job; run scripts/test --full debezium"]
async fn each_committed_message_arrives_once_with_the_documented_settings() {
    let server = Server::started_with(&["wal_level=logical"]);
    let (from, to) = (Db::on(&server).await, Db::on(&server).await);
    from.execute(&documented("sql")).await;
    from.execute("CREATE ROLE debezium LOGIN REPLICATION; GRANT SELECT ON outbox TO debezium")
        .await;
    let [accounts, invoice_topic] =
        [AccountChanged::TOPIC, Invoice::TOPIC].map(|name| Topic::at(&servers("PLAINTEXT"), name));
    accounts.create(3, &[]).await;
    invoice_topic.create(1, &[]).await;

    let (invoices, mut filed) = unbounded_channel();
    let source = KafkaSource::new("shop", accounts.config.clone()).expect("a source");
    let app = App {
        source,
        judge: Judge::content(),
        invoices,
    };
    let receiver = relay!(to, RECEIVES, app).spawn();
    let handled = |count| {
        eventually(
            LONG * 4,
            async || (app.judge.count(), receiver.sources()),
            move |now| now.0 >= count,
        )
    };

    let folder = tempfile::tempdir().expect("a folder");
    let mut debezium = start_debezium(folder.path(), &from);
    let streams = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'";
    eventually(LONG * 4, || from.scalar(streams), |count| *count == 1).await;

    // This relay inserts copies for its subscribers, and updates and deletes rows. None of that may arrive.
    let local = relay!(from, ALL, Readers::content()).spawn();
    let mut tx = from.begin().await;
    let rolled_back = AccountChanged {
        account: "a".to_owned(),
        number: 99,
    };
    from.outbox()
        .publish(&rolled_back, &mut tx)
        .await
        .expect("publishes");
    tx.rollback().await;
    change(&from, &ACCOUNTS_10, 1..=10).await;
    handled(100).await;
    forwarded(&from).await;

    // The relay deletes these rows while Debezium is down, so they exist only in the stream.
    debezium.kill();
    change(&from, &ACCOUNTS_10, 11..=20).await;
    forwarded(&from).await;
    let _restarted = start_debezium(folder.path(), &from);
    handled(200).await;

    let invoice = Invoice {
        cents: u64::MAX,
        text: "\"ü\"\\\n🦀".repeat(5_000),
        discount: None,
        lines: Vec::new(),
    };
    let captured = from
        .outbox_builder()
        .captured(true)
        .build()
        .expect("an outbox");
    let published = from
        .publish_to(&captured, &invoice.publication().header("tenant", "nörth"))
        .await;
    let (received, delivery) = within(LONG, filed.recv()).await.expect("a call");
    assert_eq!(received, invoice);
    assert_eq!(
        (delivery.causation_id(), delivery.key()),
        (Some(published.id), None)
    );
    assert_eq!(delivery.headers()["tenant"], "nörth");

    let end = |partition| {
        accounts
            .producer
            .client()
            .fetch_watermarks(&accounts.name, partition, LONG)
            .expect("offsets")
            .1
    };
    assert!(
        (0..3).map(end).sum::<i64>() > 200,
        "Debezium repeated no record"
    );
    eventually(
        LONG,
        async || receiver.sources(),
        |all| all[0].lag == Some(0),
    )
    .await;
    ends(&to, receiver, 201, 0).await;
    for account in ACCOUNTS_10 {
        assert_eq!(app.judge.done()[account], Vec::from_iter(1..=20));
    }
    local.shutdown().await.expect("stops");
}
