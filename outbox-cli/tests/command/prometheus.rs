//! How `outbox stats` reports failing messages, and its Prometheus output.

use std::path::Path;

use outbox::HandlerError;
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::secs,
};
use serde_json::{Value, json};

use crate::{
    alerts::{alerts, promtool, scraped, series},
    outbox,
};

on_every_database![
    failing_messages_are_shown_with_their_error,
    #[ignore = "needs promtool; run scripts/test"]
    gauge_names_match_the_manual,
];

async fn failing_messages_are_shown_with_their_error(db: Db) {
    db.publish_all(&Task::numbered(5)).await;
    let recorder = Recorder::new(|_| async { Err(HandlerError::retry("the bank is closed")) });
    let relay = relay!(db, TASKS, recorder; backoff(secs(600), secs(600)), jitter(0.0));
    assert_eq!(relay.drain().await.expect("drains").failed, 5);
    let shown = outbox(&db, &["stats"]).await;
    let mut counts = shown
        .ok()
        .lines()
        .skip_while(|line| !line.contains("VERSION"));
    let line = counts.find(|line| line.starts_with("lab.task"));
    let line = line.expect("its line");
    let counts: Vec<_> = line.split_whitespace().take(9).collect();
    let none_is_scheduled = ["lab.task", "1", "0", "0", "0", "0", "0", "-", "5"];
    assert_eq!(counts, none_is_scheduled, "{line}");
    let line = shown
        .ok()
        .lines()
        .find(|line| line.starts_with("lab.task  failing for "));
    let line = line.expect("its problem");
    assert!(line.ends_with(": the bank is closed"), "{line}");
    let stats: Value =
        serde_json::from_str(outbox(&db, &["stats", "--json"]).await.ok()).expect("JSON");
    let route = &stats["routes"][0];
    assert_eq!(
        (&route["failing"], &route["last_error"]),
        (&json!(5), &json!("the bank is closed"))
    );
    assert!(route["failing_since"].is_string(), "{route}");
}

/// The gauges that `Outbox::stats` sets, as the manual lists them.
fn gauges() -> Vec<String> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../outbox/docs/reference/telemetry.md");
    let page = std::fs::read_to_string(page).expect("the page");
    let (_, section) = page
        .split_once("## Gauges of the table")
        .expect("its section");
    let rows = section.lines().filter_map(|line| line.strip_prefix("| `"));
    let names = rows.filter_map(|row| row.split('`').next());
    let names = names.filter(|name| name.starts_with("outbox_"));
    names.map(str::to_owned).collect()
}

async fn gauge_names_match_the_manual(db: Db) {
    // Only plain SQL writes such a topic.
    let topic = r#"a"b\c"#;
    db.execute(&format!(
        "INSERT INTO outbox (topic, payload) VALUES ('{topic}', '{{}}')"
    ))
    .await;
    let text = scraped(&db, 1).await.remove(0);
    let line = r#"outbox_messages{topic="a\"b\\c",version="1",state="pending"} 1"#;
    assert!(text.lines().any(|printed| printed == line), "{text}");
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let mut names: Vec<_> = types
        .filter_map(|line| line.strip_suffix(" gauge"))
        .collect();
    let mut expected = gauges();
    names.sort_unstable();
    expected.sort_unstable();
    assert_eq!(names, expected);
    // Prometheus accepts the output unchanged.
    let series = json!({"rule_files": [], "tests": [{"input_series": series(&[text])}]});
    promtool("test", &series);
}

#[test]
#[ignore = "needs promtool; run scripts/test"]
fn the_dashboard_queries_only_documented_metrics() {
    let dashboard = std::fs::read_to_string(alerts("dashboard.json")).expect("the dashboard");
    let dashboard: Value = serde_json::from_str(&dashboard).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let targets = panels
        .iter()
        .flat_map(|panel| panel["targets"].as_array().expect("targets"));
    let asked: Vec<_> = targets
        .map(|target| target["expr"].as_str().expect("an expression"))
        .collect();
    let page = include_str!("../../../outbox/docs/reference/telemetry.md");
    for asked in &asked {
        let (_, name) = asked.split_once("outbox_").expect("a metric");
        let name = name.split('{').next().expect("a name");
        assert!(page.contains(&format!("| `outbox_{name}` |")), "{asked}");
    }
    let rules = asked
        .iter()
        .map(|asked| json!({"record": "panel", "expr": asked.replace("$job", ".*")}));
    let rules = json!({"groups": [{"name": "panels", "rules": rules.collect::<Vec<_>>()}]});
    promtool("check", &rules);
}
