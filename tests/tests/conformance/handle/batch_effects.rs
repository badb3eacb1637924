//! Batch handlers that settle individual messages in their own transactions.

use outbox::{
    HandlerError, State,
    handle::{Batch, Item},
};
use outbox_tests::{Db, on_every_database, recorder::Task, relay};

use crate::support::all_delivered;

on_every_database![
    each_message_of_a_batch_can_have_its_own_commit,
    all_messages_of_a_batch_can_share_a_commit,
];

const EFFECTS: &str = "CREATE TABLE effects (what VARCHAR(40) NOT NULL)";

fn effect(task: &Task) -> String {
    format!("INSERT INTO effects VALUES ('{}')", task.name)
}

/// Task names, each of which determines how the transaction of the task's first attempt ends.
const ENDS: [&str; 5] = [
    "commits",
    "forgets",
    "rolls back",
    "fails after",
    "commits too",
];

#[outbox::handler(batch = 10)]
async fn act_each(tasks: Batch<Task>, State(db): State<Db>) -> Vec<Result<(), HandlerError>> {
    let mut outcomes = Vec::new();
    for Item { message, delivery } in tasks {
        let mut tx = db.begin().await;
        if let Err(refused) = delivery.settle_in(&mut tx).await {
            outcomes.push(Err(refused.into()));
            continue;
        }
        tx.execute(&effect(&message)).await;
        outcomes.push(match (&*message.name, delivery.attempt()) {
            // Dropping the transaction rolls it back.
            ("forgets", 1) => Ok(()),
            ("rolls back", 1) => {
                tx.rollback().await;
                Ok(())
            }
            ("fails after", _) => {
                tx.commit().await;
                Err(HandlerError::retry("after the commit"))
            }
            _ => {
                tx.commit().await;
                Ok(())
            }
        });
    }
    outcomes
}

#[outbox::handler(batch = 10)]
async fn act_together(tasks: Batch<Task>, State(db): State<Db>) -> Result<(), HandlerError> {
    let mut tx = db.begin().await;
    for Item { message, delivery } in &tasks {
        delivery.settle_in(&mut tx).await?;
        tx.execute(&effect(message)).await;
    }
    if tasks[0].delivery.attempt() > 1 {
        tx.commit().await;
    }
    Ok(())
}

static EACH: outbox::Router<Db> = outbox::router![act_each];
static TOGETHER: outbox::Router<Db> = outbox::router![act_together];

/// Delivers one task for each way of ending the transaction. Returns the number of failed attempts.
async fn failed(db: &Db, router: &outbox::Router<Db>) -> u64 {
    db.execute(EFFECTS).await;
    db.publish_all(&ENDS.map(Task::named)).await;
    let relay = relay!(db, router, db).spawn();
    all_delivered(db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (5, 0), "{counts:?}");
    for end in ENDS {
        let sql = format!("SELECT COUNT(*) FROM effects WHERE what = '{end}'");
        assert_eq!(db.scalar(&sql).await, 1, "{end}");
    }
    counts.failed
}

async fn each_message_of_a_batch_can_have_its_own_commit(db: Db) {
    assert_eq!(failed(&db, &EACH).await, 2);
}

async fn all_messages_of_a_batch_can_share_a_commit(db: Db) {
    assert_eq!(failed(&db, &TOGETHER).await, 5);
}
