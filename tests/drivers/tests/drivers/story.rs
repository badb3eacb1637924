//! What holds on every driver.

use outbox_tests::{Db, eventually, wait::LONG};

/// What a driver could break on its way.
pub(crate) const TEXT: &str = "it's \\ \"quoted\",\n ü 🐚 $1 ? ?1 :a %s {}";

pub(crate) static INBOX: outbox::inbox::Inbox = outbox::inbox::Inbox::new("story");

/// The application's own statement.
pub(crate) const PAY: &str = "INSERT INTO payments VALUES ('paid')";

pub(crate) async fn prepare(db: &Db) {
    db.execute("CREATE TABLE payments (what VARCHAR(20) NOT NULL)")
        .await;
}

/// How many payments and messages there are.
pub(crate) async fn rows(db: &Db) -> (i64, i64) {
    let payments = db.scalar("SELECT COUNT(*) FROM payments").await;
    (payments, db.count("1 = 1").await)
}

pub(crate) async fn is_delivered(db: &Db) {
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
}

/// Tells it. `$in_tx!(db, commit, |tx| { .. })` pays, and runs the block, in a transaction of the driver's, which it commits or
/// rolls back; `$ask!(tx, |tx| ..)` calls the library there.
macro_rules! story {
    ($db:expr, $in_tx:ident, $ask:ident) => {{
        use std::time::Duration;

        use outbox::{HandlerError, Outbox, operator::{Cancellation, MessageState, Rescheduling}, publish::Fate, testing};
        use outbox_tests::{
            Call, each,
            recorder::{Recorder, TASKS, Task},
            relay,
        };

        use crate::story::{INBOX, TEXT, is_delivered, prepare, rows};

        const AN_HOUR: Duration = Duration::from_hours(1);
        let db = $db;
        prepare(&db).await;
        let (task, outbox) = (Task::named(TEXT), Outbox::default());

        // The payment and the message are there together, or not at all.
        $in_tx!(&db, false, |tx| {
            $ask!(tx, |tx| task.publish(tx)).expect("publishes");
        });
        assert_eq!(rows(&db).await, (0, 0));
        let id = $in_tx!(&db, true, |tx| { $ask!(tx, |tx| task.publish(tx)).expect("publishes").id });
        assert_eq!(rows(&db).await, (1, 1));

        $in_tx!(&db, true, |tx| {
            // What is there already is named.
            let again = $ask!(tx, |tx| task.publication().id(id).publish(tx)).expect("publishes");
            let state = MessageState::Pending;
            assert_eq!(again.fate, Fate::Duplicate { id, state });
            let keyed = Task::named("keyed");
            let first = $ask!(tx, |tx| {
                keyed.publication().dedup_key(TEXT, Duration::ZERO).expires_in(AN_HOUR).publish(tx)
            });
            let first = first.expect("publishes");
            assert_eq!(first.fate, Fate::New);
            let second = $ask!(tx, |tx| keyed.publication().dedup_key(TEXT, Duration::ZERO).publish(tx));
            let there = Fate::Duplicate { id: first.id, state };
            assert_eq!(second.expect("publishes").fate, there);
            let third = $ask!(tx, |tx| keyed.publication().replace("replaced", tx));
            let id = third.expect("publishes").id();
            let replaced = $ask!(tx, |tx| task.publication().replace("replaced", tx));
            assert_eq!(replaced.expect("replaces"), outbox::publish::Replacement::Replaced { id });
            let seen = $ask!(enlisted tx, |tx| testing::undelivered::<Task>(tx)).expect("reads");
            assert_eq!((seen[2].id, &*seen[2].name), (id, TEXT));
            $ask!(tx, |tx| outbox.cancel(id, tx)).expect("cancels");

            // Many at once, in their order.
            let many = Task::numbered(3);
            let many = $ask!(tx, |tx| Task::publish_all(&many, tx)).expect("publishes");
            assert!(many.iter().all(|published| published.fate == Fate::New));

            // The test kit sees them, and what waits can be changed.
            let put_off = $ask!(tx, |tx| outbox.reschedule(first.id, AN_HOUR, tx));
            assert_eq!(put_off.expect("reschedules"), Rescheduling::Rescheduled);
            let seen = $ask!(enlisted tx, |tx| testing::undelivered::<Task>(tx)).expect("reads");
            let names: Vec<_> = seen.iter().map(|task| &*task.name).collect();
            assert_eq!(names, [TEXT, "keyed", "task", "task", "task"]);
            assert_eq!((seen[1].dedup_key.as_deref(), seen[1].key.as_deref()), (Some(TEXT), Some("keyed")));
            assert!(seen[1].delay > AN_HOUR / 2, "{:?}", seen[1].delay);
            assert!(seen[1].headers.is_empty(), "{:?}", seen[1].headers);
            let cancelled = $ask!(tx, |tx| outbox.cancel(first.id, tx));
            assert_eq!(cancelled.expect("cancels"), Cancellation::Cancelled);
            let cancelled = $ask!(tx, |tx| outbox.cancel(first.id, tx));
            assert_eq!(cancelled.expect("answers"), Cancellation::Gone);
        });
        assert_eq!(rows(&db).await, (2, 4));

        // The expiry of a rescheduled message counts from its new due time.
        $in_tx!(&db, true, |tx| {
            let expiring = $ask!(tx, |tx| task.publication().expires_in(AN_HOUR).publish(tx));
            let id = expiring.expect("publishes").id;
            $ask!(tx, |tx| outbox.reschedule(id, AN_HOUR, tx)).expect("reschedules");
        });
        let moved = "expires_after_ms = 3600000 AND expires_from = available_at AND available_at > created_at";
        assert_eq!(db.count(moved).await, 1);
        db.execute(&format!("DELETE FROM outbox WHERE {moved}")).await;

        // `replace` moves a time, and supersedes a message that has failed.
        let later = std::time::SystemTime::now() + AN_HOUR;
        let earlier = $in_tx!(&db, true, |tx| {
            $ask!(tx, |tx| task.publication().replace("latest", tx)).expect("publishes");
            $ask!(tx, |tx| task.publication().at(later).replace("latest", tx)).expect("replaces").id()
        });
        let latest = "dedup_key = 'latest'";
        assert_eq!(db.count(&format!("{latest} AND available_at > created_at")).await, 1);
        db.execute(&format!("UPDATE outbox SET attempts = 1 WHERE {latest}")).await;
        let second = $in_tx!(&db, true, |tx| { $ask!(tx, |tx| task.publication().replace("latest", tx)).expect("replaces") });
        assert_eq!(second, outbox::publish::Replacement::Superseded { id: second.id(), earlier });
        assert!(db.row(earlier).await.is_none());

        // The only subscriber's delivered copy holds its key against a period, but not against a period of zero.
        let delivered = "subscriber = 'mailer', message_id = id, copies = 1, state = 'delivered'";
        db.execute(&format!("UPDATE outbox SET {delivered} WHERE {latest}")).await;
        let is_told = !db.has_snapshot_isolation().await;
        $in_tx!(&db, false, |tx| {
            let again = $ask!(tx, |tx| task.publication().dedup_key("latest", AN_HOUR).publish(tx)).expect("publishes");
            assert_eq!(again.fate == Fate::Duplicate { id: second.id(), state: MessageState::Delivered }, is_told);
        });
        $in_tx!(&db, false, |tx| {
            let again = $ask!(tx, |tx| task.publication().dedup_key("latest", Duration::ZERO).publish(tx));
            assert_eq!(again.expect("publishes").fate, Fate::New);
        });
        db.execute(&format!("DELETE FROM outbox WHERE {latest}")).await;

        // A relay that hardly ever polls hears of the commit.
        let recorder = Recorder::succeeding();
        let relay = match &db {
            outbox_tests::Db::Postgres(_) => {
                relay!(db, TASKS, recorder; poll_interval(AN_HOUR), listener(db.url())).spawn()
            }
            // Without a listener it notices by itself what the file or this process has published.
            _ => relay!(db, TASKS, recorder; poll_interval(AN_HOUR)).spawn(),
        };
        is_delivered(&db).await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        $in_tx!(&db, true, |tx| {
            $ask!(tx, |tx| task.publish(tx)).expect("publishes");
        });
        is_delivered(&db).await;
        relay.shutdown().await.expect("stops");

        // A handler's message is settled by the same transactions, and an inbox takes them.
        each!(db, pool => outbox.migrate_inbox(pool).await).expect("there is an inbox");
        let (started, mut deliveries) = tokio::sync::mpsc::unbounded_channel();
        let handler = Recorder::new(move |call: Call| {
            let (done, settled) = tokio::sync::oneshot::channel::<()>();
            let _ = started.send((call.delivery, done));
            async move {
                let _ = settled.await;
                Err(HandlerError::retry("after the commit"))
            }
        });
        let settling = relay!(db, TASKS, handler).spawn();
        $in_tx!(&db, true, |tx| {
            $ask!(tx, |tx| task.publish(tx)).expect("publishes");
        });
        let (delivery, done) = deliveries.recv().await.expect("a delivery");
        $in_tx!(&db, true, |tx| {
            $ask!(tx, |tx| delivery.settle_in(tx)).expect("settles");
            for is_first in [true, false] {
                let received = $ask!(tx, |tx| INBOX.receive(&delivery, tx)).expect("receives");
                assert_eq!(received.is_first(), is_first);
            }
        });
        done.send(()).expect("it still runs");
        is_delivered(&db).await;
        let counts = settling.shutdown().await.expect("stops");
        assert_eq!((counts.delivered, counts.failed), (1, 0), "{counts:?}");
        let names: Vec<_> = recorder.calls().into_iter().map(|call| call.name).collect();
        assert_eq!((names.len(), &*names[4]), (5, TEXT));
        assert_eq!(names.iter().filter(|name| *name == TEXT).count(), 2);
        db.remove().await;
    }};
}
pub(crate) use story;

/// Asks where the driver is async.
macro_rules! ask {
    ($tx:ident, |$lent:ident| $call:expr) => {{
        let $lent = &mut *$tx;
        $call.await
    }};
    (enlisted $tx:ident, |$enlisted:ident| $call:expr) => {{
        use outbox::publish::Enlist as _;
        let mut enlisted = $tx.enlist().expect("a transaction is open");
        let $enlisted = &mut enlisted;
        $call.await
    }};
}
pub(crate) use ask;

/// Runs the block in a transaction that is open, and ends it.
macro_rules! ended {
    ($open:ident, $commit:literal, |$tx:ident| $work:block) => {{
        let $tx = &mut $open;
        let done = $work;
        if $commit {
            $open.commit().await.expect("commits")
        } else {
            $open.rollback().await.expect("rolls back")
        }
        done
    }};
}
pub(crate) use ended;
