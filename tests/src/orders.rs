//! Publishers that keep running through faults, and a tally of what happened to their messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
};

use sqlx::AssertSqlSafe;
use tokio::task::JoinSet;

use crate::{
    Db, Recorder, each, eventually,
    recorder::Task,
    wait::{millis, secs},
};

/// Each transaction writes an order, and a task with its number.
#[derive(Debug)]
pub struct Orders {
    progress: Arc<Progress>,
    publishers: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Progress {
    next: AtomicI64,
    committed: Mutex<BTreeSet<i64>>,
    stop: AtomicBool,
}

/// A tally of the orders, and of those that were lost or not handled exactly once.
#[derive(Debug)]
pub struct Account {
    /// Orders in the database.
    pub there: usize,
    /// Orders whose commit was acknowledged to the publisher, but which are neither stored nor handled.
    pub lost_together: usize,
    /// Handled more than once.
    pub handled_again: usize,
    /// Handled, although the order is not in the database.
    pub handled_without_order: usize,
}

impl Orders {
    /// Creates the table, and starts a publisher for each of these handles to the same database.
    pub async fn start(ways: &[Db]) -> Self {
        ways[0]
            .execute("CREATE TABLE orders (number BIGINT PRIMARY KEY)")
            .await;
        let progress = Arc::<Progress>::default();
        let publishers = ways
            .iter()
            .map(|db| publish(db.clone(), Arc::clone(&progress)));
        let publishers = publishers.collect();
        Self {
            progress,
            publishers,
        }
    }

    /// Waits until `orders` more orders are committed.
    pub async fn more(&self, orders: usize) {
        let committed = async || self.progress.committed.lock().expect("not poisoned").len();
        let wanted = committed().await + orders;
        eventually(secs(120), committed, |committed| *committed >= wanted).await;
    }

    /// Stops the publishers, and waits until the relays have emptied the outbox.
    ///
    /// # Panics
    ///
    /// If a stored order's message was not handled.
    pub async fn account(self, db: &Db, recorder: &Recorder) -> Account {
        self.progress.stop.store(true, Relaxed);
        self.publishers.join_all().await;
        // Another node of a cluster may have committed more. A write waits until this node has caught up.
        db.execute("INSERT INTO orders VALUES (-1); DELETE FROM orders WHERE number = -1")
            .await;
        eventually(secs(120), || db.count("1 = 1"), |left| *left == 0).await;
        let there = BTreeSet::from_iter(db.scalars("SELECT number FROM orders").await);
        let mut handled = BTreeMap::<_, usize>::new();
        for call in recorder.calls() {
            *handled.entry(call.number).or_default() += 1;
        }
        let is_unhandled = |number: &&i64| !handled.contains_key(number);
        assert_eq!(
            there.iter().find(is_unhandled),
            None,
            "an order without its message"
        );
        let committed = self.progress.committed.lock().expect("not poisoned");
        Account {
            there: there.len(),
            lost_together: committed.iter().filter(is_unhandled).count(),
            handled_again: handled.values().filter(|times| **times > 1).count(),
            handled_without_order: handled
                .keys()
                .filter(|number| !there.contains(number))
                .count(),
        }
    }
}

async fn publish(db: Db, progress: Arc<Progress>) {
    while !progress.stop.load(Relaxed) {
        let number = progress.next.fetch_add(1, Relaxed);
        if order(&db, number).await.is_ok() {
            progress
                .committed
                .lock()
                .expect("not poisoned")
                .insert(number);
        }
        tokio::time::sleep(millis(10)).await;
    }
}

async fn order(db: &Db, number: i64) -> Result<(), Box<dyn Error + Send + Sync>> {
    let insert = AssertSqlSafe(format!("INSERT INTO orders VALUES ({number})"));
    let task = Task {
        number,
        ..Task::named("order")
    };
    each!(db, pool => {
        let mut tx = pool.begin().await?;
        sqlx::query(insert).persistent(false).execute(&mut *tx).await?;
        task.publish(&mut tx).await?;
        Ok(tx.commit().await?)
    })
}
