//! The text of a handler's error is masked before it is stored, logged or shown.

use std::sync::{Arc, Mutex};

use outbox::{
    HandlerError,
    relay::{DeadLettered, Health},
};
use outbox_tests::{
    Call, Db, Gate, Recorder,
    broker::{Broker, FORWARDS, Forwarding},
    eventually, on_every_database,
    recorder::{OtherTask, Task},
    relay,
    trace::overheard,
    try_relay,
    wait::LONG,
};

on_every_database![
    a_masked_error_text_never_appears_unmasked,
    a_sinks_startup_error_is_masked,
];

const CARD: &str = "4929123456789012";

fn mask(text: &str) -> String {
    assert!(!text.contains("unforeseen"), "the mask does not know this");
    text.replace(CARD, "****")
}

/// An errand fails with a retryable error until `was_seen` is open, and then fails permanently.
fn errands(was_seen: &Gate) -> Recorder {
    let was_seen = was_seen.clone();
    Recorder::new(move |call: Call| {
        let was_seen = was_seen.is_open();
        async move {
            let first = call.delivery.attempt() == 1;
            match call.name.as_str() {
                "panics" if first => panic!("no account of {CARD}"),
                "unforeseen" if first => Err(HandlerError::retry(format!("unforeseen {CARD}"))),
                "fails" if !was_seen => Err(HandlerError::retry(format!("closed to {CARD}"))),
                _ => Err(HandlerError::dead_letter(format!("no account of {CARD}"))),
            }
        }
    })
}

/// The broker accepts no task until `was_seen` is open, and gives a different reason for each.
fn broker(was_seen: &Gate) -> Broker {
    let was_seen = was_seen.clone();
    Broker::new(1, move |messages| {
        let was_seen = was_seen.is_open();
        async move {
            for message in messages {
                let reason = format!("no route for {CARD}");
                let is = |name: &str| message.payload().contains(name);
                match () {
                    () if is("refused") => message.fail(HandlerError::dead_letter(reason)),
                    () if was_seen => message.ack(),
                    () if is("failed") => message.fail(HandlerError::retry(reason)),
                    () if is("unanswered") => message.unanswered(reason),
                    () if is("panics") => panic!("{reason}"),
                    () => message.unavailable(reason),
                }
            }
        }
    })
}

async fn a_masked_error_text_never_appears_unmasked(db: Db) {
    let far = db.clone();
    let run = move || async move {
        let db = far.reopened().await;
        let (errand_seen, task_seen) = (Gate::closed(), Gate::closed());
        let state = Forwarding {
            broker: broker(&task_seen),
            recorder: errands(&errand_seen),
        };
        let told = Arc::new(Mutex::new(Vec::new()));
        let tell = {
            let told = Arc::clone(&told);
            move |died: &DeadLettered| told.lock().expect("not poisoned").push(died.clone())
        };
        let relay = relay!(db, FORWARDS, state; max_attempts(1_000_000), error_text(mask), on_dead_letter(tell))
            .spawn();
        for name in ["fails", "panics", "unforeseen"] {
            let (name, number) = (name.to_owned(), 0);
            db.publish(&OtherTask { name, number }).await;
        }
        for name in ["refused", "failed", "unanswered", "panics", "unavailable"] {
            db.publish(&Task::named(name)).await;
        }
        let health = async || relay.health();
        let degraded = |health: &Health| matches!(health, Health::Degraded(_));
        let health = eventually(LONG, health, degraded).await;
        let failing = async || relay.failing();
        let failing = eventually(LONG, failing, |all| !all.is_empty()).await;
        task_seen.open();
        errand_seen.open();
        eventually(LONG, || db.count("state <> 'dead'"), |left| *left == 0).await;
        relay.shutdown().await.expect("stops");
        let told = told.lock().expect("not poisoned").clone();
        assert_eq!(told.len(), 4, "{told:?}");
        [
            format!("{health:?}"),
            format!("{failing:?}"),
            format!("{told:?}"),
        ]
    };
    let (shown, said) = overheard(run).await;
    let rows = db.rows("1 = 1").await;
    let texts: Vec<_> = rows.iter().flat_map(|row| row.texts()).collect();
    for text in [&shown[..], &[said, format!("{texts:?}")]].concat() {
        assert!(text.contains("****"), "{text}");
        assert!(!text.contains(CARD), "{text}");
    }
    // The masking function panicked, so the message is settled without the error text.
    let unforeseen = rows.iter().find(|row| row.payload.contains("unforeseen"));
    let texts = unforeseen.expect("its row").texts();
    assert!(texts[0].contains("error text omitted"), "{texts:?}");
    assert_eq!(texts[1], "no account of ****");
}

async fn a_sinks_startup_error_is_masked(db: Db) {
    let state = Broker::without("lab.task").state();
    let masked = |_: &str| "masked".to_owned();
    let error = try_relay!(db, FORWARDS, state; error_text(masked)).expect_err("is refused");
    let text = error.to_string();
    assert!(text.contains("masked") && !text.contains("queue"), "{text}");
}
