//! Batch handlers: which messages are batched together, and which messages an outcome applies to.

use std::collections::HashSet;

use outbox::{HandlerError, testing::Kit};
use outbox_tests::{
    Db, Gate,
    accounts::{ACCOUNTS_10, ACCOUNTS_TOGETHER, Judge, change},
    crew::{Crew, EACH, IN_TURN, LATE, Outcomes, SMALL, Seen, TOGETHER},
    eventually, on_every_database,
    recorder::Task,
    relay, try_relay,
    wait::{LONG, SAFE_LEASE, millis, secs, within},
};

use crate::support::{all_delivered, insert, insert_expired, row};

on_every_database![
    one_failure_in_a_batch_does_not_affect_the_other_messages,
    only_the_poison_message_of_a_batch_is_dead_lettered,
    batches_are_still_large_after_an_outage,
    a_message_that_may_have_crashed_its_process_is_not_batched,
    a_list_of_another_length_is_a_failure_of_all,
    only_the_undecodable_message_of_a_batch_is_dead_lettered,
    messages_are_not_leased_while_a_batch_fills,
    a_batch_size_above_the_prefetch_limit_is_rejected,
    a_batch_has_at_most_one_message_per_ordered_key,
    a_batch_respects_its_byte_limit,
    shutdown_finishes_or_abandons_a_batch_as_a_whole,
    an_outage_counts_no_attempt,
    a_panic_fails_the_whole_batch,
    a_slow_handler_gets_large_batches,
    a_failed_batch_is_retried_together,
    a_lost_lease_does_not_affect_the_rest_of_the_batch,
];

fn numbers(call: &[Seen]) -> Vec<i64> {
    call.iter().map(|seen| seen.task.number).collect()
}

async fn one_failure_in_a_batch_does_not_affect_the_other_messages(db: Db) {
    db.publish_all(&Task::numbered(10)).await;
    let crew = Crew::judging(|seen| match (seen.task.number, seen.delivery.attempt()) {
        (7, 1) => Err(HandlerError::retry("not now")),
        _ => Ok(()),
    });
    let relay = relay!(db, EACH, crew).spawn();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.failed), (10, 1), "{counts:?}");
    let calls: Vec<_> = crew.calls().iter().map(|call| numbers(call)).collect();
    assert_eq!(calls, [(1..=10).collect(), vec![7]]);
}

async fn only_the_poison_message_of_a_batch_is_dead_lettered(db: Db) {
    db.publish_all(&Task::numbered(99)).await;
    let poison = db.publish(&Task::named("poison")).await.id;
    // This message makes the whole call fail permanently.
    let crew = Crew::judging(|seen| match &*seen.task.name {
        "poison" => Err(HandlerError::dead_letter("refused")),
        _ => Ok(()),
    });
    let relay = relay!(db, TOGETHER, crew).spawn();
    eventually(LONG, || db.count("state <> 'dead'"), |left| *left == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.dead), (99, 1), "{counts:?}");
    assert_eq!(row(&db, poison).await.last_text(), "refused");
    for call in crew.calls() {
        let attempts: HashSet<_> = call.iter().map(|seen| seen.delivery.attempt()).collect();
        assert_eq!(attempts.len(), 1, "{call:?}");
        let most = [100, 25, 6, 1][call[0].delivery.attempt() as usize - 1];
        assert!(call.len() <= most, "{call:?}");
    }
}

async fn batches_are_still_large_after_an_outage(db: Db) {
    db.publish_all(&Task::numbered(100)).await;
    let crew = Crew::judging(|seen| match seen.delivery.attempt() {
        1 => Err(HandlerError::retry_after(secs(600), "no answer")),
        _ => Ok(()),
    });
    let kit = Kit::new(relay!(db, TOGETHER, crew));
    assert_eq!(kit.drain().await.expect("drains").failed, 100);
    // The delay that the handler returned applies to every message of the call.
    kit.advance(secs(300)).await.expect("the clock moves");
    assert_eq!(kit.drain().await.expect("drains").delivered, 0);
    kit.advance(secs(300)).await.expect("the clock moves");
    assert_eq!(kit.drain().await.expect("drains").delivered, 100);
    assert_eq!(crew.sizes(), [100, 25, 25, 25, 25]);
}

async fn a_message_that_may_have_crashed_its_process_is_not_batched(db: Db) {
    let suspects = [
        insert_expired(&db, "one").await,
        insert_expired(&db, "other").await,
    ];
    db.publish_all(&Task::numbered(50)).await;
    let crew = Crew::judging(|_| Ok(()));
    let relay = relay!(db, EACH, crew; lease(SAFE_LEASE)).spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    let calls = crew.calls();
    let is_suspect = |seen: &Seen| suspects.contains(&seen.delivery.id());
    let alone: Vec<_> = calls
        .iter()
        .filter(|call| call.iter().any(is_suspect))
        .collect();
    assert_eq!(alone.len(), 2, "{alone:?}");
    for call in alone {
        assert_eq!((call.len(), call[0].running), (1, 1), "{call:?}");
    }
}

async fn a_list_of_another_length_is_a_failure_of_all(db: Db) {
    let ids = db.publish_all(&Task::numbered(10)).await;
    let crew = Crew::new(|tasks| async move {
        let mut outcomes: Outcomes = tasks.iter().map(|_| Ok(())).collect();
        outcomes.pop();
        outcomes
    });
    let counts = relay!(db, EACH, crew; backoff(secs(60), secs(60)), jitter(0.0))
        .drain()
        .await
        .expect("drains");
    assert_eq!((counts.delivered, counts.failed), (0, 10), "{counts:?}");
    for id in ids {
        let failed = row(&db, id).await;
        let text = "the handler returned 9 outcomes for 10 messages";
        assert_eq!(failed.last_text(), text);
    }
}

async fn only_the_undecodable_message_of_a_batch_is_dead_lettered(db: Db) {
    let crew = Crew::judging(|_| Ok(()));
    let relay = relay!(db, EACH, crew);
    let broken = insert(&db, "", &[]).await;
    let counts = relay.drain().await.expect("drains");
    assert_eq!((counts.dead, crew.calls().len()), (1, 0), "{counts:?}");
    let broken_too = insert(&db, "", &[]).await;
    db.publish_all(&Task::numbered(3)).await;
    let counts = relay.drain().await.expect("drains");
    assert_eq!((counts.delivered, counts.dead), (3, 1), "{counts:?}");
    assert_eq!(crew.sizes(), [3]);
    for id in [broken, broken_too] {
        assert!(row(&db, id).await.last_text().contains("`name`"));
    }
}

async fn messages_are_not_leased_while_a_batch_fills(db: Db) {
    let linger = secs(5);
    assert!(linger > SAFE_LEASE);
    // A drain delivers due messages without waiting for a batch to fill.
    db.publish(&Task::named("drained")).await;
    let drained = relay!(db, LATE, Crew::judging(|_| Ok(()))).drain().await;
    assert_eq!(drained.expect("drains").delivered, 1);
    let crew = Crew::judging(|_| Ok(()));
    let relay = relay!(db, LATE, crew; lease(SAFE_LEASE)).spawn();
    for task in Task::numbered(30) {
        db.publish(&task).await;
        tokio::time::sleep(millis(50)).await;
    }
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (30, 0), "{counts:?}");
    assert_eq!(counts.claimed, 30, "each was claimed once");
    // However late the relay polls, the first message of a call has waited at least `linger`. The clocks have millisecond precision.
    for call in crew.calls() {
        let published = call.iter().map(|seen| seen.delivery.created_at()).min();
        let waited = published.and_then(|at| call[0].at.duration_since(at).ok());
        assert!(
            waited.is_some_and(|waited| waited + millis(5) >= linger),
            "{waited:?}"
        );
    }
}

async fn a_batch_size_above_the_prefetch_limit_is_rejected(db: Db) {
    let crew = Crew::judging(|_| Ok(()));
    let refused = try_relay!(db, TOGETHER, crew; concurrency(8), prefetch(99));
    let refused = refused.expect_err("is refused");
    assert!(refused.is_config(), "{refused}");
    for part in ["`run_all`", "100", "99", "`prefetch`"] {
        assert!(refused.to_string().contains(part), "{refused}");
    }
    let relay = relay!(db, TOGETHER, crew; concurrency(8), prefetch(100));
    db.publish_all(&Task::numbered(100)).await;
    assert_eq!(relay.drain().await.expect("drains").delivered, 100);
    assert_eq!(crew.sizes(), [100]);
}

async fn a_batch_has_at_most_one_message_per_ordered_key(db: Db) {
    change(&db, &ACCOUNTS_10, 1..=30).await;
    let judge = Judge::new(millis(1), |account, number, attempt| {
        match (account, number, attempt) {
            ("c", 3, 1..=2) => Err(HandlerError::retry("not now")),
            _ => Ok(()),
        }
    });
    let relay = relay!(db, ACCOUNTS_TOGETHER, judge).spawn();
    eventually(LONG, async || judge.count(), |count| *count == 300).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.failed), (300, 2), "{counts:?}");
    assert_eq!(judge.violations(), Vec::<String>::new());
    let calls = judge.calls();
    assert!(calls.iter().all(|call| *call <= 5), "{calls:?}");
    assert!(calls.iter().any(|call| *call > 1), "{calls:?}");
}

async fn a_batch_respects_its_byte_limit(db: Db) {
    let named = |bytes: usize| Task::named(&"x".repeat(bytes));
    let mut tasks = vec![named(300); 5];
    tasks.push(named(1_010));
    tasks.extend(vec![named(300); 5]);
    db.publish_all(&tasks).await;
    let crew = Crew::judging(|_| Ok(()));
    let counts = relay!(db, SMALL, crew).drain().await.expect("drains");
    assert_eq!(counts.delivered, 11, "{counts:?}");
    let sizes = |call: &Vec<Seen>| call.iter().map(|seen| seen.task.name.len()).collect();
    let mut calls: Vec<Vec<_>> = crew.calls().iter().map(sizes).collect();
    calls.sort();
    let three = vec![300; 3];
    let expected = [
        vec![300; 2],
        vec![300; 2],
        three.clone(),
        three,
        vec![1_010],
    ];
    assert_eq!(calls, expected);
}

async fn shutdown_finishes_or_abandons_a_batch_as_a_whole(db: Db) {
    for grace in [LONG, millis(200)] {
        let gate = Gate::closed();
        let crew = Crew::gated(&gate);
        db.publish_all(&Task::numbered(5)).await;
        let relay = relay!(db, EACH, crew; grace(grace)).spawn();
        let calls = eventually(LONG, async || crew.calls(), |calls| !calls.is_empty()).await;
        let stop = tokio::spawn(relay.shutdown());
        let delivery = &calls[0][4].delivery;
        if grace == LONG {
            gate.open();
        } else {
            within(LONG, delivery.cancellation().cancelled()).await;
        }
        let counts = within(LONG, stop).await.expect("the task ends");
        let counts = counts.expect("stops");
        let delivered = if grace == LONG { 5 } else { 0 };
        assert_eq!(
            (counts.delivered, counts.failed),
            (delivered, 5 - delivered)
        );
    }
    // All five wait until their leases would have expired.
    assert_eq!(
        db.count(&format!("attempts = 1 AND available_at > {}", db.now()))
            .await,
        5
    );
}

async fn an_outage_counts_no_attempt(db: Db) {
    let unavailable = || Err(HandlerError::unavailable("no search server"));
    for router in [&TOGETHER, &EACH] {
        db.publish_all(&Task::numbered(50)).await;
        let gate = Gate::closed();
        let is_there = gate.clone();
        let crew = Crew::judging(move |_| {
            if is_there.is_open() {
                Ok(())
            } else {
                unavailable()
            }
        });
        // Each message has two attempts, but the handler reports its server as unavailable more often than that.
        let relay = relay!(db, router, crew; max_attempts(2), concurrency(1)).spawn();
        let calls = eventually(LONG, async || crew.sizes(), |calls| calls.len() > 3).await;
        assert_eq!(calls[1..], vec![1; calls.len() - 1], "one finds out");
        gate.open();
        all_delivered(&db).await;
        let counts = relay.shutdown().await.expect("stops");
        assert_eq!((counts.failed, counts.dead), (0, 0), "{counts:?}");
    }
}

async fn a_panic_fails_the_whole_batch(db: Db) {
    db.publish_all(&Task::numbered(4)).await;
    let crew = Crew::judging(|seen| {
        assert!(
            seen.delivery.attempt() > 1 || seen.task.number != 3,
            "broken"
        );
        Ok(())
    });
    let relay = relay!(db, EACH, crew).spawn();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.failed), (4, 4), "{counts:?}");
    assert_eq!(counts.panicked, 1, "{counts:?}");
}

async fn a_slow_handler_gets_large_batches(db: Db) {
    let gate = Gate::closed();
    let pass = gate.clone();
    let crew = Crew::new(move |tasks| {
        let gate = pass.clone();
        async move {
            gate.pass().await;
            tokio::time::sleep(millis(10)).await;
            tasks.iter().map(|_| Ok(())).collect()
        }
    });
    let relay = relay!(db, IN_TURN, crew; prefetch(256)).spawn();
    // While the first call runs, the relay claims the next messages one by one.
    for claimed in 1..=11 {
        db.publish(&Task::named("early")).await;
        let running = || db.count("state = 'processing'");
        eventually(LONG, running, |running| *running == claimed).await;
    }
    db.publish_all(&Task::numbered(300)).await;
    gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    let calls = crew.sizes();
    assert!(calls.len() <= 60, "{calls:?}");
}

async fn a_failed_batch_is_retried_together(db: Db) {
    db.publish_all(&Task::numbered(100)).await;
    let crew = Crew::judging(|_| Err(HandlerError::retry("not now")));
    // Use a long backoff. SQLite has millisecond precision, so a short backoff would allow only a few distinct retry times.
    let relay = relay!(db, TOGETHER, crew; backoff(secs(600), secs(600)));
    assert_eq!(relay.drain().await.expect("drains").failed, 100);
    // The messages were settled with only a few statements.
    let times = "SELECT COUNT(DISTINCT available_at) FROM outbox";
    let times = db.scalar(times).await;
    assert!(times <= 10, "{times}");
}

async fn a_lost_lease_does_not_affect_the_rest_of_the_batch(db: Db) {
    let gate = Gate::closed();
    let crew = Crew::gated(&gate);
    let relay = relay!(db, IN_TURN, crew; lease(secs(6)), prefetch(256)).spawn();
    db.publish_all(&Task::numbered(10)).await;
    eventually(LONG, async || crew.sizes(), |calls| *calls == [10]).await;
    let waiting = db.publish_all(&Task::numbered(10)).await;
    let running = || db.count("state = 'processing'");
    eventually(LONG, running, |running| *running == 20).await;
    let first = waiting.iter().min().expect("there are ten");
    db.execute(&format!(
        "DELETE FROM outbox WHERE id = {}",
        db.uuid(*first)
    ))
    .await;
    // The next renewal detects the lost lease.
    let lost = async || relay.counts().lease_lost;
    eventually(LONG, lost, |lost| *lost > 0).await;
    gate.open();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (19, 1), "{counts:?}");
    assert_eq!(counts.claimed, 20, "{counts:?}");
}
