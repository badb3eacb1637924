//! `#[outbox::event]`, together with orders, subscribers, versions, batches, limits, forwards, sources and the test kit.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use outbox::{
    Delivery, HandlerError, Router, State,
    handle::Batch,
    sink::{Outgoing, Sink},
    testing::{self, Kit, Recording},
};
use outbox_tests::{
    Call, Db, Recorder, each, on_every_database,
    recorder::{Task, run_task},
    relay, try_relay,
    wait::millis,
};

use crate::{
    receive::log::Log,
    support::{all_delivered, drained, in_state},
};

on_every_database! {
    all: [
        each_subscriber_gets_the_events_of_a_key_in_order,
    ],
    postgres: [
        copies_keep_the_order_of_events_with_one_due_time,
        an_event_announces_the_changes_of_its_aggregate,
    ],
    direct: [
        each_variant_has_its_own_topic_version_and_payload,
        an_invalid_variant_blocks_the_later_events_of_its_key,
        a_running_relay_waits_for_a_variant_that_a_newer_build_adds,
        the_limits_of_a_handler_count_all_variants_together,
        a_limited_handler_of_an_enum_leaves_room_for_other_topics,
        a_handler_takes_an_enum_of_enums_in_batches,
        a_received_event_is_forwarded_to_one_destination_only,
    ],
}

#[outbox::event(prefix = "lab.account", ordered, key = Self::account, validate = is_positive, announces(table = "accounts"))]
#[derive(Debug, Clone, PartialEq, serde::Serialize)]
#[serde(tag = "type", content = "data", rename_all_fields = "camelCase")]
enum Account {
    KYCPassed {
        account_id: String,
        step: i64,
    },
    Credited(Box<Booking>),
    Debited(Box<Booking>),
    #[outbox(topic = "lab.closed", version = 2, from = ClosedV1)]
    Closed(String, i64),
}

#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Booking {
    account: String,
    step: i64,
}

#[outbox::message(topic = "lab.closed", ordered(group = "lab.account"))]
struct ClosedV1(#[outbox(key)] String);

impl From<ClosedV1> for AccountClosed {
    fn from(old: ClosedV1) -> Self {
        Self(old.0, 99)
    }
}

impl Account {
    fn new(account: &str, step: i64) -> Self {
        let account = account.to_owned();
        match step % 4 {
            1 => Self::KYCPassed {
                account_id: account,
                step,
            },
            2 => Self::Credited(Box::new(Booking { account, step })),
            3 => Self::Debited(Box::new(Booking { account, step })),
            _ => Self::Closed(account, step),
        }
    }

    fn parts(&self) -> (&str, i64) {
        match self {
            Self::KYCPassed { account_id, step } | Self::Closed(account_id, step) => {
                (account_id, *step)
            }
            Self::Credited(booking) | Self::Debited(booking) => (&booking.account, booking.step),
        }
    }

    fn account(&self) -> &str {
        self.parts().0
    }
}

fn is_positive(event: &Account) -> Result<(), &'static str> {
    if event.parts().1 > 0 {
        Ok(())
    } else {
        Err("the step is not positive")
    }
}

fn history(account: &str, last: i64) -> Vec<Account> {
    (1..=last).map(|step| Account::new(account, step)).collect()
}

fn steps(recorder: &Recorder, name: &str) -> Vec<i64> {
    recorder
        .calls()
        .iter()
        .filter(|call| call.name == name)
        .map(|call| call.number)
        .collect()
}

#[outbox::handler]
async fn project(
    event: Account,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let (account, step) = event.parts();
    assert!(
        step == 99 || event == Account::new(account, step),
        "another variant: {event:?}"
    );
    recorder.run(account.to_owned(), step, delivery).await
}

const ONE: usize = 1;

#[outbox::handler(subscriber = "audit", concurrency = ONE)]
async fn audit(
    event: Account,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder
        .run(
            format!("audit {}", event.account()),
            event.parts().1,
            delivery,
        )
        .await
}

#[outbox::handler(subscriber = "mail")]
async fn mail(
    booking: AccountDebited,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder
        .run(format!("mail {}", booking.account), booking.step, delivery)
        .await
}

static PROJECTS: Router<Recorder> = outbox::router![project; requires Account];
static AUDITS: Router<Recorder> = outbox::router![audit];
static ALL: Router<Recorder> = outbox::router![..PROJECTS, ..AUDITS, mail];

async fn each_variant_has_its_own_topic_version_and_payload(db: Db) {
    let mut stored = Vec::new();
    for id in db.publish_all(&history("a", 4)).await {
        let row = db.row(id).await.expect("it is there");
        let payload: serde_json::Value = serde_json::from_str(&row.payload).expect("JSON");
        stored.push(format!(
            "{} v{} {} {payload}",
            row.topic,
            row.version,
            row.key.expect("a key")
        ));
    }
    let expected = [
        r#"lab.account.kyc_passed v1 a {"accountId":"a","step":1}"#,
        r#"lab.account.credited v1 a {"account":"a","step":2}"#,
        r#"lab.account.debited v1 a {"account":"a","step":3}"#,
        r#"lab.closed v2 a ["a",4]"#,
    ];
    assert_eq!(stored, expected);
    each!(db, pool => {
        let mut tx = pool.begin().await.expect("begins");
        assert_eq!(testing::undelivered::<Account>(&mut tx).await.expect("reads"), history("a", 4));
        assert!(Account::new("a", 0).publish(&mut tx).await.expect_err("is invalid").is_invalid());
    });
}

async fn each_subscriber_gets_the_events_of_a_key_in_order(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        match (call.number, call.delivery.attempt()) {
            (3, 1) => Err(HandlerError::retry("once")),
            _ => Ok(()),
        }
    });
    let relays = [
        relay!(db, ALL, recorder).spawn(),
        relay!(db, ALL, recorder).spawn(),
    ];
    for account in ["a", "b"] {
        db.publish_all(&history(account, 7)).await;
        db.publish(&ClosedV1(account.to_owned())).await;
    }
    all_delivered(&db).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    for name in ["a", "b", "audit a", "audit b"] {
        assert_eq!(
            steps(&recorder, name),
            [1, 2, 3, 3, 4, 5, 6, 7, 99],
            "{name}"
        );
    }
    assert_eq!(steps(&recorder, "mail a"), [3, 3, 7]);
}

/// A server with a coarse clock gives all rows of one statement the same time.
async fn copies_keep_the_order_of_events_with_one_due_time(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, AUDITS, recorder);
    db.publish_all(&history("a", 40)).await;
    db.execute("UPDATE outbox SET available_at = now()").await;
    let relay = relay.spawn();
    recorder.started(40).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(steps(&recorder, "audit a"), Vec::from_iter(1..=40));
}

async fn an_event_announces_the_changes_of_its_aggregate(db: Db) {
    db.execute("CREATE TABLE accounts (id text PRIMARY KEY)")
        .await;
    each!(db, pool => testing::enforce_in::<Account>(&db.outbox(), pool).await).expect("enforces");
    for (announced, commits) in [("b", false), ("a", true)] {
        let mut tx = db.begin().await;
        tx.execute("INSERT INTO accounts VALUES ('a')").await;
        db.outbox()
            .publish(&Account::new(announced, 2), &mut tx)
            .await
            .expect("publishes");
        assert_eq!(tx.try_commit().await.is_ok(), commits);
    }
}

async fn an_invalid_variant_blocks_the_later_events_of_its_key(db: Db) {
    let ids = db.publish_all(&history("a", 4)).await;
    db.execute(r#"UPDATE outbox SET payload = '{"account":"a","step":0}' WHERE topic = 'lab.account.credited'"#).await;
    db.publish_all(&history("b", 4)).await;
    let recorder = Recorder::succeeding();
    let relay = relay!(db, PROJECTS, recorder).spawn();
    let dead = in_state(&db, ids[1], "dead").await;
    assert!(
        dead.last_text().contains("not positive"),
        "{}",
        dead.last_text()
    );
    recorder.started(5).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(
        (steps(&recorder, "a"), steps(&recorder, "b")),
        (vec![1], vec![1, 2, 3, 4])
    );
}

#[outbox::event(prefix = "lab.account", ordered)]
enum Added {
    Frozen(#[outbox(key)] String),
}

#[outbox::handler]
async fn freeze(
    Added::Frozen(account): Added,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(account, 0, delivery).await
}

static NEWER: Router<Recorder> = outbox::router![project, freeze];

async fn a_running_relay_waits_for_a_variant_that_a_newer_build_adds(db: Db) {
    let recorder = Recorder::succeeding();
    let older = relay!(db, PROJECTS, recorder).spawn();
    db.publish(&Account::new("a", 1)).await;
    recorder.started(1).await;
    let newer = relay!(db, NEWER, recorder);
    db.publish(&Added::Frozen("a".to_owned())).await;
    db.publish_all(&[Account::new("a", 5), Account::new("b", 5)])
        .await;
    recorder.started(2).await;
    let newer = newer.spawn();
    all_delivered(&db).await;
    for relay in [older, newer] {
        relay.shutdown().await.expect("stops");
    }
    assert_eq!(steps(&recorder, "a"), [1, 0, 5]);
}

async fn the_limits_of_a_handler_count_all_variants_together(db: Db) {
    let running = Arc::new(AtomicUsize::new(0));
    let recorder = Recorder::new(move |_| {
        let running = Arc::clone(&running);
        async move {
            let others = running.fetch_add(1, SeqCst);
            tokio::time::sleep(millis(100)).await;
            running.fetch_sub(1, SeqCst);
            if others == 0 {
                Ok(())
            } else {
                Err(HandlerError::dead_letter("not alone"))
            }
        }
    });
    let relay = relay!(db, AUDITS, recorder);
    db.publish_all(&[1, 2, 3, 4].map(|step| Account::new(&step.to_string(), step)))
        .await;
    assert_eq!(drained(&relay).await.delivered, 4);
}

#[outbox::event(prefix = "lab.door")]
#[derive(Debug)]
enum Door {
    Opened,
    #[cfg(any())]
    Painted(Missing),
    Closed {
        by: Option<String>,
    },
}

#[outbox::message(topic = "lab.rang")]
#[derive(Debug)]
struct Rang;

#[derive(Debug, outbox::Event)]
enum House {
    Door(Door),
    Bell { rang: Arc<Rang> },
}

#[outbox::handler(batch = 10)]
async fn watch(events: Batch<House>, State(recorder): State<Recorder>) -> Result<(), HandlerError> {
    for event in events {
        recorder
            .clone()
            .run(format!("{:?}", event.message), 0, event.delivery)
            .await?;
    }
    Ok(())
}

static WATCHES: Router<Recorder> = outbox::router![watch; requires House];

async fn a_handler_takes_an_enum_of_enums_in_batches(db: Db) {
    let events = [
        House::Bell {
            rang: Arc::new(Rang),
        },
        House::Door(Door::Closed { by: None }),
        House::Door(Door::Opened),
        House::Door(Door::Opened),
    ];
    let ids = db.publish_all(&events).await;
    assert_eq!(db.row(ids[2]).await.expect("it is there").payload, "{}");
    let recorder = Recorder::succeeding();
    drained(&relay!(db, WATCHES, recorder)).await;
    let mut seen = Vec::from_iter(recorder.calls().into_iter().map(|call| call.name));
    seen.sort();
    assert_eq!(seen, events.map(|event| format!("{event:?}")));
}

#[derive(Clone)]
struct Queues {
    is_one: bool,
}

impl Sink for Queues {
    fn destination(&self, topic: &str) -> String {
        if self.is_one { "accounts" } else { topic }.to_owned()
    }

    async fn deliver(&self, _: Vec<Outgoing>) {}
}

#[derive(Clone, outbox::FromRef)]
struct Bridge {
    source: Log,
    sink: Queues,
}

static BRIDGES: Router<Bridge> = outbox::router![Account => Queues; receives Account from Log];

async fn a_received_event_is_forwarded_to_one_destination_only(db: Db) {
    let bridge = |is_one| Bridge {
        source: Log::new("log"),
        sink: Queues { is_one },
    };
    let error = try_relay!(db, BRIDGES, bridge(false)).expect_err("is refused");
    assert!(
        error.is_config() && error.to_string().contains("several destinations"),
        "{error}"
    );

    let recording = Recording::new();
    let kit = Kit::new(relay!(db, BRIDGES, bridge(true); record_forwards(&recording)));
    for (id, event) in history("a", 6).iter().enumerate() {
        kit.receive(&id.to_string(), event).await.expect("receives");
    }
    kit.settle().await.expect("settles");
    assert_eq!(
        recording.messages::<Account>().expect("decodes"),
        history("a", 6)
    );
}

#[outbox::event(prefix = "lab.light")]
#[derive(Clone, Copy)]
enum Light {
    Red { step: i64 },
    Amber { step: i64 },
    Green { step: i64 },
    Off { step: i64 },
}

#[outbox::handler(concurrency = 2)]
async fn switch(
    _: Light,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run("light".to_owned(), 0, delivery).await
}

async fn a_limited_handler_of_an_enum_leaves_room_for_other_topics(db: Db) {
    static ROUTER: Router<Recorder> = outbox::router![switch, run_task];
    let ((gate, recorder), step) = (Recorder::gated(), 0);
    let lights = [
        Light::Red { step },
        Light::Amber { step },
        Light::Green { step },
        Light::Off { step },
    ];
    db.publish_all(&lights.repeat(20)).await;
    let relay = relay!(db, ROUTER, recorder; concurrency(8), prefetch(16)).spawn();
    recorder.started(2).await;
    db.publish(&Task::named("other")).await;
    assert_eq!(recorder.started(3).await[2].name, "other");
    assert!(
        db.count("state = 'processing' AND topic <> 'lab.task'")
            .await
            <= 4
    );
    gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    // The variants share the limit, and take turns.
    let early = recorder.calls().into_iter().take(40);
    let topics =
        std::collections::BTreeSet::from_iter(early.map(|call| call.delivery.topic().to_owned()));
    assert_eq!(topics.len(), 5, "{topics:?}");
}
