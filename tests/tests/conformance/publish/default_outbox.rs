//! A program sets its default outbox. The default belongs to the process, so a test that sets it needs one of its own.

use outbox::{
    Outbox, Relay,
    seal::{Seal, SealError, Sealed, ShortForm},
    testing::{self, Kit},
};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    process::has_run_in_own_process,
    recorder::{TASKS, Task},
};

on_every_database![
    the_short_forms_use_the_outbox_that_was_set,
    the_short_form_seals_if_the_builder_says_so,
    the_error_for_a_missing_table_names_another_table_first,
];

async fn the_short_forms_use_the_outbox_that_was_set(db: Db) {
    if has_run_in_own_process() {
        return;
    }
    let (recorder, task) = (Recorder::succeeding(), Task::named("task"));
    // The explicit forms are no use of the default.
    let explicit = db.outbox_builder().build().expect("valid");
    db.publish_to(&explicit, &task).await;
    let builder = each!(db, pool => Relay::builder("lab", pool, &TASKS)).outbox(&explicit);
    let relay = builder
        .state(recorder.clone())
        .build()
        .await
        .expect("builds");
    assert_eq!(relay.drain().await.expect("drains").delivered, 1);
    let report = each!(db, pool => TASKS.rehearse(pool).outbox(&explicit).await);
    assert!(report.expect("rehearses").is_clean());
    for _ in 0..2 {
        let outbox = db
            .outbox_builder()
            .table("messages")
            .build()
            .expect("valid");
        outbox.set_default().expect("unused or equal");
    }
    let relay = each!(db, pool => {
        outbox::migrate(pool).await.expect("migrates");
        outbox::check(pool).await.expect("is migrated");
        let mut tx = pool.begin().await.expect("begins");
        task.publish(&mut tx).await.expect("publishes");
        Task::publish_all([&task], &mut tx).await.expect("publishes");
        assert_eq!(testing::undelivered::<Task>(&mut tx).await.expect("reads").len(), 2);
        tx.commit().await.expect("commits");
        Relay::builder("lab", pool, &TASKS).state(recorder).build().await.expect("builds")
    });
    assert_eq!(db.scalar("SELECT count(*) FROM messages").await, 2);
    assert_eq!(
        Kit::new(relay).settle().await.expect("settles").delivered,
        2
    );
}

async fn the_error_for_a_missing_table_names_another_table_first(db: Db) {
    let missing = db.outbox_builder().table("missing").build().expect("valid");
    let errors = each!(db, pool => {
        let checked = missing.check(pool).await.expect_err("no table");
        let mut tx = pool.begin().await.expect("begins");
        [checked, missing.publish(&Task::named("task"), &mut tx).await.expect_err("no table")]
    });
    for text in errors.map(|error| error.to_string()) {
        let (_, rest) = text.split_once("set_default").expect(&text);
        assert!(rest.contains("outbox::migrate"), "{text}");
    }
}

#[test]
fn the_default_cannot_change_after_its_first_use() {
    if has_run_in_own_process() {
        return;
    }
    Outbox::default().set_default().expect("equal");
    let other = Outbox::builder().table("messages").build().expect("valid");
    let error = other.set_default().expect_err("too late");
    assert!(
        error.is_config() && error.to_string().contains("`table`"),
        "{error}"
    );
}

struct Xor(u8);

impl Seal for Xor {
    fn seal(&self, _: &str, payload: &[u8]) -> Result<Sealed, SealError> {
        Ok(Sealed {
            key_name: "key".to_owned(),
            bytes: payload.iter().map(|byte| byte ^ self.0).collect(),
        })
    }

    fn open(&self, topic: &str, sealed: Sealed) -> Result<Vec<u8>, SealError> {
        Ok(self.seal(topic, &sealed.bytes)?.bytes)
    }
}

async fn the_short_form_seals_if_the_builder_says_so(db: Db) {
    if has_run_in_own_process() {
        return;
    }
    // This one must leave the default alone.
    db.outbox_builder()
        .seal(Xor(1), ShortForm::NotSealed)
        .build()
        .expect("valid");
    db.outbox_builder()
        .seal(Xor(2), ShortForm::Sealed)
        .build()
        .expect("valid");
    let mut tx = db.begin().await;
    Task::named("secret")
        .publish(&mut tx)
        .await
        .expect("publishes");
    tx.commit().await;
    assert_eq!(db.count("sealed").await, 1);
    let recorder = Recorder::succeeding();
    let builder = each!(db, pool => Relay::builder("lab", pool, &TASKS));
    let relay = builder
        .state(recorder.clone())
        .build()
        .await
        .expect("builds");
    relay.drain().await.expect("drains");
    assert_eq!(recorder.calls()[0].name, "secret");
}

#[test]
fn a_sealed_default_can_be_set_again_only_with_the_same_key() {
    if has_run_in_own_process() {
        return;
    }
    let set = |key| Outbox::builder().seal(Xor(key), ShortForm::Sealed).build();
    assert_eq!([1, 1, 2].map(|key| set(key).is_ok()), [true, true, false]);
    assert!(
        Outbox::builder()
            .build()
            .expect("valid")
            .set_default()
            .is_err()
    );
}
