//! Tests the alerting rules with `promtool`, against the metrics that the command prints in each kind of failure.

use std::{collections::BTreeMap, path::Path, process::Command};

use outbox::{
    HandlerError,
    source::{Gap, Options, Reader, Record, Source, SourceError, Start},
    testing::Kit,
};
use outbox_tests::{
    Call, Db, Gate, Recorder, each, eventually, on_every_database,
    recorder::{OTHER_TASKS, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs},
};
use serde_json::{Value, json};

use crate::outbox;

on_every_database![
    #[ignore = "needs promtool; run scripts/test"]
    a_busy_hour_raises_no_alert,
    #[ignore = "needs promtool; run scripts/test"]
    a_backlog_raises_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    a_failing_handler_raises_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    one_message_with_a_wrong_password_raises_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    endless_postponements_raise_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    dead_letters_raise_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    an_unrouted_topic_raises_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    a_gap_raises_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    a_failing_source_raises_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    a_missing_relay_raises_an_alert,
    #[ignore = "needs promtool; run scripts/test"]
    each_way_in_which_delivery_stops_raises_an_alert_for_one_outbox_of_two,
];

/// The simulated interval between scrapes, in seconds.
const INTERVAL: u64 = 60;

pub(crate) fn alerts(file: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../alerts");
    root.join(file)
        .to_str()
        .expect("a path in UTF-8")
        .to_owned()
}

/// Runs `outbox stats --prometheus` this many times, and returns each output.
pub(crate) async fn scraped(db: &Db, times: usize) -> Vec<String> {
    let mut texts = Vec::new();
    for _ in 0..times {
        let printed = outbox(db, &["stats", "--prometheus"]).await;
        texts.push(printed.ok().to_owned());
    }
    texts
}

/// Converts scrapes to `promtool` input series: `name{labels}`, with one value for each scrape.
pub(crate) fn series(scrapes: &[String]) -> Vec<Value> {
    let mut all: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (n, text) in scrapes.iter().enumerate() {
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').expect("a sample");
            // Add the `job` label, as Prometheus does.
            let name = match name.strip_suffix('}') {
                Some(name) => format!("{name},job=\"shop\"}}"),
                None => format!("{name}{{job=\"shop\"}}"),
            };
            let values = all.entry(name).or_default();
            // A series is stale in the scrapes that lack it.
            values.resize(n, "stale");
            values.push(value);
        }
    }
    let all = all.into_iter().map(|(series, mut values)| {
        values.resize(scrapes.len(), "stale");
        json!({"series": series, "values": values.join(" ")})
    });
    all.collect()
}

/// Runs `promtool check` or `promtool test` on a rules file.
pub(crate) fn promtool(verb: &str, rules: &Value) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    // JSON is YAML.
    std::fs::write(file.path(), rules.to_string()).expect("is written");
    let ran = Command::new("promtool")
        .args([verb, "rules"])
        .arg(file.path())
        .output();
    let ran = ran.expect("promtool is there: scripts/setup installs it");
    let said = [ran.stdout, ran.stderr].concat();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&said));
}

/// Asserts that only the expected alert fired during the scrapes, with these labels and this summary. `None` expects no alert.
pub(crate) fn assert_fired(scrapes: &[String], expected: Option<(&str, Value, &str)>) {
    let end = format!("{}s", INTERVAL * (scrapes.len() as u64 - 1));
    let fired: Vec<_> = expected
        .iter()
        .map(|(alert, ..)| json!({"labels": format!("{{alertname=\"{alert}\"}}"), "value": 1}))
        .collect();
    let fires = expected.map(|(alert, mut labels, summary)| {
        let rules = std::fs::read_to_string(alerts("rules.yml")).expect("the rules");
        let rule = rules
            .split("- alert: ")
            .find(|rule| rule.starts_with(&format!("{alert}\n")));
        let rule = rule.expect("the rule");
        let of = |name: &str| {
            let line = rule.lines().find_map(|line| line.trim().strip_prefix(name));
            line.unwrap_or_else(|| panic!("{alert} has no {name}"))
                .trim_matches('"')
                .to_owned()
        };
        labels["severity"] = of("severity: ").into();
        if !scrapes.concat().is_empty() {
            labels["job"] = "shop".into();
        }
        let annotations = json!({"summary": summary, "next": of("next: ")});
        let alerts = json!([{"exp_labels": labels, "exp_annotations": annotations}]);
        json!([{"eval_time": end, "alertname": alert, "exp_alerts": alerts}])
    });
    let test = json!({
        "rule_files": [alerts("rules.yml")],
        "evaluation_interval": "30s",
        "tests": [{
            "interval": format!("{INTERVAL}s"),
            "input_series": series(scrapes),
            "alert_rule_test": fires.unwrap_or_else(|| json!([])),
            "promql_expr_test": [{
                "expr": format!("group by (alertname) (last_over_time(ALERTS{{alertstate=\"firing\"}}[{end}]))"),
                "eval_time": end,
                "exp_samples": fired,
            }],
        }],
    });
    promtool("test", &test);
}

/// Waits until a relay is seen.
async fn at_work(db: &Db) {
    let seen = || db.scalar("SELECT count(*) FROM outbox_relays");
    eventually(LONG, seen, |relays| *relays == 1).await;
}

async fn a_busy_hour_raises_no_alert(db: Db) {
    // One message in ten fails on its first attempt.
    let recorder = Recorder::forgetful(|call: Call| async move {
        match (call.number % 10, call.delivery.attempt()) {
            (_, 1) if call.name == "observed" => {
                Err(HandlerError::retry_after(HARDLY_EVER, "a hiccup"))
            }
            (0, 1) => Err(HandlerError::retry("a hiccup")),
            _ => Ok(()),
        }
    });
    let relay = relay!(db, TASKS, recorder; backoff(millis(200), secs(1))).spawn();
    at_work(&db).await;
    // A scrape can miss the short backoffs, so this message keeps waiting for its retry until a scrape has seen it.
    db.publish(&Task::named("observed")).await;
    let waiting = || db.count("state = 'pending' AND attempts = 1");
    eventually(LONG, waiting, |waiting| *waiting == 1).await;
    let mut hour = scraped(&db, 1).await;
    db.execute("DELETE FROM outbox").await;
    for _ in 0..60 {
        db.publish_all(&Task::numbered(50)).await;
        hour.extend(scraped(&db, 1).await);
    }
    let is_busy = |counts: &outbox::relay::Counts| counts.delivered > 500 && counts.failed > 50;
    eventually(LONG, async || relay.counts(), is_busy).await;
    relay.shutdown().await.expect("stops");
    let seen = |name: &str| {
        hour.iter().any(|text| {
            text.lines()
                .any(|line| line.starts_with(name) && !line.ends_with(" 0"))
        })
    };
    assert!(
        seen("outbox_failing_messages{"),
        "some were seen as they failed"
    );
    assert_fired(&hour, None);
}

async fn a_backlog_raises_an_alert(db: Db) {
    db.publish_all(&Task::numbered(20)).await;
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |_: Call| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                Ok(())
            }
        }
    });
    let relay = relay!(db, TASKS, recorder; concurrency(1), prefetch(1));
    Kit::new(relay.clone())
        .advance(secs(300))
        .await
        .expect("the clock moves");
    let relay = relay.spawn();
    at_work(&db).await;
    eventually(LONG, || db.count("state = 'processing'"), |now| *now == 1).await;
    let labels = json!({"topic": "lab.task"});
    let summary = "Messages of lab.task have been due for more than a minute";
    assert_fired(
        &scraped(&db, 7).await,
        Some(("OutboxMessagesWait", labels, summary)),
    );
    gate.open();
    relay.shutdown().await.expect("stops");
}

async fn a_failing_handler_raises_an_alert(db: Db) {
    db.publish(&Task::named("hopeless")).await;
    let recorder = Recorder::new(|_| async { Err(HandlerError::retry("no such column")) });
    let relay = each!(db, pool => outbox::Relay::builder("lab", pool, &TASKS)).state(recorder);
    let kit = Kit::new(relay.outbox(&db.outbox()).build().await.expect("starts"));
    let other = relay!(db, OTHER_TASKS, Recorder::succeeding()).spawn();
    at_work(&db).await;
    // With the default retries: three minutes after a bad deploy, and when the first errors are no longer stored.
    for (steps, step) in [(9, secs(20)), (10, secs(3_600))] {
        for _ in 0..steps {
            kit.drain().await.expect("drains");
            kit.advance(step).await.expect("the clock moves");
        }
        kit.drain().await.expect("drains");
        // The backoff is random. If it ended during the scrapes, the message would count as due instead of failing.
        let retry_at = db.ahead(secs(3_600));
        db.execute(&format!("UPDATE outbox SET available_at = {retry_at}"))
            .await;
        let labels = json!({"topic": "lab.task"});
        let summary = "Messages of lab.task have been failing for more than two minutes";
        assert_fired(
            &scraped(&db, 2).await,
            Some(("OutboxHandlerFails", labels, summary)),
        );
    }
    assert_eq!(db.count("state = 'pending' AND attempts > 10").await, 1);
    other.shutdown().await.expect("stops");
}

async fn one_message_with_a_wrong_password_raises_an_alert(db: Db) {
    db.publish(&Task::named("monthly")).await;
    let recorder = Recorder::new(|_| async { Err(HandlerError::unavailable("wrong password")) });
    let relay = relay!(db, TASKS, recorder).spawn();
    let reported = || db.scalar("SELECT count(*) FROM outbox_relays WHERE unavailable IS NOT NULL");
    eventually(LONG, reported, |relays| *relays == 1).await;
    let labels = json!({"topic": "lab.task"});
    let summary = "The handler or destination of lab.task has been unavailable for three minutes";
    assert_fired(
        &scraped(&db, 7).await,
        Some(("OutboxUnavailable", labels, summary)),
    );
    relay.shutdown().await.expect("stops");
}

async fn endless_postponements_raise_an_alert(db: Db) {
    db.publish_all(&Task::numbered(1)).await;
    let recorder =
        Recorder::new(|_| async { Err(HandlerError::postpone(HARDLY_EVER, "not paid")) });
    let relay = relay!(db, TASKS, recorder).spawn();
    at_work(&db).await;
    eventually(LONG, async || relay.counts().postponed, |calls| *calls == 1).await;
    assert_fired(&scraped(&db, 7).await, None);
    db.execute(&format!(
        "UPDATE outbox SET created_at = {}",
        db.ago(secs(90_000))
    ))
    .await;
    let summary = "Messages of lab.task are still postponed a day after their publication";
    assert_fired(
        &scraped(&db, 7).await,
        Some((
            "OutboxMessagesPostponed",
            json!({"topic": "lab.task"}),
            summary,
        )),
    );
    relay.shutdown().await.expect("stops");
}

async fn dead_letters_raise_an_alert(db: Db) {
    db.publish_all(&Task::numbered(5)).await;
    let recorder = Recorder::new(|_| async { Err(HandlerError::dead_letter("no such account")) });
    let relay = relay!(db, TASKS, recorder).spawn();
    at_work(&db).await;
    eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 5).await;
    let labels = json!({"topic": "lab.task"});
    let summary = "Messages of lab.task were dead-lettered";
    assert_fired(
        &scraped(&db, 7).await,
        Some(("OutboxDeadLetters", labels, summary)),
    );
    relay.shutdown().await.expect("stops");
}

async fn an_unrouted_topic_raises_an_alert(db: Db) {
    db.publish_all(&Task::numbered(5)).await;
    let relay = relay!(db, OTHER_TASKS, Recorder::succeeding()).spawn();
    at_work(&db).await;
    let labels = json!({"topic": "lab.task", "version": "1"});
    let summary = "Messages of lab.task, version 1, are pending, but no relay serves them";
    assert_fired(
        &scraped(&db, 7).await,
        Some(("OutboxUnrouted", labels, summary)),
    );
    relay.shutdown().await.expect("stops");
}

async fn a_missing_relay_raises_an_alert(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    at_work(&db).await;
    let mut scrapes = scraped(&db, 2).await;
    relay.shutdown().await.expect("stops");
    scrapes.extend(scraped(&db, 5).await);
    let summary = "No relay is running, so no messages are being delivered";
    assert_fired(&scrapes, Some(("OutboxNoRelay", json!({}), summary)));
    // An unreachable database, which yields no metrics, also fires the alert.
    let nothing = vec![String::new(); 7];
    assert_fired(&nothing, Some(("OutboxNoRelay", json!({}), summary)));
}

/// Asserts that this alert is the only one that fires at the end, while a second outbox stays healthy. That one has these labels.
fn assert_fires_beside(healthy: &[String], labels: &str, scrapes: &[String], alert: &str) {
    let mut all = series(scrapes);
    for mut series in series(healthy) {
        series["series"] = series["series"]
            .as_str()
            .expect("a name")
            .replace("job=\"shop\"", labels)
            .into();
        all.push(series);
    }
    let fired = json!({
        "expr": "group by (alertname, job) (ALERTS{alertstate=\"firing\"})",
        "eval_time": format!("{}s", INTERVAL * (scrapes.len() as u64 - 1)),
        "exp_samples": [{"labels": format!("{{alertname=\"{alert}\", job=\"shop\"}}"), "value": 1}],
    });
    let test = json!({"interval": format!("{INTERVAL}s"), "input_series": all, "promql_expr_test": [fired]});
    promtool(
        "test",
        &json!({"rule_files": [alerts("rules.yml")], "evaluation_interval": "30s", "tests": [test]}),
    );
}

async fn each_way_in_which_delivery_stops_raises_an_alert_for_one_outbox_of_two(db: Db) {
    const OTHER_JOB: &str = "job=\"billing\"";
    const OTHER_HOST: &str = "job=\"shop\",instance=\"other\"";
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    at_work(&db).await;
    let healthy = scraped(&db, 10).await;
    relay.shutdown().await.expect("stops");
    let after = |rest: Vec<String>| [&healthy[..2], &rest].concat();
    let (no_relay, stale) = (
        after(scraped(&db, 8).await),
        after(vec![healthy[1].clone(); 8]),
    );
    for labels in [OTHER_JOB, OTHER_HOST] {
        assert_fires_beside(&healthy, labels, &no_relay, "OutboxNoRelay");
        assert_fires_beside(&healthy, labels, &stale, "OutboxStatsStale");
    }
    assert_fires_beside(
        &healthy,
        OTHER_JOB,
        &after(vec![String::new(); 8]),
        "OutboxNoRelay",
    );

    // A process that exports the library's gauges can no longer read the database, as after a lost login.
    let gauges = outbox_tests::metrics_recorder::recorded(move || async move {
        let db = db.reopened().await;
        each!(db, pool => {
            db.outbox().stats(pool).await.expect("counts");
            pool.close().await;
            db.outbox().stats(pool).await.expect_err("cannot connect");
        });
    })
    .await;
    let unreadable = String::from_iter(
        gauges
            .iter()
            .map(|(name, value)| format!("{name} {value}\n")),
    );
    assert_fires_beside(
        &healthy,
        OTHER_JOB,
        &after(vec![unreadable; 4]),
        "OutboxNoRelay",
    );
}

/// A source that reports this gap, and fails if it has none.
#[derive(Clone)]
struct Troubled(Vec<Gap>);

impl Source for Troubled {
    type Reader = Self;

    fn options(&self) -> Options {
        "orders".into()
    }

    async fn open(&self, _: Start) -> Result<Self, SourceError> {
        self.0.first().ok_or("the broker is down")?;
        Ok(self.clone())
    }
}

impl Reader for Troubled {
    async fn read(&mut self, _: usize) -> Result<Vec<Record>, SourceError> {
        tokio::time::sleep(millis(100)).await;
        Ok(Vec::new())
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        Ok(())
    }

    fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.0)
    }
}

async fn source_raises(db: &Db, source: Troubled, shown: &str, alert: &str, summary: &str) {
    let relay = relay!(db, TASKS, Recorder::succeeding(); receive(source, ["lab.task"])).spawn();
    at_work(db).await;
    for args in [&["stats"][..], &["stats", "--json"]] {
        eventually(
            LONG,
            async || outbox(db, args).await.ok().to_owned(),
            |text| text.contains(shown),
        )
        .await;
    }
    assert_fired(
        &scraped(db, 7).await,
        Some((alert, json!({"source": "orders"}), summary)),
    );
    relay.shutdown().await.expect("stops");
}

async fn a_gap_raises_an_alert(db: Db) {
    let source = Troubled(vec![Gap::new("offsets 3 to 14", Some(12))]);
    let summary = "The broker of the source orders lost records before they were read";
    source_raises(&db, source, "offsets 3 to 14", "OutboxSourceGap", summary).await;
}

async fn a_failing_source_raises_an_alert(db: Db) {
    source_raises(
        &db,
        Troubled(Vec::new()),
        "the broker is down",
        "OutboxSourceFails",
        "The source orders makes no progress",
    )
    .await;
}
