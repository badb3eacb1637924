//! `testing::explore` catches handlers with planted faults, and passes their corrections.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use outbox::{
    Delivery, HandlerError, Relay, Router, State,
    inbox::Inbox,
    router,
    testing::{self, ExploreError, Explored, Kit},
};
use outbox_tests::{Db, each, on_every_database};

on_every_database! {
    a_counter_needs_the_handlers_transaction,
    a_repeat_that_dies_of_a_unique_key_needs_an_upsert,
    an_external_call_before_the_transaction_needs_an_idempotency_key,
    remembering_the_last_id_is_no_inbox,
    a_message_that_a_handler_publishes_belongs_in_its_transaction,
    the_last_write_wins_only_in_an_ordered_topic,
    a_cancellation_needs_the_order_group_of_its_order,
    a_late_repeat_must_not_revive_a_cancelled_order,
    a_subscriber_must_wait_for_the_row_of_another,
    a_batch_handler_needs_an_inbox_too,
}

#[derive(Clone)]
struct App {
    db: Db,
    /// Selects the corrected code in a handler.
    is_fixed: bool,
    /// The idempotency keys that an external service has accepted.
    charges: Arc<Mutex<BTreeSet<uuid::Uuid>>>,
}

type Handled = Result<(), HandlerError>;

impl App {
    /// Writes in the transaction that settles the message.
    async fn once(&self, delivery: &Delivery, sql: &str) -> Handled {
        let mut tx = self.db.begin().await;
        delivery.settle_in(&mut tx).await?;
        tx.execute(sql).await;
        Ok(tx.try_commit().await?)
    }

    async fn with_inbox(&self, id: &str, sql: &str) -> Handled {
        let mut tx = self.db.begin().await;
        if Inbox::new("shop")
            .beside(&self.db.outbox())
            .receive(id, &mut tx)
            .await?
            .is_first()
        {
            tx.execute(sql).await;
        }
        Ok(tx.try_commit().await?)
    }
}

macro_rules! messages {
    ($($name:ident($($argument:tt)*);)*) => {$(
        #[outbox::message($($argument)*)]
        struct $name(#[outbox(key)] i64, i64);
    )*};
}

messages! {
    Placed(topic = "placed");
    Cancelled(topic = "cancelled");
    PlacedInOrder(topic = "placed.ordered", ordered(group = "orders"));
    CancelledInOrder(topic = "cancelled.ordered", ordered(group = "orders"));
}

const ADD: &str = "UPDATE facts SET amount = amount + 1 WHERE id = 0";

fn set(amount: i64) -> String {
    format!("UPDATE facts SET amount = {amount} WHERE id = 0")
}

/// Explores one message for each of these topics, all with the key 7. Plain SQL publishes them.
async fn explore(
    db: &Db,
    router: &Router<App>,
    topics: &[&str],
    is_fixed: bool,
) -> Result<Explored, ExploreError> {
    db.execute(
        "CREATE TABLE IF NOT EXISTS facts (id BIGINT PRIMARY KEY, amount BIGINT, last_id TEXT)",
    )
    .await;
    each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("creates the inbox");
    let scenario = async || {
        db.execute("DELETE FROM outbox; DELETE FROM outbox_inbox; DELETE FROM facts; INSERT INTO facts VALUES (0, 0, '')").await;
        let app = App {
            db: db.clone(),
            is_fixed,
            charges: Arc::default(),
        };
        let relay = each!(db, pool => Relay::builder("lab", pool, router))
            .outbox(&db.outbox())
            .max_attempts(4)
            .state(app.clone());
        let (kit, key) = (
            Kit::new(relay.build().await.expect("builds")),
            db.pick("key", "`key`", "key"),
        );
        for (n, topic) in (1..).zip(topics) {
            db.execute(&format!(
                "INSERT INTO outbox (topic, {key}, payload) VALUES ('{topic}', '7', '[7, {n}]')"
            ))
            .await;
        }
        (kit, app)
    };
    let observe = async |app: App| {
        let amounts = app.db.scalars("SELECT amount FROM facts ORDER BY id").await;
        (amounts, app.charges.lock().expect("not poisoned").len())
    };
    testing::explore(scenario, observe).await
}

async fn assert_caught(
    db: &Db,
    router: &Router<App>,
    topics: &[&str],
    change: &str,
    fix: &str,
) -> String {
    let error = explore(db, router, topics, false)
        .await
        .expect_err("the fault is caught");
    let ExploreError::Differs(difference) = &error else {
        panic!("{error}")
    };
    assert_eq!(
        difference.change.replace(" (key \"7\")", ""),
        change,
        "{error}"
    );
    assert!(difference.fix.contains(fix), "{error}");
    error.to_string()
}

async fn assert_passes(db: &Db, router: &Router<App>, topics: &[&str]) {
    let explored = explore(db, router, topics, true)
        .await
        .expect("the correction passes");
    assert!(explored.is_complete() && explored.tried > 0, "{explored:?}");
    assert_eq!((explored.dead_letters, explored.undelivered), (0, 0));
}

const TWICE: &str = "#1 `placed` is delivered twice";

async fn a_counter_needs_the_handlers_transaction(db: Db) {
    #[outbox::handler]
    async fn count(_: Placed, State(app): State<App>, delivery: Delivery) -> Handled {
        if app.is_fixed {
            return app.once(&delivery, ADD).await;
        }
        app.db.execute(ADD).await;
        Ok(())
    }
    static ROUTER: Router<App> = router![count];
    assert_caught(&db, &ROUTER, &["placed"; 2], TWICE, "Delivery::begin").await;
    assert_passes(&db, &ROUTER, &["placed"; 2]).await;
}

async fn a_repeat_that_dies_of_a_unique_key_needs_an_upsert(db: Db) {
    #[outbox::handler]
    async fn insert(_: Placed, State(app): State<App>) -> Handled {
        let sql = if app.is_fixed {
            "INSERT INTO facts (id, amount) SELECT 7, 1 WHERE NOT EXISTS (SELECT 1 FROM facts WHERE id = 7)"
        } else {
            "INSERT INTO facts (id, amount) VALUES (7, 1)"
        };
        Ok(each!(app.db, pool => sqlx::raw_sql(sql).execute(pool).await.map(drop))?)
    }
    static ROUTER: Router<App> = router![insert];
    let report = assert_caught(&db, &ROUTER, &["placed"], TWICE, "inbox").await;
    assert!(
        report.contains("observed: ([0, 1], 0), and dead letters in [\"placed\"]"),
        "{report}"
    );
    assert_passes(&db, &ROUTER, &["placed"]).await;
}

async fn an_external_call_before_the_transaction_needs_an_idempotency_key(db: Db) {
    #[outbox::handler]
    async fn charge(_: Placed, State(app): State<App>, delivery: Delivery) -> Handled {
        let key = if app.is_fixed {
            delivery.id()
        } else {
            uuid::Uuid::new_v4()
        };
        app.charges.lock().expect("not poisoned").insert(key);
        app.once(&delivery, ADD).await
    }
    static ROUTER: Router<App> = router![charge];
    assert_caught(&db, &ROUTER, &["placed"], TWICE, "idempotency key").await;
    assert_passes(&db, &ROUTER, &["placed"]).await;
}

async fn remembering_the_last_id_is_no_inbox(db: Db) {
    #[outbox::handler]
    async fn count(_: PlacedInOrder, State(app): State<App>, delivery: Delivery) -> Handled {
        let id = delivery.id().to_string();
        if app.is_fixed {
            return app.with_inbox(&id, ADD).await;
        }
        app.db
            .execute(&format!(
                "UPDATE facts SET amount = amount + 1, last_id = '{id}' WHERE last_id <> '{id}'"
            ))
            .await;
        Ok(())
    }
    static ROUTER: Router<App> = router![count];
    let change = "#1 `placed.ordered` is delivered again after #2 `placed.ordered`";
    assert_caught(&db, &ROUTER, &["placed.ordered"; 2], change, "inbox").await;
    assert_passes(&db, &ROUTER, &["placed.ordered"; 2]).await;
}

async fn a_message_that_a_handler_publishes_belongs_in_its_transaction(db: Db) {
    #[outbox::handler]
    async fn reject(order: Placed, State(app): State<App>, delivery: Delivery) -> Handled {
        let mut tx = app.db.begin().await;
        if app.is_fixed {
            delivery.settle_in(&mut tx).await?;
        }
        app.db
            .outbox()
            .publish(&Cancelled(order.0, 0), &mut tx)
            .await?;
        Ok(tx.try_commit().await?)
    }
    #[outbox::handler]
    async fn refund(_: Cancelled, State(app): State<App>, delivery: Delivery) -> Handled {
        app.once(&delivery, ADD).await
    }
    static ROUTER: Router<App> = router![reject, refund];
    assert_caught(
        &db,
        &ROUTER,
        &["placed"],
        TWICE,
        "publish in the transaction",
    )
    .await;
    assert_passes(&db, &ROUTER, &["placed"]).await;
}

macro_rules! setters {
    ($($name:ident: $message:ident),*) => {
        $(
            #[outbox::handler]
            async fn $name(message: $message, State(app): State<App>) {
                app.db.execute(&set(message.1)).await;
            }
        )*
        static SETTERS: Router<App> = router![$($name),*];
    };
}

setters!(place: Placed, cancel: Cancelled, place_in_order: PlacedInOrder, cancel_in_order: CancelledInOrder);

async fn the_last_write_wins_only_in_an_ordered_topic(db: Db) {
    assert_caught(
        &db,
        &SETTERS,
        &["placed"; 3],
        "#3 `placed` overtakes #2 `placed`",
        "the message `ordered`",
    )
    .await;
    assert_passes(&db, &SETTERS, &["placed.ordered"; 3]).await;
}

async fn a_cancellation_needs_the_order_group_of_its_order(db: Db) {
    const REPORT: &str = r#"the result changes if #2 `cancelled` (key "7") overtakes #1 `placed` (key "7")
  schedule:
    #2 `cancelled` (key "7") to `cancel`: delivered
    #1 `placed` (key "7") to `place`: delivered
  expected: ([2], 0)
  observed: ([1], 0)
  fix: put both topics into one order group, with `ordered(group = "...")`"#;
    let report = assert_caught(
        &db,
        &SETTERS,
        &["placed", "cancelled"],
        "#2 `cancelled` overtakes #1 `placed`",
        "order group",
    )
    .await;
    assert_eq!(report, REPORT);
    assert_passes(&db, &SETTERS, &["placed.ordered", "cancelled.ordered"]).await;
}

async fn a_late_repeat_must_not_revive_a_cancelled_order(db: Db) {
    #[outbox::handler]
    async fn open(_: Placed, State(app): State<App>) {
        app.db
            .execute(&(set(1) + if app.is_fixed { " AND amount = 0" } else { "" }))
            .await;
    }
    #[outbox::handler]
    async fn close(_: Cancelled, State(app): State<App>) -> Handled {
        match app.db.execute(&(set(2) + " AND amount > 0")).await {
            0 => Err(HandlerError::retry("the order has not arrived yet")),
            _ => Ok(()),
        }
    }
    static ROUTER: Router<App> = router![open, close];
    let change = "#1 `placed` is delivered again after #2 `cancelled`";
    assert_caught(
        &db,
        &ROUTER,
        &["placed", "cancelled"],
        change,
        "Delivery::begin",
    )
    .await;
    assert_passes(&db, &ROUTER, &["placed", "cancelled"]).await;
}

async fn a_subscriber_must_wait_for_the_row_of_another(db: Db) {
    #[outbox::handler]
    async fn bill(_: PlacedInOrder, State(app): State<App>, delivery: Delivery) -> Handled {
        app.once(&delivery, "INSERT INTO facts (id, amount) VALUES (7, 0)")
            .await
    }
    #[outbox::handler(subscriber = "mailer")]
    async fn mail(_: PlacedInOrder, State(app): State<App>) -> Handled {
        match app
            .db
            .execute("UPDATE facts SET amount = 1 WHERE id = 7")
            .await
        {
            0 if app.is_fixed => Err(HandlerError::retry("there is no bill yet")),
            _ => Ok(()),
        }
    }
    static ROUTER: Router<App> = router![bill, mail];
    let change = "#2 `placed.ordered@mailer` overtakes #1 `placed.ordered`";
    assert_caught(
        &db,
        &ROUTER,
        &["placed.ordered"],
        change,
        "subscribers never wait",
    )
    .await;
    assert_passes(&db, &ROUTER, &["placed.ordered"]).await;
}

async fn a_batch_handler_needs_an_inbox_too(db: Db) {
    #[outbox::handler(batch = 10)]
    async fn count(orders: Vec<Placed>, State(app): State<App>) -> Handled {
        for order in orders {
            if app.is_fixed {
                app.with_inbox(&order.1.to_string(), ADD).await?;
            } else {
                app.db.execute(ADD).await;
            }
        }
        Ok(())
    }
    static ROUTER: Router<App> = router![count];
    assert_caught(&db, &ROUTER, &["placed"; 2], TWICE, "inbox").await;
    assert_passes(&db, &ROUTER, &["placed"; 2]).await;
}
