//! Messages that expire: no attempt starts after the deadline.

use std::time::Duration;

use outbox::{Delivery, HandlerError, State, operator::Rescheduling, sink::Outgoing, testing::Kit};
use outbox_tests::{
    Db, Gate, Recorder,
    broker::{Broker, FORWARDS},
    crew::{Crew, TOGETHER},
    each, on_every_database,
    recorder::{TASKS, Task},
    relay,
    team::{self, Team},
    wait::{millis, secs},
};
use uuid::Uuid;

use crate::{
    metrics_recorder::recorded,
    support::{delivered, drained, in_state, insert, row, until},
};

on_every_database! {
    all: [
        an_expired_message_is_dead_lettered,
        a_delayed_message_expires_after_it_is_due,
        expiry_is_checked_before_each_attempt,
        a_prefetched_message_can_expire_before_it_starts,
        an_expired_message_is_deleted_if_its_type_is_configured_to,
        a_redriven_message_does_not_expire_again,
        expiry_works_in_a_table_with_a_custom_name,
        a_rescheduled_message_expires_by_its_new_time,
        an_expired_message_blocks_its_key,
        an_expired_message_that_is_deleted_does_not_block_its_key,
        expired_messages_do_not_count_towards_the_rate_limit,
        a_batch_contains_no_expired_messages,
        each_subscribers_copy_expires_separately,
        plain_sql_can_set_an_expiry,
    ],
    sqlite: [
        an_invalid_expiry_is_rejected,
        expired_messages_do_not_mark_a_handler_as_failing,
    ]
}

const REASON: &str = "expired: it was due for 600s without being handled";
const MINUTE: Duration = secs(60);

/// A password to be entered within ten minutes.
#[outbox::message(topic = "lab.code", expires = "10m", then = "delete")]
struct Code {
    number: i64,
}

/// A price, which is valid until the next one.
#[outbox::message(topic = "lab.price", ordered, expires = "10m")]
struct Price {
    #[outbox(key)]
    article: String,
    number: i64,
}

#[outbox::handler]
async fn send(
    code: Code,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run("code".to_owned(), code.number, delivery).await
}

#[outbox::handler]
async fn show(
    price: Price,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(price.article, price.number, delivery).await
}

/// A discount that is valid for a limited time.
#[outbox::message(topic = "lab.discount", ordered, expires = "10m", then = "delete")]
struct Discount {
    #[outbox(key)]
    article: String,
    number: i64,
}

#[outbox::handler(rate = "1/h")]
async fn announce(
    discount: Discount,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder
        .run(discount.article, discount.number, delivery)
        .await
}

static SHOP: outbox::Router<Recorder> = outbox::router![send, show, announce];

#[outbox::handler(rate = "1/h")]
async fn run_seldom(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static SELDOM: outbox::Router<Recorder> = outbox::router![run_seldom];

#[outbox::handler(batch = 10, rate = "1/h")]
async fn run_seldom_together(tasks: Vec<Task>, State(recorder): State<Recorder>) {
    for task in tasks {
        let delivery = Delivery::test(&task).build();
        let run = recorder.clone().run(task.name, task.number, delivery);
        run.await.expect("succeeds");
    }
}

static SELDOM_TOGETHER: outbox::Router<Recorder> = outbox::router![run_seldom_together];

/// Publishes a task that may be tried for ten minutes.
async fn expiring(db: &Db, name: &str) -> Uuid {
    let task = Task::named(name);
    let publication = task.publication().expires_in(10 * MINUTE);
    db.publish(&publication.header("tenant", "a \"b\" +1"))
        .await
        .id
}

async fn advance<S: Send + Sync + 'static>(kit: &Kit<S>, by: Duration) {
    kit.advance(by).await.expect("the clock moves");
}

fn names(recorder: &Recorder) -> Vec<String> {
    recorder.calls().into_iter().map(|call| call.name).collect()
}

async fn last_error(db: &Db, id: Uuid) -> String {
    let errors = row(db, id).await.errors;
    let last = errors.last().expect("an error");
    last["text"].as_str().expect("a text").to_owned()
}

async fn an_expired_message_is_dead_lettered(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    let kit = Kit::new(relay.clone());
    let late = expiring(&db, "late").await;
    advance(&kit, 2 * MINUTE).await;
    expiring(&db, "in time").await;
    db.publish(&Task::named("without a time")).await;
    advance(&kit, 9 * MINUTE).await;
    let counts = drained(&relay).await;
    assert_eq!((counts.delivered, counts.dead), (2, 1), "{counts:?}");
    let mut calls = recorder.calls();
    calls.sort_by(|one, other| one.name.cmp(&other.name));
    let names: Vec<_> = calls.iter().map(|call| &*call.name).collect();
    assert_eq!(names, ["in time", "without a time"]);
    let headers = calls[0].delivery.headers().clone();
    let headers: Vec<_> = headers.iter().collect();
    assert_eq!(headers, [(&"tenant".to_owned(), &"a \"b\" +1".to_owned())]);

    let letters = each!(db, pool => db.outbox().dead_letters(pool).list().await);
    let letters = letters.expect("lists");
    assert_eq!((letters.len(), letters[0].id), (1, late));
    let reason = &letters[0].errors[0].text;
    assert_eq!(reason, REASON);
}

async fn a_delayed_message_expires_after_it_is_due(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    let kit = Kit::new(relay.clone());
    let hour = 60 * MINUTE;
    let publish = async || {
        for name in ["delay", "at"] {
            let task = Task::named(name);
            let publication = task.publication().expires_in(10 * MINUTE);
            let publication = match name {
                "delay" => publication.delay(hour),
                _ => publication.at(std::time::SystemTime::now() + hour),
            };
            db.publish(&publication).await;
        }
    };
    publish().await;
    advance(&kit, hour + 9 * MINUTE).await;
    assert_eq!(drained(&relay).await.delivered, 2);
    publish().await;
    advance(&kit, hour + 11 * MINUTE).await;
    let counts = drained(&relay).await;
    assert_eq!((counts.delivered, counts.dead), (0, 2), "{counts:?}");
}

async fn expiry_is_checked_before_each_attempt(db: Db) {
    let recorder = Recorder::new(|_| async { Err(HandlerError::retry("not now")) });
    let relay = relay!(db, TASKS, recorder; backoff(4 * MINUTE, 4 * MINUTE), jitter(0.0));
    let kit = Kit::new(relay.clone());
    let id = expiring(&db, "task").await;
    for _ in 0..3 {
        assert_eq!(drained(&relay).await.failed, 1);
        advance(&kit, 4 * MINUTE).await;
    }
    assert_eq!(drained(&relay).await.dead, 1);
    assert_eq!(recorder.starts(id), 3);
    let reason = last_error(&db, id).await;
    assert_eq!(reason, REASON);
}

async fn a_prefetched_message_can_expire_before_it_starts(db: Db) {
    let gate = Gate::default();
    let passing = gate.clone();
    let recorder = Recorder::new(move |_| {
        let gate = passing.clone();
        async move {
            gate.pass().await;
            Ok(())
        }
    });
    let first = db.publish(&Task::named("first")).await.id;
    let second = Task::named("second");
    let second = second.publication().expires_in(secs(3));
    let relay = relay!(db, TASKS, recorder; concurrency(1), prefetch(10)).spawn();
    recorder.started(1).await;
    let second = db.publish(&second).await.id;
    until(&db, second, |row| row.state != "pending").await;
    tokio::time::sleep(millis(3_100)).await;
    gate.open();
    delivered(&db, first).await;
    in_state(&db, second, "dead").await;
    assert_eq!(names(&recorder), ["first"]);
    relay.shutdown().await.expect("stops");
}

async fn an_expired_message_is_deleted_if_its_type_is_configured_to(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        let recorder = Recorder::succeeding();
        let relay = relay!(db, SHOP, recorder; keep_delivered(true));
        let kit = Kit::new(relay.clone());
        db.publish(&Code { number: 1 }).await;
        let longer = Code { number: 2 };
        let longer = longer.publication().expires_in(20 * MINUTE);
        db.publish(&longer).await;
        advance(&kit, 11 * MINUTE).await;
        let counts = drained(&relay).await;
        assert_eq!((counts.delivered, counts.expired, counts.dead), (1, 1, 0));
        assert_eq!(recorder.calls()[0].number, 2);
        assert_eq!(db.count("1 = 1").await, 1, "what was delivered is kept");

        db.publish(&longer).await;
        advance(&kit, 21 * MINUTE).await;
        assert_eq!(drained(&relay).await.expired, 1);
    })
    .await;
    let of = |name: &str| told.get(&format!("{name} topic=lab.code")).copied();
    assert_eq!(of("outbox_expired_total"), Some(2.0), "{told:?}");
    assert_eq!(of("outbox_delivered_total"), Some(1.0), "{told:?}");
}

async fn a_redriven_message_does_not_expire_again(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    let kit = Kit::new(relay.clone());
    let one = expiring(&db, "one").await;
    for name in ["two", "three"] {
        expiring(&db, name).await;
    }
    advance(&kit, 11 * MINUTE).await;
    assert_eq!(drained(&relay).await.dead, 3);
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(one).await);
    assert!(redriven.expect("redrives"));
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive_all().await);
    assert_eq!(redriven.expect("redrives"), 2);
    advance(&kit, 11 * MINUTE).await;
    assert_eq!(drained(&relay).await.delivered, 3);
    for call in recorder.calls() {
        assert_eq!(call.delivery.header("tenant"), Some("a \"b\" +1"));
        assert_eq!(call.delivery.headers().len(), 1);
    }
}

async fn expiry_works_in_a_table_with_a_custom_name(db: Db) {
    let letters = db.outbox_builder().table("letters").build();
    let letters = letters.expect("an outbox");
    each!(db, pool => letters.migrate(pool).await).expect("migrates");
    let relay = relay!(db, TASKS, Recorder::succeeding(); outbox(&letters));
    let kit = Kit::new(relay.clone());
    let task = Task::named("task");
    let publication = task.publication().expires_in(10 * MINUTE);
    let id = db.publish_to(&letters, &publication).await.id;
    let mut tx = db.begin().await;
    let put_off = letters.reschedule(id, 60 * MINUTE, &mut tx).await;
    assert_eq!(put_off.expect("answers"), Rescheduling::Rescheduled);
    tx.commit().await;
    advance(&kit, 71 * MINUTE).await;
    assert_eq!(drained(&relay).await.dead, 1);
    let redriven = each!(db, pool => letters.dead_letters(pool).redrive(id).await);
    assert!(redriven.expect("redrives"));
    assert_eq!(drained(&relay).await.delivered, 1);
}

async fn a_rescheduled_message_expires_by_its_new_time(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    let kit = Kit::new(relay.clone());
    for (late, expected) in [(9, (2, 0)), (11, (0, 2))] {
        let by_id = expiring(&db, "task").await.into();
        let task = Task::named("task");
        let keyed = task.publication().expires_in(10 * MINUTE);
        let published = db
            .publish(&keyed.dedup_key("k", Duration::ZERO).delay(MINUTE))
            .await;
        assert!(!published.is_duplicate());
        advance(&kit, 5 * MINUTE).await;
        let by_key = outbox::operator::MessageRef::dedup_key::<Task>("k");
        for message in [by_id, by_key] {
            // Reschedule twice. The second call determines the result.
            for delay in [MINUTE, 60 * MINUTE] {
                let mut tx = db.begin().await;
                let outbox = db.outbox();
                let put_off = outbox.reschedule(message.clone(), delay, &mut tx).await;
                assert_eq!(put_off.expect("answers"), Rescheduling::Rescheduled);
                tx.commit().await;
            }
        }
        advance(&kit, (60 + late) * MINUTE).await;
        let counts = drained(&relay).await;
        assert_eq!((counts.delivered, counts.dead), expected, "{counts:?}");
    }
}

async fn an_expired_message_blocks_its_key(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, SHOP, recorder);
    let kit = Kit::new(relay.clone());
    let price = |article: &str, number| Price {
        article: article.to_owned(),
        number,
    };
    db.publish(&price("tea", 1)).await;
    advance(&kit, 11 * MINUTE).await;
    db.publish_all(&[price("tea", 2), price("milk", 1)]).await;
    let counts = drained(&relay).await;
    assert_eq!((counts.delivered, counts.dead), (1, 1), "{counts:?}");
    assert_eq!(names(&recorder), ["milk"]);
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive_all().await);
    assert_eq!(redriven.expect("redrives"), 1);
    assert_eq!(drained(&relay).await.delivered, 2);
    let calls = recorder.calls().into_iter().skip(1);
    let numbers: Vec<_> = calls.map(|call| call.number).collect();
    assert_eq!(numbers, [1, 2]);
}

async fn an_expired_message_that_is_deleted_does_not_block_its_key(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, SHOP, recorder);
    let kit = Kit::new(relay.clone());
    let discount = |number| Discount {
        article: "tea".to_owned(),
        number,
    };
    db.publish_all(&[discount(1), discount(2)]).await;
    advance(&kit, 11 * MINUTE).await;
    db.publish(&discount(3)).await;
    let counts = drained(&relay).await;
    assert_eq!((counts.delivered, counts.expired), (1, 2), "{counts:?}");
    assert_eq!(recorder.calls()[0].number, 3);
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn expired_messages_do_not_count_towards_the_rate_limit(db: Db) {
    for router in [&SELDOM, &SELDOM_TOGETHER] {
        let recorder = Recorder::succeeding();
        let relay = relay!(db, *router, recorder);
        let kit = Kit::new(relay.clone());
        for _ in 0..3 {
            expiring(&db, "late").await;
        }
        advance(&kit, 11 * MINUTE).await;
        expiring(&db, "in time").await;
        let counts = drained(&relay).await;
        assert_eq!((counts.delivered, counts.dead), (1, 3), "{counts:?}");
        assert_eq!(names(&recorder), ["in time"]);
    }
}

async fn a_batch_contains_no_expired_messages(db: Db) {
    let crew = Crew::judging(|_| Ok(()));
    let relay = relay!(db, TOGETHER, crew);
    let kit = Kit::new(relay.clone());
    let broker = Broker::new(10, |messages| async {
        messages.into_iter().for_each(Outgoing::ack);
    });
    let forwarding = relay!(db, FORWARDS, broker.state());
    for is_forwarded in [false, true] {
        expiring(&db, "late").await;
        advance(&kit, 11 * MINUTE).await;
        expiring(&db, "in time").await;
        let counts = if is_forwarded {
            drained(&forwarding).await
        } else {
            drained(&relay).await
        };
        assert_eq!((counts.delivered, counts.dead), (1, 1), "{counts:?}");
    }
    let calls: Vec<_> = crew.calls().into_iter().flatten().collect();
    assert_eq!((calls.len(), &*calls[0].task.name), (1, "in time"));
    let sent = broker.sent();
    assert_eq!((sent.len(), sent[0].key.as_deref()), (1, Some("in time")));
    assert_eq!(
        Vec::from_iter(sent[0].headers.keys()),
        ["outbox-expires-at", "tenant"]
    );
}

async fn each_subscribers_copy_expires_separately(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, team::ALL, team);
    let kit = Kit::new(relay.clone());
    drained(&relay).await;
    expiring(&db, "late").await;
    advance(&kit, 11 * MINUTE).await;
    expiring(&db, "in time").await;
    let counts = drained(&relay).await;
    assert_eq!((counts.delivered, counts.dead), (3, 3), "{counts:?}");
    assert_eq!(team.starts(), [(); 3].map(|()| team::once(&["in time"])));
}

async fn plain_sql_can_set_an_expiry(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    let eleven = db.ago(11 * MINUTE);
    let insert = async |name: &str, expires: &str, columns: &[(&str, &str)]| {
        let headers = format!("'{{\"a\": \"b\", \"outbox-expires\" : \"{expires}\"}}'");
        let mut all = vec![("headers", headers.as_str())];
        all.extend(columns);
        insert(&db, name, &all).await
    };
    let created = ("created_at", eleven.as_str());
    let due = ("available_at", eleven.as_str());
    insert("late", "600", &[created, due]).await;
    insert("in time", "720", &[created, due]).await;
    insert("delayed", "600+600", &[created]).await;
    insert("deleted", "600 delete", &[created, due]).await;
    let wrong = insert("wrong", "soon", &[]).await;
    let counts = drained(&relay).await;
    let counts = (counts.delivered, counts.dead, counts.expired);
    assert_eq!(counts, (2, 2, 1));
    let mut names = names(&recorder);
    names.sort();
    assert_eq!(names, ["delayed", "in time"]);
    let reason = last_error(&db, wrong).await;
    assert!(
        reason.contains("`outbox-expires` is not a valid duration"),
        "{reason}"
    );
    // A redrive also removes the expiry.
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive_all().await);
    assert_eq!(redriven.expect("redrives"), 2);
    assert_eq!(drained(&relay).await.delivered, 2);
}

async fn an_invalid_expiry_is_rejected(db: Db) {
    let task = Task::named("task");
    let century = secs(100 * 365 * 24 * 3_600);
    let captured = db.outbox_builder().captured(true).build();
    let captured = captured.expect("an outbox");
    let expires = |duration| task.publication().expires_in(duration);
    let mut tx = db.begin().await;
    for (outbox, publication, expected) in [
        (
            &db.outbox(),
            expires(Duration::ZERO),
            "a duration greater than zero",
        ),
        (&db.outbox(), expires(century + secs(1)), "100 years"),
        (
            &db.outbox(),
            task.publication().header("outbox-expires", "600"),
            "`.expires_in(duration)`",
        ),
        (&captured, expires(MINUTE), "`captured(true)` can't expire"),
    ] {
        let refused = outbox.publish(&publication, &mut tx).await;
        let refused = refused.expect_err(expected);
        assert!(refused.is_config(), "{refused}");
        assert!(refused.to_string().contains(expected), "{refused}");
    }
    let published = db.outbox().publish(&expires(century), &mut tx).await;
    published.expect("publishes");
    tx.commit().await;
    let recorder = Recorder::succeeding();
    assert_eq!(drained(&relay!(db, TASKS, recorder)).await.delivered, 1);
}

async fn expired_messages_do_not_mark_a_handler_as_failing(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    let eleven = db.ago(11 * MINUTE);
    let columns = [
        ("headers", r#"'{"outbox-expires": "600"}'"#),
        ("created_at", eleven.as_str()),
        ("available_at", eleven.as_str()),
    ];
    for _ in 0..4 {
        let id = insert(&db, "late", &columns).await;
        in_state(&db, id, "dead").await;
        tokio::time::sleep(millis(1_100)).await;
    }
    assert_eq!(relay.failing(), []);
    relay.shutdown().await.expect("stops");
}
