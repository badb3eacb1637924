//! A Tansu broker that a test starts, and the records that it has received.

use std::{
    collections::{HashMap, HashSet},
    io::{Read as _, Write as _},
    net::TcpStream,
    process::Command,
};

use outbox_tests::{
    eventually,
    process::{Process, free_port},
    wait::{LONG, secs},
};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    message::Headers as _,
};

use crate::{config, empty_config};

pub(crate) struct Broker {
    pub(crate) port: u16,
    /// The port that the broker advertises to its clients.
    advertised: u16,
    /// The port of an S3-compatible server that stores the records. Without one, they are lost when the broker stops.
    storage: Option<u16>,
    pub(crate) process: Process,
}

/// A record: its key, its value and its headers.
pub(crate) type Record = (Option<String>, String, HashMap<String, String>);

fn start(port: u16, advertised: u16, storage: Option<u16>) -> Process {
    let program = std::env::var("OUTBOX_TEST_TANSU").expect("run this by scripts/test");
    let url = |port| format!("tcp://127.0.0.1:{port}");
    let mut command = Command::new(program);
    command
        .args(["broker", "--listener-url", &url(port)])
        .args(["--advertised-listener-url", &url(advertised)])
        .arg("--storage-engine");
    match storage {
        None => command.arg("memory://tansu/"),
        Some(storage) => command
            .arg("s3://kafka/")
            .env("AWS_ENDPOINT", format!("http://127.0.0.1:{storage}"))
            .env("AWS_ALLOW_HTTP", "true")
            .env("AWS_REGION", "us-east-1")
            .env("AWS_ACCESS_KEY_ID", "test")
            .env("AWS_SECRET_ACCESS_KEY", "test")
            .env("AWS_EC2_METADATA_DISABLED", "true"),
    };
    Process::start(&mut command)
}

impl Broker {
    pub(crate) async fn start() -> Self {
        let port = free_port();
        Self::with(port, port, None).await
    }

    pub(crate) async fn with(port: u16, advertised: u16, storage: Option<u16>) -> Self {
        let process = start(port, advertised, storage);
        let broker = Self {
            port,
            advertised,
            storage,
            process,
        };
        broker.answers().await;
        broker
    }

    pub(crate) async fn restart(&mut self) {
        self.process = start(self.port, self.advertised, self.storage);
        self.answers().await;
    }

    async fn answers(&self) {
        let connects = || async { TcpStream::connect(("127.0.0.1", self.port)).is_ok() };
        eventually(LONG, connects, |answers| *answers).await;
    }

    pub(crate) fn config(&self) -> ClientConfig {
        config(format!("127.0.0.1:{}", self.port))
    }

    /// The configuration for a broker that will be frozen or killed. Tansu advances a producer's sequence number before it stores the
    /// records, so it can answer the retry of an interrupted write as a duplicate, which an idempotent producer takes for a success.
    pub(crate) fn config_for_faults(&self) -> ClientConfig {
        let mut config = self.config();
        config.set("enable.idempotence", "false");
        config
    }

    /// Returns all records of a topic, after waiting for `expected` distinct ones.
    pub(crate) fn received(&self, topic: &str, expected: usize) -> Vec<Record> {
        let mut config = empty_config();
        config.set("bootstrap.servers", format!("127.0.0.1:{}", self.port));
        config.set("group.id", "test");
        // `poll` returns `None` for the result of an automatic commit, as it does after a timeout.
        config.set("enable.auto.commit", "false");
        let consumer: BaseConsumer = config.create().expect("a consumer");
        let metadata = consumer
            .fetch_metadata(Some(topic), LONG)
            .expect("the topic");
        let mut from_the_start = TopicPartitionList::new();
        for partition in metadata.topics()[0].partitions() {
            from_the_start
                .add_partition_offset(topic, partition.id(), Offset::Beginning)
                .expect("an offset");
        }
        consumer.assign(&from_the_start).expect("assigns");
        let (mut records, mut ids) = (Vec::new(), HashSet::new());
        while let Some(record) = consumer.poll(if ids.len() < expected { LONG } else { secs(1) }) {
            let record = record.expect("a record");
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("a text");
            let headers = record.headers().expect("headers").iter();
            let count = record.headers().expect("headers").count();
            let headers = headers.map(|header| {
                (
                    header.key.to_owned(),
                    text(header.value.unwrap_or_default()),
                )
            });
            let headers: HashMap<_, _> = headers.collect();
            assert_eq!(headers.len(), count, "a header is there twice");
            ids.insert(headers.get("id").or(headers.get("ce_id")).cloned());
            let value = text(record.payload().unwrap_or_default());
            records.push((record.key().map(text), value, headers));
        }
        if ids.len() < expected {
            // Shows whether the broker lacks the records, or only stopped answering this consumer.
            for partition in metadata.topics()[0].partitions() {
                let stored = consumer.fetch_watermarks(topic, partition.id(), LONG);
                eprintln!("partition {} has the offsets {stored:?}", partition.id());
            }
        }
        records
    }
}

/// Counts the distinct messages among these records.
pub(crate) fn distinct(records: &[Record]) -> usize {
    let messages = records
        .iter()
        .map(|(_, value, headers)| (value, &headers["id"]));
    messages.collect::<HashSet<_>>().len()
}

/// Creates the S3 bucket in which the broker stores its records.
pub(crate) async fn bucket(port: u16) {
    let made = || async {
        let mut server = TcpStream::connect(("127.0.0.1", port)).ok()?;
        let request = "PUT /kafka HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        server.write_all(request.as_bytes()).ok()?;
        let mut answer = String::new();
        server.read_to_string(&mut answer).ok()?;
        Some(answer)
    };
    let is_made = |answer: &Option<String>| answer.as_ref().is_some_and(|a| a.contains(" 200 "));
    eventually(LONG, made, is_made).await;
}
