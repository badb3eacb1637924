//! Query plans: statements read only the rows that they need, whatever the planner's statistics say about the table.

use std::collections::BTreeMap;

use outbox::{HandlerError, operator::MessageRef, publish::Fate, relay::RelayHandle};
use outbox_tests::{
    Db, Recorder, Server,
    accounts::{ACCOUNTS, Judge},
    each, eventually, on_every_database,
    recorder::{OTHER_TASKS, Order, TASKS},
    relay,
    wait::{LONG, millis, secs},
};
use serde_json::Value;
use sqlx::AssertSqlSafe;
use uuid::Uuid;

on_every_database! {
    // Runs on its own server, which logs the plan of each statement.
    direct: [no_query_plan_depends_on_table_statistics]
}

/// The state of the planner's statistics when a burst arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Statistics {
    /// The statistics are up to date.
    Fresh,
    /// The statistics describe an empty table.
    OfNothing,
    /// The statistics describe a table in which all rows are delivered.
    OfDelivered,
    /// The table has never been analyzed.
    Absent,
}

#[outbox::message(topic = "lab.shared", subscribers)]
struct Subscribed {}

#[outbox::message(topic = "lab.shared-account", subscribers, ordered)]
struct SubscribedAccount {
    #[outbox(key)]
    account: String,
}

#[outbox::handler(subscriber = "one")]
async fn one(_: Subscribed) {}

#[outbox::handler(subscriber = "other")]
async fn other(_: Subscribed) {}

#[outbox::handler(subscriber = "one")]
async fn one_in_order(change: SubscribedAccount) {
    assert!(change.account.starts_with('a'));
}

#[outbox::handler(subscriber = "other")]
async fn other_in_order(_: SubscribedAccount) {}

static WITH_SUBSCRIBERS: outbox::Router = outbox::router![one, other, one_in_order, other_in_order];

/// How many rows there are of each kind.
const ROWS: usize = 1_000;

/// Before the burst, each statement runs often enough for its plan to be cached, with few rows of each kind.
const WARM_ROUNDS: usize = 7;
const WARM_ROWS: usize = 20;

async fn no_query_plan_depends_on_table_statistics(_: Db) {
    let server = Server::started_with(&[
        "logging_collector=on",
        "log_destination=jsonlog",
        "log_rotation_size=0",
        "session_preload_libraries=auto_explain",
        "auto_explain.log_min_duration=0",
        "auto_explain.log_analyze=on",
        "auto_explain.log_buffers=on",
        "auto_explain.log_timing=off",
        "auto_explain.log_format=json",
    ]);
    let workloads = [
        Statistics::Fresh,
        Statistics::OfNothing,
        Statistics::OfDelivered,
        Statistics::Absent,
    ]
    .map(|statistics| workload(&server, statistics));
    // Parsing a log blocks this thread for a long time, in which the timeouts of a running workload would expire.
    let mut costs = Vec::new();
    for (statistics, db, began) in futures_util::future::join_all(workloads).await {
        costs.push((statistics, logged(&db, began).await));
        db.remove().await;
    }
    let fresh = &costs[0].1;
    assert!(fresh.len() > 25, "each statement is there: {fresh:#?}");
    let mut dear = Vec::new();
    for (statistics, costs) in &costs {
        for (statement, cost) in costs {
            let least = fresh.get(statement).unwrap_or(cost);
            // Statements that change rows either know their ids, or find them in sort order.
            let changes = ["UPDATE ", "DELETE "]
                .iter()
                .any(|verb| statement.contains(verb));
            // A table of only a few blocks may be scanned in full, if the planner knows that it is that small.
            let small = !changes && cost.blocks() < 2.0 * least.blocks() + 1.0;
            // The number of rows that a query finds depends on the relays' progress. A plan that was misled by the statistics reads
            // all rows of one kind, and more than it reads with fresh statistics.
            let all = changes
                || cost.seen >= cost.calls * f64::max(ROWS as f64, 1.5 * least.seen / least.calls);
            let more_rows = cost.rows() > 3.0 * least.rows() + 5.0 && !small;
            let more_blocks = cost.blocks() > 3.0 * least.blocks() + 20.0;
            // These look up ten rows a few times, although they may change none: a renewal, because lanes have their own leases, and
            // a purge's search of its chunk for open dedup windows. On a busy machine a renewal has more rows, and reads each three times.
            let may_change_none = [
                "SET leased_until = ",
                "remembered_until = coalesce(o.settled_at",
            ];
            let is_dear = if may_change_none.iter().any(|text| statement.contains(text)) {
                cost.seen > 100.0 * cost.calls + 3.0 * cost.results
            } else if statement.contains("o.id = ANY($9::uuid[])") {
                // A topic with few dead letters is searched by their ids. That reads all of them, but no other row.
                cost.seen > cost.calls * (ROWS + WARM_ROUNDS * WARM_ROWS) as f64
            } else {
                all && (more_rows || more_blocks) || changes && cost.rows() > 15.0
            };
            if is_dear {
                dear.push(format!(
                    "{statistics:?}: {cost:?}, not {least:?}, for {statement}"
                ));
            }
        }
    }
    assert!(dear.is_empty(), "{}", dear.join("\n\n"));
}

/// The rows and blocks read by all executions of one statement.
#[derive(Debug, Default, Clone, Copy)]
struct Cost {
    calls: f64,
    /// Rows that the statement returned or changed.
    results: f64,
    /// Table rows that the statement examined, and pairs of rows that it compared.
    seen: f64,
    blocks: f64,
}

impl Cost {
    fn rows(&self) -> f64 {
        self.seen / (self.calls + self.results)
    }

    fn blocks(&self) -> f64 {
        self.blocks / (self.calls + self.results)
    }

    fn add(&mut self, plan: &Value) {
        self.calls += 1.0;
        self.blocks += number(plan, "Shared Hit Blocks") + number(plan, "Shared Read Blocks");
        let changed = plan["Plans"].as_array().and_then(|plans| plans.last());
        self.results += match (plan["Node Type"].as_str(), changed) {
            (Some("ModifyTable"), Some(rows)) => number(rows, "Actual Rows"),
            _ => number(plan, "Actual Rows").max(deleted(plan)),
        };
        self.look(plan);
    }

    fn look(&mut self, node: &Value) {
        let mut seen = number(node, "Rows Removed by Join Filter");
        if !node["Relation Name"].is_null() && node["Node Type"] != "ModifyTable" {
            seen += number(node, "Actual Rows")
                + number(node, "Rows Removed by Filter")
                + number(node, "Rows Removed by Index Recheck");
        }
        self.seen += seen * number(node, "Actual Loops");
        for node in node["Plans"].as_array().into_iter().flatten() {
            self.look(node);
        }
    }
}

/// The number of rows that the parts of a statement deleted, whether or not the statement returns them.
fn deleted(plan: &Value) -> f64 {
    let parts = plan["Plans"].as_array().into_iter().flatten();
    let deletes = parts.filter(|part| part["Operation"] == "Delete");
    deletes.map(|part| number(part, "Actual Rows")).sum()
}

fn number(node: &Value, name: &str) -> f64 {
    node[name].as_f64().unwrap_or(0.0)
}

/// Runs every operation in a new database. Returns it with the position in the log at which the measured part begins.
async fn workload(server: &Server, statistics: Statistics) -> (Statistics, Db, i64) {
    let db = Db::on(server).await;
    db.execute("ALTER TABLE outbox SET (autovacuum_enabled = false)")
        .await;
    match statistics {
        Statistics::OfNothing => {
            db.execute("VACUUM ANALYZE outbox").await;
        }
        Statistics::OfDelivered => {
            db.execute(
                "INSERT INTO outbox (topic, payload, state, settled_at) \
                 SELECT 'old', '{}', 'delivered', now() FROM generate_series(1, 5000)",
            )
            .await;
            db.execute("VACUUM ANALYZE outbox").await;
        }
        Statistics::Fresh | Statistics::Absent => {}
    }
    // Use a single connection, which caches its plans.
    let application = db.another_pool(1).await;
    let relays = [
        relay!(db, TASKS, recorder(); lease(secs(2)), concurrency(10), prefetch(10)).spawn(),
        relay!(db, OTHER_TASKS, recorder(); keep_delivered(true), concurrency(10), prefetch(10))
            .spawn(),
        relay!(db, ACCOUNTS, judge(); lease(secs(2)), concurrency(10), prefetch(10)).spawn(),
        relay!(db, WITH_SUBSCRIBERS, (); concurrency(10), prefetch(10)).spawn(),
    ];
    for round in 0..WARM_ROUNDS {
        fill(&db, &format!("warm-{round}"), WARM_ROWS, "").await;
        operate(&application, &format!("warm-{round}")).await;
    }
    handled(&db).await;

    let began = log_size(&db).await;
    let analyze = match statistics {
        Statistics::Fresh => "ANALYZE outbox;",
        _ => "",
    };
    fill(&db, "burst", ROWS, analyze).await;
    operate(&application, "burst").await;
    handled(&db).await;
    stop(relays).await;
    let unordered =
        each!(application, pool => application.outbox().unorder(pool, "lab.account").await);
    unordered.expect("moves what is held up");
    (statistics, db, began)
}

async fn stop(relays: [RelayHandle; 4]) {
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

/// Some handlers fail, some fail permanently, and one takes so long that its lease is renewed.
fn recorder() -> Recorder {
    Recorder::new(|call| async move {
        match call.number {
            1 => tokio::time::sleep(millis(1_500)).await,
            n if n % 10 == 2 && call.delivery.attempt() == 1 => {
                return Err(HandlerError::retry("once more"));
            }
            n if n % 10 == 3 => return Err(HandlerError::dead_letter("never")),
            _ => {}
        }
        Ok(())
    })
}

/// Some accounts are blocked for a while, and one stays blocked until the end.
fn judge() -> Judge {
    Judge::new(millis(0), |account, number, attempt| {
        match (account, number % 10, attempt) {
            ("a1", ..) => Err(HandlerError::dead_letter("never")),
            (_, 2, 1) => Err(HandlerError::retry("once more")),
            _ => Ok(()),
        }
    })
}

/// Inserts `rows` rows of each kind in one transaction. No relay serves the topics `kept` and `lab.order`.
async fn fill(db: &Db, name: &str, rows: usize, analyze: &str) {
    let task = r#"'{"name":"task","number":' || n || '}'"#;
    db.execute(&format!(
        "BEGIN;
        INSERT INTO outbox (topic, payload) SELECT topic, ({task})::json
            FROM generate_series(1, {rows}) AS n, unnest(ARRAY['lab.task', 'lab.errand']) AS topic;
        INSERT INTO outbox (topic, key, payload)
            SELECT 'lab.account', 'a' || n % 50, json_build_object('account', 'a' || n % 50, 'number', n)
            FROM generate_series(1, {rows}) AS n;
        INSERT INTO outbox (topic, payload) SELECT 'lab.shared', '{{}}' FROM generate_series(1, {rows});
        INSERT INTO outbox (topic, key, payload)
            SELECT 'lab.shared-account', 'a' || n % 50, json_build_object('account', 'a' || n % 50)
            FROM generate_series(1, {rows}) AS n;
        INSERT INTO outbox (topic, payload, state, attempts, unsettled, leased_until)
            SELECT 'lab.task', ({task})::json, 'processing', CASE n % 2 WHEN 0 THEN 1 ELSE 100 END, 1,
                now() - n * interval '1 millisecond'
            FROM generate_series(11, 10 + {rows} / 3) AS n;
        INSERT INTO outbox (topic, payload, state, settled_at)
            SELECT 'kept', '{{}}', state, now() - interval '1 day'
            FROM generate_series(1, {rows}), unnest(ARRAY['delivered', 'dead']) AS state;
        INSERT INTO outbox (topic, payload, dedup_key) SELECT 'lab.order', '{{\"lines\":[]}}', '{name}-' || n
            FROM generate_series(1, {rows}) AS n;
        {analyze}
        COMMIT"
    ))
    .await;
}

/// Runs the operations of publishers and operators.
async fn operate(db: &Db, name: &str) {
    let outbox = db.outbox();
    let order = Order { lines: Vec::new() };
    let again = |n: usize| {
        order
            .publication()
            .dedup_key(format!("{name}-{n}"), secs(60))
    };
    let mut tx = db.begin().await;
    let published = outbox.publish(&again(1), &mut tx).await.expect("publishes");
    let Fate::Duplicate { id, .. } = published.fate else {
        panic!("a duplicate: {published:?}")
    };
    let many: Vec<_> = (1..20).map(again).collect();
    outbox.publish_all(&many, &mut tx).await.expect("publishes");
    // A publisher's own id is also looked up among the subscribers' copies.
    let own = order.publication().id(Uuid::new_v4());
    outbox.publish(&own, &mut tx).await.expect("publishes");
    let of = |n: usize| MessageRef::dedup_key::<Order>(format!("{name}-{n}"));
    outbox.cancel(of(2), &mut tx).await.expect("answers");
    outbox
        .reschedule(id, secs(60), &mut tx)
        .await
        .expect("answers");
    tx.commit().await;

    each!(db, pool => {
        let letters = || outbox.dead_letters(pool).topic("kept");
        outbox.stats(pool).await.expect("counts");
        let dead = letters().limit(5).list().await.expect("lists");
        let ids: Vec<Uuid> = dead.iter().map(|letter| letter.id).collect();
        letters().inspect(ids[0]).await.expect("reads");
        assert!(letters().redrive(ids[0]).await.expect("redrives"));
        assert!(letters().discard(ids[1], "why not").await.expect("discards"));
        letters().redrive_all().limit(5).dry_run(true).await.expect("counts");
        letters().redrive_all().limit(5).await.expect("redrives");
        letters().discard_all("why not").limit(5).await.expect("discards");
        letters().discarded().await.expect("lists");
        let purge = || outbox.purge(pool).topic("kept");
        purge().delivered(secs(60)).run().dry_run(true).limit(10).await.expect("counts");
        purge().delivered(secs(60)).run().limit(10).await.expect("purges");
        purge().dead(secs(60)).run().limit(3).await.expect("purges");
        outbox.pause(pool, "kept", None).await.expect("pauses");
        outbox.resume(pool, "kept").await.expect("resumes");
        outbox.blocked_keys(pool, "lab.account").await.expect("lists");
        outbox.pass_over(pool, "lab.account", "a1").await.expect("answers");
    });
}

/// Waits until relays have nothing left to do.
async fn handled(db: &Db) {
    let left = "(topic IN ('lab.task', 'lab.errand') OR topic LIKE 'lab.shared%' OR topic = 'lab.account' AND key <> 'a1') \
                AND state IN ('pending', 'processing')";
    // Logging every plan takes minutes on a busy machine, so the time limit restarts whenever the remaining rows have fallen by a tenth.
    let mut rows = db.count(left).await;
    while rows > 0 {
        rows = eventually(LONG * 2, || db.count(left), |now| *now <= rows * 9 / 10).await;
    }
}

async fn log_size(db: &Db) -> i64 {
    db.scalar("SELECT size FROM pg_stat_file(pg_current_logfile('jsonlog'))")
        .await
}

/// Returns the costs of the plans that were logged since `began`.
async fn logged(db: &Db, began: i64) -> BTreeMap<String, Cost> {
    let Db::Postgres(inner) = db else {
        unreachable!("this test is for Postgres")
    };
    // The log is written in order, so once this marker appears, all earlier entries are present.
    let end = log_size(db).await;
    let last = Uuid::new_v4().to_string();
    db.execute(&format!("SELECT '{last}'")).await;
    let from = async |place: i64| {
        let read =
            format!("SELECT pg_read_file(pg_current_logfile('jsonlog'), {place}, 1000000000)");
        let text = sqlx::query_scalar(AssertSqlSafe(read)).fetch_one(&inner.pool);
        text.await.expect("the log is read")
    };
    let written = async || {
        let news: String = from(end).await;
        news.contains(&last)
    };
    eventually(LONG, written, |written| *written).await;
    let text: String = from(began).await;

    let mut costs = BTreeMap::new();
    for line in text.lines().filter(|line| line.contains(inner.name())) {
        let entry: Value = serde_json::from_str(line).unwrap_or_default();
        let message = entry["message"].as_str().unwrap_or_default();
        let ours = entry["dbname"] == *inner.name();
        let Some((_, plan)) = message.split_once("plan:\n").filter(|_| ours) else {
            continue;
        };
        let plan: Value = serde_json::from_str(plan).expect("a plan");
        let statement = plan["Query Text"].as_str().expect("a statement");
        // The library's statements quote table names, and the test's own statements do not.
        if statement.contains(r#""public"."outbox"#) {
            let cost: &mut Cost = costs.entry(statement.to_owned()).or_default();
            cost.add(&plan["Plan"]);
        }
    }
    costs
}
