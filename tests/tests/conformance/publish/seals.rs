//! Sealed (encrypted) payloads: the table holds no plaintext payload, and a missing key loses no message.

use std::{collections::BTreeMap, time::Duration};

use outbox::{HandlerError, Publish, Router, testing};
use outbox_tests::{
    Db, Recorder,
    broker::{Broker, FORWARDS},
    each,
    keys::Keys,
    on_every_database,
    recorder::{IN_ORDER, Step, TASK, TASKS, Task},
    relay,
    team::{self, Team, once},
};

use crate::support::{all_delivered, drained, insert, names, row, troubled};

on_every_database! {
    all: [
        only_handlers_see_the_payload,
        a_missing_key_costs_no_attempt,
        a_sink_gets_only_messages_that_can_be_decrypted,
        validation_runs_before_sealing_and_after_opening,
        a_payload_that_the_cipher_rejects_is_dead_lettered,
        a_correction_is_sealed_or_refused,
        a_sealed_message_is_not_replaced_by_a_clear_one,
        a_publication_for_another_table_or_seal_is_refused,
        relays_without_a_seal_claim_nothing_sealed,
        a_sealed_topic_can_become_ordered_and_go_back,
    ],
    sqlite: [a_message_that_cannot_be_sealed_is_rejected, a_sealed_type_is_never_stored_unencrypted,
        neither_version_nor_payload_decides_whether_a_message_is_sealed, a_seal_that_panics_costs_no_attempt],
}

fn step(name: &str) -> Step {
    Step {
        name: name.to_owned(),
        number: 0,
    }
}

/// A task with a tenant, without validation rules.
#[outbox::message(topic = "lab.task")]
struct Unchecked {
    name: String,
    #[outbox(tenant)]
    number: i64,
}

async fn assert_sealed(db: &Db) {
    let rows = db.rows("1 = 1").await;
    assert!(!rows.is_empty());
    for row in rows {
        assert!(
            row.payload
                .starts_with(r#"{"outbox-sealed":"2026","base64":""#),
            "{row:?}"
        );
        assert!(!row.payload.contains("secret"), "{row:?}");
    }
}

async fn only_handlers_see_the_payload(db: Db) {
    let (keys, team) = (Keys::named("2026"), Team::succeeding());
    let outbox = keys.outbox(&db);
    let relay = relay!(db, team::ALL, team; outbox(&outbox));
    let (task, mut tx) = (Task::named("secret"), db.begin().await);
    let id = outbox
        .publish_all([&task], &mut tx)
        .await
        .expect("publishes")[0]
        .id;
    for task in [&task, &Task::named("secret too")] {
        task.publication()
            .to(&outbox)
            .replace("key", &mut tx)
            .await
            .expect("replaces");
    }
    tx.commit().await;
    assert_sealed(&db).await;
    let contents = each!(db, pool => outbox.contents(pool, id).await).expect("reads");
    assert_eq!(
        contents.expect("it is there").sealed_with.as_deref(),
        Some("2026")
    );
    let waiting = each!(db, pool => {
        let mut tx = pool.begin().await.expect("begins");
        testing::undelivered_in::<Task>(&outbox, &mut tx).await
    });
    assert_eq!(waiting.expect("reads")[0], task);

    keys.add("2027");
    db.publish_to(&outbox, &Task::named("rotated")).await;
    db.publish(&Task::named("plain")).await;
    drained(&relay).await;
    assert_eq!(
        team.starts(),
        [(); 3].map(|()| once(&["plain", "rotated", "secret", "secret too"]))
    );
}

async fn a_missing_key_costs_no_attempt(db: Db) {
    let (task, step) = (Task::named("secret"), step("secret"));
    for (message, router) in [(task.publication(), TASKS), (step.publication(), IN_ORDER)] {
        db.publish_to(&Keys::named("2027").outbox(&db), &message)
            .await;
        let (keys, recorder) = (Keys::named("2026"), Recorder::succeeding());
        let relay =
            relay!(db, router, recorder; outbox(&keys.outbox(&db)), max_attempts(1)).spawn();
        troubled(&relay, "sealed with key \"2027\"").await;
        keys.add("2027");
        all_delivered(&db).await;
        relay.shutdown().await.expect("stops");
        assert_eq!(names(&recorder), ["secret"]);
        assert_eq!(recorder.calls()[0].delivery.attempt(), 1);
    }
}

async fn a_sink_gets_only_messages_that_can_be_decrypted(db: Db) {
    let outbox = Keys::named("2026").outbox(&db);
    let waits = db
        .publish_to(&Keys::named("2027").outbox(&db), &Task::named("waits"))
        .await
        .id;
    db.publish_to(&outbox, &Task::named("secret")).await;
    let broker = Broker::willing(10);
    drained(&relay!(db, FORWARDS, broker.state(); outbox(&outbox))).await;
    let sent = Vec::from_iter(
        broker
            .sent()
            .into_iter()
            .map(|sent| (sent.version, sent.payload)),
    );
    assert_eq!(sent, [(1, r#"{"name":"secret","number":0}"#.to_owned())]);
    let waits = row(&db, waits).await;
    assert_eq!((&*waits.state, waits.attempts), ("pending", 0));
}

async fn validation_runs_before_sealing_and_after_opening(db: Db) {
    let outbox = Keys::named("2026").outbox(&db);
    let mut tx = db.begin().await;
    assert!(
        outbox
            .publish(&Task::named(""), &mut tx)
            .await
            .expect_err("invalid")
            .is_invalid()
    );
    tx.rollback().await;
    let unchecked = Unchecked {
        name: "secret".to_owned(),
        number: -1,
    };
    let id = db.publish_to(&outbox, &unchecked).await.id;
    drained(&relay!(db, TASKS, Recorder::succeeding(); outbox(&outbox), tenants(TASK))).await;
    assert!(
        row(&db, id)
            .await
            .last_text()
            .starts_with("payload is invalid; the reason can quote the sealed payload")
    );
    assert_sealed(&db).await;
}

async fn a_payload_that_the_cipher_rejects_is_dead_lettered(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding(); outbox(&Keys::named("2026").outbox(&db)));
    for (base64, says) in [
        ("AAAA", "of another topic"),
        ("?", "is damaged"),
        ("bGFiLnRhc2sA", "not UTF-8"),
    ] {
        let id = insert(&db, "task", &[("sealed", "true")]).await;
        db.execute(&format!(
            r#"UPDATE outbox SET payload = '{{"outbox-sealed":"2026","base64":"{base64}"}}'"#
        ))
        .await;
        assert_eq!(drained(&relay).await.dead, 1);
        let row = row(&db, id).await;
        assert!(row.last_text().contains(says), "{row:?}");
    }
}

async fn a_sealed_message_is_not_replaced_by_a_clear_one(db: Db) {
    let (outbox, task) = (Keys::named("2026").outbox(&db), Task::named("secret"));
    let keyed = task.publication().dedup_key("key", Duration::ZERO);
    db.publish_to(&outbox, &keyed).await;
    // The second time, the sealed message has been attempted, so the replacement would supersede it.
    for attempts in [0, 1] {
        db.execute(&format!("UPDATE outbox SET attempts = {attempts}"))
            .await;
        let mut tx = db.begin().await;
        let clear = task.publication().to(&db.outbox());
        let refused = clear.replace("key", &mut tx).await;
        let error = refused.expect_err("is refused");
        assert!(
            error.is_config() && error.to_string().contains("is sealed"),
            "{error}"
        );
        tx.commit().await;
        assert_sealed(&db).await;
        assert_eq!(db.count("dedup_key IS NOT NULL").await, 1);
    }
}

async fn a_publication_for_another_table_or_seal_is_refused(db: Db) {
    let (clear, sealing) = (db.outbox(), Keys::named("2026").outbox(&db));
    let other_keys = Keys::named("2025").outbox(&db);
    let elsewhere = db.outbox_builder().table("elsewhere").build();
    let elsewhere = elsewhere.expect("builds");
    let (task, mut tx) = (Task::named("secret"), db.begin().await);
    for (used, named, says) in [
        (&clear, &sealing, "whose seal this one does not have"),
        (&other_keys, &sealing, "whose seal this one does not have"),
        (&sealing, &clear, "without this one's seal"),
        (&clear, &elsewhere, "`elsewhere` instead of `outbox`"),
    ] {
        let publication = task.publication().to(named);
        let batch = [task.publication(), publication.clone()];
        for refused in [
            used.publish_all(batch, &mut tx).await.map(drop),
            used.publish(&publication, &mut tx).await.map(drop),
        ] {
            let error = refused.expect_err(says);
            assert!(error.is_config(), "{error}");
            assert!(error.to_string().contains(says), "{error}");
        }
    }
    // Another value with the same table and keys is no contradiction.
    let same = task.publication().to(&Keys::named("2026").outbox(&db));
    sealing.publish(&same, &mut tx).await.expect("publishes");
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 1);
    assert_sealed(&db).await;
}

async fn a_correction_is_sealed_or_refused(db: Db) {
    let outbox = Keys::named("2026").outbox(&db);
    let (task, step) = (Task::named("secret"), step("secret"));
    let dying = Recorder::new(|_| async { Err(HandlerError::dead_letter("never")) });
    for (message, router) in [(task.publication(), TASKS), (step.publication(), IN_ORDER)] {
        let id = db.publish_to(&outbox, &message).await.id;
        drained(&relay!(db, router, dying; outbox(&outbox))).await;
        let refused =
            each!(db, pool => db.outbox().dead_letters(pool).redrive_with_json(id, "{}").await);
        assert!(
            refused
                .expect_err("it has no seal")
                .to_string()
                .contains("has the seal")
        );
        let corrected = Task::named("another secret");
        assert!(
            each!(db, pool => outbox.dead_letters(pool).redrive_with(id, &corrected).await)
                .expect("corrects")
        );
        assert_sealed(&db).await;
        let recorder = Recorder::succeeding();
        drained(&relay!(db, router, recorder; outbox(&outbox))).await;
        assert_eq!(names(&recorder), ["another secret"]);
    }
}

async fn relays_without_a_seal_claim_nothing_sealed(db: Db) {
    let id = db
        .publish_to(&Keys::named("2026").outbox(&db), &Task::named("secret"))
        .await
        .id;
    let before = row(&db, id).await;
    assert_eq!(
        drained(&relay!(db, TASKS, Recorder::succeeding()))
            .await
            .claimed,
        0
    );
    assert_eq!(row(&db, id).await, before);
}

async fn a_sealed_topic_can_become_ordered_and_go_back(db: Db) {
    let (outbox, recorder) = (Keys::named("2026").outbox(&db), Recorder::succeeding());
    db.publish_to(&outbox, &Task::named("before")).await;
    drained(&relay!(db, IN_ORDER, recorder; outbox(&outbox))).await;
    assert_eq!(names(&recorder), ["before"]);

    db.publish_to(&outbox, &step("ordered")).await;
    let counts = drained(&relay!(db, IN_ORDER, recorder)).await;
    assert_eq!((counts.delivered, counts.dead, counts.failed), (0, 0, 0));
    assert_eq!(
        each!(db, pool => outbox.unorder(pool, TASK).await).expect("moves"),
        1
    );
    drained(&relay!(db, TASKS, recorder; outbox(&outbox))).await;
    assert_eq!(names(&recorder), ["before", "ordered"]);
}

/// A message with arbitrary fields chosen by a customer.
#[outbox::message(topic = "lab.fields", ordered)]
struct Fields {
    #[serde(flatten)]
    chosen: BTreeMap<String, String>,
    #[outbox(key)]
    customer: i64,
}

#[outbox::message(topic = "lab.dated", version = 20_261_225, from = none)]
struct Dated;

#[outbox::handler]
async fn take_fields(fields: Fields) {
    assert_eq!(fields.chosen["outbox-sealed"], "2026");
}

#[outbox::handler]
async fn take_dated(_: Dated) {}

async fn neither_version_nor_payload_decides_whether_a_message_is_sealed(db: Db) {
    static BOTH: Router = outbox::router![take_fields, take_dated];
    let chosen = [("outbox-sealed".to_owned(), "2026".to_owned())].into();
    db.publish(&Fields {
        chosen,
        customer: 1,
    })
    .await;
    let (sealing, mut tx) = (Keys::named("2026").outbox(&db), db.begin().await);
    sealing.publish(&Dated, &mut tx).await.expect("publishes");
    tx.commit().await;
    assert_eq!(
        drained(&relay!(db, BOTH, (); outbox(&sealing)))
            .await
            .delivered,
        2
    );
}

async fn a_message_that_cannot_be_sealed_is_rejected(db: Db) {
    let task = Task::named("task");
    let cases: [(&dyn Publish, _, _); 2] = [
        (&task, Keys::named("").outbox(&db), "give the key a name"),
        (&task, Keys::named("a\0").outbox(&db), "give the key a name"),
    ];
    let mut tx = db.begin().await;
    for (message, outbox, says) in cases {
        let error = outbox.publish(message, &mut tx).await.expect_err(says);
        assert!(error.to_string().contains(says), "{error}");
    }
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 0);
    let captured = db
        .outbox_builder()
        .captured(true)
        .seal(Keys::named("2026"), outbox::seal::ShortForm::NotSealed);
    assert!(captured.build().expect_err("no relay opens it").is_config());
}

/// A task that must be encrypted.
#[outbox::message(topic = "lab.task", sealed)]
struct Secret {
    name: String,
    number: i64,
}

/// The next version, which does not repeat `sealed`.
#[outbox::message(topic = "lab.task", version = 2, from = Secret)]
struct NewSecret {
    name: String,
}

impl From<Secret> for NewSecret {
    fn from(Secret { name, .. }: Secret) -> Self {
        Self { name }
    }
}

#[derive(outbox::Event)]
enum Confidential<'a> {
    Secret(&'a Secret),
}

async fn a_sealed_type_is_never_stored_unencrypted(db: Db) {
    let name = || "secret".to_owned();
    let secret = Secret {
        name: name(),
        number: 0,
    };
    let (newer, event) = (NewSecret { name: name() }, Confidential::Secret(&secret));
    let messages: [&dyn Publish; 3] = [&secret, &newer, &event];
    let (clear, sealing) = (db.outbox(), Keys::named("2026").outbox(&db));
    let (task, mut tx) = (Task::named("task"), db.begin().await);
    for message in messages {
        let batch = [task.publication(), message.publication()];
        let replacing = message.publication().to(&clear);
        let errors = [
            clear.publish(message, &mut tx).await.map(drop),
            clear.publish_all(batch, &mut tx).await.map(drop),
            replacing.replace("key", &mut tx).await.map(drop),
        ];
        for error in errors {
            let error = error.expect_err("the outbox has no seal");
            assert!(error.is_config(), "{error}");
            assert!(error.to_string().contains("are `sealed`"), "{error}");
        }
        sealing.publish(message, &mut tx).await.expect("publishes");
    }
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 3);
    assert_sealed(&db).await;

    let id = db.publish(&task).await.id;
    let dying = Recorder::new(|_| async { Err(HandlerError::dead_letter("never")) });
    drained(&relay!(db, TASKS, dying)).await;
    let before = row(&db, id).await;
    let refused = each!(db, pool => sealing.dead_letters(pool).redrive_with(id, &secret).await);
    let error = refused.expect_err("the row is not sealed");
    assert!(error.to_string().contains("stored unencrypted"), "{error}");
    assert_eq!(row(&db, id).await, before);
}

async fn a_seal_that_panics_costs_no_attempt(db: Db) {
    let outbox = Keys::named("panics").outbox(&db);
    let id = db.publish_to(&outbox, &Task::named("task")).await.id;
    let counts = drained(&relay!(db, TASKS, Recorder::succeeding(); outbox(&outbox))).await;
    assert_eq!((counts.released, row(&db, id).await.attempts), (1, 0));
}
