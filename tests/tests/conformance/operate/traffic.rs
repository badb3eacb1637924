//! The traffic that relays report: current rates, the history, and the trend of a backlog.

use outbox::{
    HandlerError,
    operator::{Bottleneck, EndpointRole, Minute, Stats, Traffic, Trend},
    relay::Health,
};
use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, Judge, change},
    each, eventually,
    history::{Entry, write_history},
    on_every_database,
    recorder::{TASK, TASKS, Task},
    relay,
    wait::{Gate, LONG, SAFE_LEASE, millis, secs},
};
use uuid::Uuid;

use crate::support::{all_delivered, insert};

on_every_database! {
    all: [
        the_counts_of_all_relays_survive_their_shutdown,
        #[ignore = "takes long; run scripts/test --full sqlite"]
        heartbeats_report_rates_causes_and_backlogs,
        a_trend_needs_two_complete_counts_without_a_gap,
    ],
    direct: [a_locked_history_costs_no_lease, a_relay_delivers_without_privileges_on_the_history],
}

#[outbox::message(topic = "lab.shared")]
struct Plain {}

/// The same message in another service.
#[outbox::message(topic = "lab.shared", subscribers)]
struct Subscribed {}

#[outbox::handler(subscriber = "mailer")]
async fn mail(_: Subscribed) {}

#[outbox::handler]
async fn unnamed(_: Plain) -> Result<(), HandlerError> {
    Err(HandlerError::unavailable("wrong password"))
}

#[outbox::message(topic = "lab.limited")]
struct Limited {}

/// The rate only counts as the bottleneck if the relay nearly reaches it, which must also be possible on a busy machine.
#[outbox::handler(rate = "20/m")]
async fn limited(_: Limited) {}

static OTHERS: outbox::Router = outbox::router![mail, limited];
static UNNAMED: outbox::Router = outbox::router![unnamed];

async fn traffic(db: &Db, topic: &str) -> Traffic {
    let all = each!(db, pool => db.outbox().traffic(pool, &[topic], secs(86_400)).await);
    all.expect("reads")
        .remove(topic)
        .expect("an entry for each name")
}

async fn total(db: &Db, topic: &str, figure: fn(&Minute) -> u64) -> u64 {
    traffic(db, topic)
        .await
        .minutes
        .iter()
        .flatten()
        .map(figure)
        .sum()
}

async fn stats(db: &Db) -> Stats {
    each!(db, pool => db.outbox().stats(pool).await).expect("counts")
}

async fn the_counts_of_all_relays_survive_their_shutdown(db: Db) {
    write_history(
        &db,
        TASK,
        &[(400, Entry::backlog(9)), (300, Entry::backlog(7))],
    )
    .await;
    let fails_once = Recorder::new(async |call| match (call.number, call.delivery.attempt()) {
        (3, 1) => Err(HandlerError::retry("not yet")),
        _ => Ok(()),
    });
    for records in [true, false, true] {
        let one = relay!(db, TASKS, fails_once; traffic_history(records)).spawn();
        let other = relay!(db, TASKS, fails_once; traffic_history(records)).spawn();
        db.publish_all(&Task::numbered(300)).await;
        all_delivered(&db).await;
        tokio::try_join!(one.shutdown(), other.shutdown()).expect("both stop");
    }
    assert_eq!(total(&db, TASK, |minute| minute.delivered).await, 600);
    assert_eq!(total(&db, TASK, |minute| minute.failed).await, 2);
    assert_eq!(
        total(&db, "not 'a' tópic\0", |minute| minute.delivered).await,
        0
    );

    let minutes = traffic(&db, TASK).await.minutes;
    assert_eq!((minutes.len(), minutes[200]), (360, None));
    let old = format!(
        "SELECT backlog FROM outbox_traffic WHERE topic = '{TASK}' AND minute < {}",
        db.ago(secs(3_600))
    );
    assert_eq!(db.scalars(&old).await, [7], "only six hours are kept");
}

async fn heartbeats_report_rates_causes_and_backlogs(db: Db) {
    let gate = Gate::closed();
    let hangs = Recorder::new({
        let gate = gate.clone();
        move |_| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                Ok(())
            }
        }
    });
    let refuses = Judge::new(millis(0), |_, _, _| {
        Err(HandlerError::dead_letter("closed"))
    });
    // More than `stats` counts.
    db.insert_tasks("lab.unserved", 12_000).await;
    db.insert_tasks(TASK, 30).await;
    db.insert_tasks("lab.limited", 500).await;
    insert(&db, "delayed", &[("available_at", &db.ahead(secs(600)))]).await;
    change(&db, &["a"], 1..=5).await;
    let relays = [
        // Heartbeats must not depend on the lease.
        relay!(db, TASKS, hangs, "tasks"; concurrency(2), prefetch(4), lease(secs(3_600)), build_id("1.2\0-ü")).spawn(),
        relay!(db, ACCOUNTS, refuses).spawn(),
        relay!(db, UNNAMED, ()).spawn(),
        relay!(db, OTHERS, ()).spawn(),
    ];
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM outbox_subscribers"),
        |count| *count == 2,
    )
    .await;
    db.publish_all(&[Plain {}, Plain {}, Plain {}]).await;

    // The first heartbeat may cover too little work to show a bottleneck.
    let stats = eventually(
        LONG,
        || stats(&db),
        |stats| {
            let has_bottleneck = |topic| {
                stats
                    .activity_of(topic)
                    .is_some_and(|activity| activity.bottleneck.is_some())
            };
            stats.activity.len() == 5 && has_bottleneck(TASK) && has_bottleneck("lab.limited")
        },
    )
    .await;
    let of = |topic| stats.activity_of(topic).expect(topic);
    assert_eq!(
        (of(TASK).bottleneck, of(TASK).running),
        (Some(Bottleneck::SlowCalls), 2)
    );
    assert_eq!(of("lab.limited").bottleneck, Some(Bottleneck::RateLimit));
    assert!(
        (600..2_400).contains(&of("lab.limited").delivered_per_hour),
        "{stats:?}"
    );
    assert!(
        of("lab.shared@mailer").delivered_per_hour > 0 && of("lab.shared@").failed_per_hour > 0
    );
    assert_eq!(
        [of("lab.account").bottleneck, of("lab.shared@").bottleneck],
        [None, None]
    );
    let route = |topic| {
        stats
            .routes
            .iter()
            .find(|route| route.topic == topic)
            .expect(topic)
    };
    assert_eq!(
        (route("lab.account").due, route("lab.account").oldest_ready),
        (4, None)
    );
    assert_eq!(
        route("lab.shared@")
            .unavailable
            .as_ref()
            .map(|outage| &*outage.why),
        Some("wrong password")
    );

    let tasks = stats
        .relays
        .iter()
        .find(|relay| relay.is_named("tasks"))
        .expect("the relay");
    assert_eq!(
        (tasks.build.as_deref(), tasks.host.is_some()),
        (Some("1.2-ü"), true)
    );
    let endpoints = stats
        .relays
        .iter()
        .flat_map(|relay| &relay.endpoints)
        .filter(|endpoint| endpoint.topic == "lab.shared");
    let mut endpoints = Vec::from_iter(endpoints.map(|endpoint| {
        (
            endpoint.role,
            endpoint.subscriber.as_deref(),
            &*endpoint.name,
        )
    }));
    endpoints.sort();
    assert_eq!(
        endpoints,
        [
            (EndpointRole::Handler, None, "unnamed"),
            (EndpointRole::Handler, Some("mailer"), "mail")
        ]
    );

    for (topic, messages) in [
        ("lab.unserved", 12_000),
        (TASK, 30),
        ("lab.account", 4),
        ("lab.shared@mailer", 0),
    ] {
        let counted = async || {
            traffic(&db, topic)
                .await
                .minutes
                .into_iter()
                .find_map(|minute| minute?.backlog)
        };
        let count = eventually(LONG, counted, Option::is_some)
            .await
            .expect("a count");
        assert_eq!(
            (count.messages, count.is_capped),
            (messages, false),
            "{topic}"
        );
    }
    assert!(traffic(&db, "lab.unserved").await.behind_since().is_some());
    gate.open();
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    assert_eq!(
        total(&db, "lab.shared@mailer", |minute| minute.delivered).await,
        3
    );
}

async fn a_trend_needs_two_complete_counts_without_a_gap(db: Db) {
    let trend = async |counts: &[(u64, u64)]| {
        db.execute("DELETE FROM outbox_traffic").await;
        let entries = Vec::from_iter(
            counts
                .iter()
                .map(|(ago, count)| (*ago, Entry::backlog(*count))),
        );
        write_history(&db, TASK, &entries).await;
        traffic(&db, TASK).await.trend()
    };
    // The time before the peak does not count.
    let Some(Trend::Shrinking { gone_in }) =
        trend(&[(3, 100), (2, 12_000), (1, 11_500), (0, 10_000)]).await
    else {
        panic!("the backlog is shrinking");
    };
    assert!((secs(500)..=secs(600)).contains(&gone_in), "{gone_in:?}");
    assert_eq!(trend(&[(1, 50), (0, 50)]).await, Some(Trend::Steady));
    assert_eq!(trend(&[(1, 50), (0, 0)]).await, None);
    assert_eq!(trend(&[(2, 90), (0, 50)]).await, None);
    assert_eq!(trend(&[(6, 90), (5, 50)]).await, None);
    assert_eq!(
        trend(&[(2, 0), (1, 70), (0, 200)]).await,
        Some(Trend::Growing { per_minute: 100 })
    );
    db.execute("UPDATE outbox_traffic SET backlog_capped = true WHERE backlog = 200")
        .await;
    assert_eq!(traffic(&db, TASK).await.trend(), None);
}

async fn a_locked_history_costs_no_lease(db: Db) {
    let mut lock = db.begin().await;
    lock.execute("LOCK TABLE outbox_traffic").await;
    let gate = Gate::closed();
    let judge = Judge::gated(&gate, millis(0));
    change(&db, &["a"], 1..=1).await;
    let relay = relay!(db, ACCOUNTS, judge; lease(SAFE_LEASE)).spawn();
    let waiting = || {
        db.scalar("SELECT count(*) FROM pg_locks WHERE relation = 'outbox_traffic'::regclass AND NOT granted")
    };
    eventually(LONG, waiting, |waiting| *waiting > 0).await;
    tokio::time::sleep(SAFE_LEASE).await;
    gate.open();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(
        (counts.claimed, counts.delivered, counts.lease_lost),
        (1, 1, 0)
    );
    lock.rollback().await;
}

async fn a_relay_delivers_without_privileges_on_the_history(db: Db) {
    let role = format!("relay_{}", Uuid::new_v4().simple());
    db.execute(&format!(
        "CREATE ROLE {role} LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}; REVOKE ALL ON outbox_traffic FROM {role}"
    ))
    .await;
    let limited = db.as_role(&role);
    let relay = relay!(limited, TASKS, Recorder::succeeding()).spawn();
    db.publish_all(&Task::numbered(3)).await;
    eventually(
        LONG,
        || stats(&limited),
        |stats| stats.activity_of(TASK).is_some(),
    )
    .await;
    db.publish_all(&Task::numbered(3)).await;
    all_delivered(&db).await;
    assert_eq!(relay.health(), Health::Live);
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 6);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_traffic").await, 0);
    db.execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}
