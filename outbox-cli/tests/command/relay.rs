//! `outbox relay`: forwards messages that have no Rust type to the destinations in a configuration file.

use std::{
    io::Write as _,
    sync::{Arc, Mutex},
};

use axum::{body::Bytes, http::HeaderMap};
use outbox_tests::{
    Db, Recorder, accounts, eventually, on_every_database,
    process::free_port,
    recorder::TASKS,
    relay,
    wait::{LONG, millis, secs, within},
    worker::signal,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    process::{Child, Command},
};

use crate::{assert_shown, command, outbox, waiting};

on_every_database! {
    all: [
        existing_and_new_topics_are_forwarded,
        a_topic_of_another_relay_is_left_to_it,
        two_replicas_run_side_by_side,
        the_order_of_keys_is_kept,
        the_messages_of_tenants_are_found,
    ],
    // This test needs the server's own URL, not a pooler's.
    direct: [the_primary_is_found_among_several_hosts],
    sqlite: [
        a_dry_run_prints_the_destinations,
        a_broker_that_is_unavailable_is_named,
    ]
}

/// A relay process with a test configuration.
pub(crate) struct Running {
    process: Child,
    /// Read all the time, because a full pipe would block the relay.
    log: tokio::task::JoinHandle<String>,
    port: u16,
    _config: tempfile::NamedTempFile,
}

/// The topic and payload of each request that a web server received.
pub(crate) type Received = Arc<Mutex<Vec<(String, String)>>>;

/// Writes a relay's file. Its service is `forwarder`, unless the text names another.
pub(crate) fn config(text: &str) -> tempfile::NamedTempFile {
    const NAME: &str = "name = 'forwarder'\n";
    if text.lines().any(|line| line.trim().starts_with("relay.")) {
        return file(&format!("relay.{NAME}{text}"));
    }
    let Some(start) = text.find("[relay]") else {
        return file(&format!("{text}\n[relay]\n{NAME}"));
    };
    // At the end of its table, the name moves none of that table's lines.
    let next_table = regex::Regex::new(r"\n *\[").expect("a pattern");
    let end = next_table
        .find_at(text, start)
        .map_or(text.len(), |found| found.start());
    if text[start..end]
        .lines()
        .any(|line| line.trim().starts_with("name = "))
    {
        return file(text);
    }
    let (before, after) = text.split_at(end);
    file(&format!("{before}\n{}{after}", NAME.trim_end()))
}

pub(crate) fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    file.write_all(text.as_bytes()).expect("writes");
    file
}

impl Running {
    pub(crate) fn start(db: &Db, text: &str) -> Self {
        Self::with(text, |args| command(db, args))
    }

    pub(crate) fn with(text: &str, command: impl Fn(&[&str]) -> Command) -> Self {
        let port = free_port();
        let config = config(&format!("[relay]\nlisten = \"127.0.0.1:{port}\"\n{text}"));
        let path = config.path().to_str().expect("a path");
        let process = command(&["relay", "--config", path]).spawn();
        let mut process = process.expect("starts");
        let mut stderr = process.stderr.take().expect("a pipe");
        let log = tokio::spawn(async move {
            let mut log = String::new();
            stderr.read_to_string(&mut log).await.expect("a text");
            log
        });
        Self {
            process,
            log,
            port,
            _config: config,
        }
    }

    /// The most memory that the process has used, in MiB.
    pub(crate) fn peak_memory(&self) -> u64 {
        let status = std::fs::read_to_string(format!(
            "/proc/{}/status",
            self.process.id().expect("it runs")
        ))
        .expect("Linux reports it");
        let kib = status
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:")
            .nth(1);
        kib.and_then(|kib| kib.parse::<u64>().ok())
            .expect("a number")
            / 1024
    }

    /// Fetches a page from the relay. Returns an empty string while the relay is not listening.
    pub(crate) async fn page(&self, path: &str) -> String {
        let mut answer = String::new();
        if let Ok(mut server) = TcpStream::connect(("127.0.0.1", self.port)).await {
            let request = format!("GET {path} HTTP/1.0\r\n\r\n");
            server.write_all(request.as_bytes()).await.expect("asks");
            server.read_to_string(&mut answer).await.expect("a text");
        }
        let page = answer.split_once("\r\n\r\n");
        page.map(|(_, page)| page.to_owned()).unwrap_or_default()
    }

    /// Stops the relay with SIGTERM, as an orchestrator would, and returns its log.
    pub(crate) async fn stop(mut self) -> String {
        self.terminate();
        self.ended(0).await
    }

    pub(crate) fn terminate(&self) {
        signal("-TERM", self.process.id().expect("it runs").into());
    }

    /// Waits for the relay to exit with this code, and returns its log.
    pub(crate) async fn ended(&mut self, code: i32) -> String {
        let status = within(LONG, self.process.wait()).await.expect("ends");
        let log = (&mut self.log).await.expect("a log");
        assert_eq!(status.code(), Some(code), "{log}");
        log
    }
}

/// Starts a web server that accepts every request. Returns the configuration of a destination `http.hooks`, and the requests received.
pub(crate) async fn hooks() -> (String, Received) {
    let received = Received::default();
    let seen = Arc::clone(&received);
    let pages = axum::Router::new().fallback(async move |headers: HeaderMap, body: Bytes| {
        let topic = headers["outbox-topic"].to_str().expect("a text");
        let body = String::from_utf8(body.to_vec()).expect("a text");
        seen.lock()
            .expect("not poisoned")
            .push((topic.to_owned(), body));
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async { axum::serve(listener, pages).await });
    let config = format!("[http.hooks]\nurl = \"http://{address}\"\nallow_plain_http = true\n");
    (config, received)
}

pub(crate) fn topics(received: &Received) -> Vec<String> {
    let received = received.lock().expect("not poisoned");
    let mut topics: Vec<_> = received.iter().map(|(topic, _)| topic.clone()).collect();
    topics.sort();
    topics
}

async fn existing_and_new_topics_are_forwarded(db: Db) {
    let (hooks, received) = hooks().await;
    for topic in ["orders.placed", "orders.drafted", "mails.due"] {
        waiting(&db, topic, &db.ago(secs(1))).await;
    }
    let forward = "[forward]\n\"orders.*\" = \"http.hooks\"\n\"orders.drafted\" = false\n";
    let relay = Running::start(&db, &format!("{forward}{hooks}"));
    eventually(
        LONG,
        async || topics(&received),
        |got| *got == ["orders.placed"],
    )
    .await;
    waiting(&db, "orders.paid", &db.ago(secs(1))).await;
    waiting(&db, "orders.placed", &db.ago(secs(1))).await;
    let expected = ["orders.paid", "orders.placed", "orders.placed"];
    eventually(LONG, async || topics(&received), |got| *got == expected).await;
    eventually(LONG, || db.count("1 = 1"), |left| *left == 2).await;
    let metrics = relay.page("/metrics").await;
    let delivered = "outbox_delivered_total{topic=\"orders.placed\"} 2";
    assert!(metrics.contains(delivered), "{metrics}");
    let health = relay.page("/health").await;
    assert_eq!(health, r#"{"status":"live","troubles":[]}"#);
    let log = relay.stop().await;
    assert!(log.contains("orders.paid"), "{log}");
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_relays").await, 0);
}

async fn a_topic_of_another_relay_is_left_to_it(db: Db) {
    let (hooks, received) = hooks().await;
    let text = format!("[forward]\n\"lab.*\" = \"http.hooks\"\n{hooks}");
    let forwards = Running::start(&db, &text);
    let relays = || db.scalar("SELECT count(*) FROM outbox_relays");
    // A pattern that is not stored yet would be refused beside the other service.
    let stored = "SELECT count(*) FROM outbox_topics WHERE topic = 'lab.*'";
    eventually(LONG, || db.scalar(stored), |patterns| *patterns == 1).await;

    let recorder = Recorder::succeeding();
    let handles = relay!(db, TASKS, recorder).spawn();
    eventually(LONG, relays, |relays| *relays == 1).await;
    waiting(&db, "lab.task", &db.ahead(secs(3_600))).await;
    waiting(&db, "lab.other", &db.ago(secs(1))).await;
    eventually(
        LONG,
        async || topics(&received),
        |got| *got == ["lab.other"],
    )
    .await;
    // The topic stays excluded even while the other relay is absent.
    handles.shutdown().await.expect("stops");
    waiting(&db, "lab.third", &db.ago(secs(1))).await;
    eventually(LONG, async || topics(&received), |got| got.len() == 2).await;
    let served = format!(
        "SELECT count(*) FROM outbox_relays WHERE {} LIKE '%lab.task%'",
        db.as_text("routes")
    );
    assert_eq!(db.scalar(&served).await, 0);
    let log = forwards.stop().await;
    let warnings = log
        .lines()
        .filter(|line| line.contains("\"lab.*\" matches the topic lab.task"));
    assert_eq!(warnings.count(), 1, "{log}");

    let handles = relay!(db, TASKS, recorder).spawn();
    eventually(LONG, relays, |relays| *relays == 1).await;
    let restarted = Running::start(&db, &text);
    eventually(
        LONG,
        || restarted.page("/ready"),
        |page| page.contains("true"),
    )
    .await;
    assert!(restarted.stop().await.contains("\"lab.task\" = false"));
    handles.shutdown().await.expect("stops");
}

async fn two_replicas_run_side_by_side(db: Db) {
    let (hooks, received) = hooks().await;
    waiting(&db, "lab.task", &db.ago(secs(1))).await;
    let text = format!("name = \"copies\"\n[forward]\n\"lab.*\" = \"http.hooks\"\n{hooks}");
    let relays = || db.scalar("SELECT count(*) FROM outbox_relays");
    let first = Running::start(&db, &text);
    eventually(LONG, relays, |relays| *relays == 1).await;
    waiting(&db, "lab.task", &db.ahead(secs(3_600))).await;
    let second = Running::start(&db, &text);
    eventually(LONG, relays, |relays| *relays == 2).await;
    assert_eq!(topics(&received), ["lab.task"]);
    first.stop().await;
    second.stop().await;
}

async fn the_order_of_keys_is_kept(db: Db) {
    let (hooks, received) = hooks().await;
    // One topic is ordered by its publishers, the other by the configuration.
    accounts::change(&db, &["a", "b"], 1..=20).await;
    let key = db.pick("key", "`key`", "key");
    for number in 1..=20 {
        let due = db.ago(secs(60) - millis(10) * number);
        db.execute(&format!(
            "INSERT INTO outbox (topic, {key}, payload, available_at) VALUES ('plain.account', 'a', '{number}', {due})"
        ))
        .await;
    }
    let forward = "[forward]\n\"lab.*\" = \"http.hooks\"\n\"plain.*\" = { to = \"http.hooks\", ordered = true }\n";
    let relay = Running::start(&db, &format!("{forward}{hooks}"));
    eventually(LONG, async || topics(&received).len(), |count| *count == 60).await;
    relay.stop().await;
    let received = received.lock().expect("not poisoned");
    let of = |topic: &str, text: &str| {
        let all = received
            .iter()
            .filter(|(of, payload)| of == topic && payload.contains(text));
        all.map(|(_, payload)| payload.clone()).collect::<Vec<_>>()
    };
    for account in ["a", "b"] {
        let expected = (1..=20).map(|number| {
            let account = account.to_owned();
            serde_json::to_string(&accounts::AccountChanged { account, number }).expect("JSON")
        });
        let expected: Vec<_> = expected.collect();
        assert_eq!(of("lab.account", &format!("\"{account}\"")), expected);
    }
    let numbers: Vec<_> = (1..=20).map(|number| number.to_string()).collect();
    assert_eq!(of("plain.account", ""), numbers);
}

async fn a_dry_run_prints_the_destinations(db: Db) {
    for topic in [
        "orders.placed",
        "orders.placed",
        "orders.drafted",
        "mails.due",
    ] {
        waiting(&db, topic, &db.ago(secs(1))).await;
    }
    let config = config(
        r#"
        [forward]
        "orders.*" = "http.hooks"
        "orders.drafted" = false
        "invoices.sent" = "http.hooks"

        [http.hooks]
        url = "https://127.0.0.1:1/"
        "#,
    );
    let path = config.path().to_str().expect("a path");
    let ran = outbox(&db, &["relay", "--config", path, "--dry-run"]).await;
    assert_shown("relay_dry_run", ran.ok());
    assert_eq!(db.count("state = 'pending'").await, 4);
}

async fn a_broker_that_is_unavailable_is_named(db: Db) {
    waiting(&db, "lab.task", &db.ago(secs(1))).await;
    let url = format!("http://127.0.0.1:{}/${{HOOK}}", free_port());
    let text = format!(
        "[forward]\n\"lab.*\" = \"http.hooks\"\n[http.hooks]\nurl = \"{url}\"\nallow_plain_http = true\n"
    );
    let relay = Running::with(&text, |args| {
        let mut command = command(&db, args);
        command.env("HOOK", "pa55word");
        command
    });
    let health = eventually(
        LONG,
        || relay.page("/health"),
        |page| page.contains("degraded"),
    );
    let health = health.await;
    assert!(health.contains("messages of topic `lab.task`"), "{health}");
    let log = relay.stop().await;
    assert!(log.contains("lab.task"), "{log}");
    assert!(
        !log.contains("pa55word") && !health.contains("pa55word"),
        "{log}"
    );
    assert_eq!(db.count("attempts = 0 AND state = 'pending'").await, 1);
}

#[outbox::message(topic = "mails.requested")]
struct MailRequested(#[outbox(tenant)] u32);

async fn the_messages_of_tenants_are_found(db: Db) {
    let (hooks, received) = hooks().await;
    db.publish_all(&[1, 2, 3].map(MailRequested)).await;
    let relay = Running::start(
        &db,
        &format!("[forward]\n\"mails.*\" = \"http.hooks\"\n{hooks}"),
    );
    eventually(LONG, async || topics(&received).len(), |count| *count == 3).await;
    relay.stop().await;
}

async fn the_primary_is_found_among_several_hosts(db: Db) {
    let (hooks, received) = hooks().await;
    db.publish(&MailRequested(1)).await;
    let (_, down) = db.behind_a_proxy().await;
    down.refuse();
    let url = db
        .url()
        .replace('@', &format!("@127.0.0.1:{},", down.port()));
    let forward = format!("[forward]\n\"mails.*\" = \"http.hooks\"\n{hooks}");
    let relay = Running::with(&forward, |args| {
        let mut command = command(&db, args);
        command.env("OUTBOX_DATABASE_URL", &url);
        command
    });
    eventually(LONG, async || topics(&received).len(), |count| *count == 1).await;
    relay.stop().await;
    assert!(down.accepted() > 0, "both were asked");
}
