//! The detail of an error is stored with the message, and appears nowhere else. A sealed payload appears in no error.

use std::sync::{Arc, Mutex};

use outbox::{HandlerError, Outbox, Router, relay::DeadLettered};
use outbox_tests::{
    Db,
    accounts::AccountChanged,
    broker::{Broker, Forwarding},
    eventually,
    keys::Keys,
    on_every_database,
    recorder::{OtherTask, Recorder, Task, run_errand},
    relay,
    trace::overheard,
    wait::LONG,
};

on_every_database![
    a_detail_is_masked_and_stored_but_not_reported,
    a_detail_is_not_stored_for_a_sealed_message,
    an_error_that_quotes_a_sealed_payload_is_masked,
    a_sealed_value_is_masked_if_it_was_escaped_regrouped_or_cut,
    the_error_of_a_decoder_is_not_logged,
];

const CARD: &str = "4929123456789012";

/// A forward, a forward of an ordered topic, and a handler.
static ROUTER: Router<Forwarding> =
    outbox::router![Task => Broker, AccountChanged => Broker, run_errand];

/// The 500-byte limit falls in the middle of the card number.
fn refusal() -> HandlerError {
    let detail = format!("echo{}{CARD}{}", "x".repeat(488), "y".repeat(100));
    HandlerError::retry("refused").detail(detail)
}

/// Fails one message of each route twice. Returns the stored errors, and everything that was logged or reported.
async fn fail_all(db: &Db, outbox: fn(&Db) -> Outbox) -> (Vec<String>, String) {
    let far = db.clone();
    let (reported, logged) = overheard(move || async move {
        let db = far.reopened().await;
        let outbox = outbox(&db);
        let (name, account) = ("handled".to_owned(), "a".to_owned());
        db.publish_to(&outbox, &Task::named("forwarded")).await;
        db.publish_to(&outbox, &OtherTask { name, number: 0 }).await;
        db.publish_to(&outbox, &AccountChanged { account, number: 1 }).await;
        let state = Forwarding {
            broker: Broker::new(1, |messages| async {
                messages.into_iter().for_each(|message| message.fail(refusal()));
            }),
            recorder: Recorder::new(|_| async { Err::<(), _>(refusal()) }),
        };
        let reported = Arc::new(Mutex::new(String::new()));
        let report = {
            let reported = Arc::clone(&reported);
            move |died: &DeadLettered| reported.lock().expect("not poisoned").push_str(&died.reason)
        };
        let mask = |text: &str| text.replace(CARD, "****");
        let relay = relay!(db, ROUTER, state; outbox(&outbox), max_attempts(2), error_text(mask), on_dead_letter(report));
        let relay = relay.spawn();
        eventually(LONG, async || relay.counts().dead, |dead| *dead == 3).await;
        relay.shutdown().await.expect("stops");
        reported.lock().expect("not poisoned").clone()
    })
    .await;
    let rows = db.rows("state = 'dead'").await;
    let stored = rows.iter().flat_map(|row| row.texts()).map(str::to_owned);
    (stored.collect(), reported + &logged)
}

async fn a_detail_is_masked_and_stored_but_not_reported(db: Db) {
    let (stored, reported) = fail_all(&db, Db::outbox).await;
    let expected = format!("refused: echo{}****yyyy", "x".repeat(488));
    assert_eq!(stored, vec![expected; 6]);
    assert!(
        reported.contains("dead letter") && reported.contains("refused"),
        "{reported}"
    );
    assert!(!reported.contains("echo"), "{reported}");
}

async fn a_detail_is_not_stored_for_a_sealed_message(db: Db) {
    let (stored, reported) = fail_all(&db, |db| Keys::named("one").outbox(db)).await;
    assert_eq!(stored, ["refused"; 6]);
    assert!(!reported.contains("echo"), "{reported}");
}

/// The stored errors of all dead letters.
async fn stored_errors(db: &Db) -> String {
    let letters = outbox_tests::each!(db, pool => db.outbox().dead_letters(pool).list().await);
    let errors = letters
        .expect("lists")
        .into_iter()
        .flat_map(|letter| letter.errors);
    errors.map(|error| error.text + "\n").collect()
}

async fn an_error_that_quotes_a_sealed_payload_is_masked(db: Db) {
    const OTHER_CARD: &str = "5500 0000 0000 0004";
    let far = db.clone();
    let ((), logged) = overheard(move || async move {
        let db = far.reopened().await;
        let outbox = Keys::named("2026").outbox(&db);
        for card in [CARD, OTHER_CARD] {
            db.publish_to(&outbox, &Task::named(card)).await;
        }
        db.publish_to(
            &outbox,
            &OtherTask {
                name: CARD.to_owned(),
                number: 0,
            },
        )
        .await;
        let state = Forwarding {
            // Each message gets an error that quotes all payloads of the call.
            broker: Broker::new(10, |messages| async {
                let all = String::from_iter(messages.iter().map(|message| message.payload()));
                for message in messages {
                    message.fail(HandlerError::dead_letter(format!("refused {all}")));
                }
            }),
            recorder: Recorder::new(|_| async {
                let in_url = String::from_iter(CARD.bytes().map(|byte| format!("%{byte:02X}")));
                let text = format!("refused {CARD} at /cards?number={in_url}");
                Err::<(), _>(HandlerError::dead_letter(text))
            }),
        };
        let relay = relay!(db, ROUTER, state; outbox(&outbox)).spawn();
        eventually(LONG, async || relay.counts().dead, |dead| *dead == 3).await;
        relay.shutdown().await.expect("stops");
    })
    .await;
    let stored = stored_errors(&db).await;
    assert_eq!(stored.matches("refused").count(), 3, "{stored}");
    for text in [stored, logged] {
        assert!(text.contains("refused ***"), "{text}");
        assert!(
            !text.contains(CARD) && !text.contains("5500 0000") && !text.contains("%3"),
            "{text}"
        );
    }
}

/// Keeps its JSON as it is, like a payload that a source has received.
#[outbox::message(topic = "lab.person", read_elsewhere)]
struct Person {
    details: Box<serde_json::value::RawValue>,
}

#[outbox::handler]
async fn greet(_: Person) -> Result<(), HandlerError> {
    Err(HandlerError::dead_letter(
        "refused Людмила as annsmith, with 4915112345678, 49 29 12 34 56 78 and a card ending in 9012; status 503",
    ))
}

async fn a_sealed_value_is_masked_if_it_was_escaped_regrouped_or_cut(db: Db) {
    static GREET: Router = outbox::router![greet];
    let name = r"\u041b\u044e\u0434\u043c\u0438\u043b\u0430";
    let details = format!(r#"["{name}","Ann Smith","0151 1234 5678",{CARD}]"#);
    let details = serde_json::value::RawValue::from_string(details).expect("JSON");
    let outbox = Keys::named("2026").outbox(&db);
    db.publish_to(&outbox, &Person { details }).await;
    let relay = outbox_tests::each!(db, pool => outbox::Relay::builder("lab", pool, &GREET).outbox(&outbox).build().await);
    relay.expect("builds").drain().await.expect("drains");
    assert_eq!(
        stored_errors(&db).await,
        "refused *** as ***, with *** and a card ending in ***; status 503\n"
    );
}

#[outbox::message(topic = "lab.link", read_elsewhere)]
struct Links {
    by_user: std::collections::BTreeMap<String, Link>,
}

/// Its error quotes the value, as that of a URL type does.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String")]
struct Link(String);

impl TryFrom<String> for Link {
    type Error = String;

    fn try_from(link: String) -> Result<Self, String> {
        Err(format!("relative URL: {link}"))
    }
}

#[outbox::handler]
async fn follow(_: Links) {}

async fn the_error_of_a_decoder_is_not_logged(db: Db) {
    static LINKS: Router = outbox::router![follow];
    let far = db.clone();
    let ((), logged) = overheard(move || async move {
        let db = far.reopened().await;
        let sealed = Keys::named("2026").outbox(&db);
        for (outbox, user) in [(&db.outbox(), "annabel"), (&sealed, "roberta")] {
            let by_user = [(user.to_owned(), Link(format!("/reset?token={user}")))].into();
            db.publish_to(outbox, &Links { by_user }).await;
        }
        let relay = outbox_tests::each!(db, pool => outbox::Relay::builder("lab", pool, &LINKS).outbox(&sealed).build().await);
        assert_eq!(relay.expect("builds").drain().await.expect("drains").dead, 2);
    })
    .await;
    assert!(logged.contains("payload can't be decoded"), "{logged}");
    assert!(
        !logged.contains("annabel") && !logged.contains("roberta"),
        "{logged}"
    );
    let stored = stored_errors(&db).await;
    assert!(
        stored.contains("`by_user.annabel`: relative URL"),
        "{stored}"
    );
    assert!(
        stored.contains("rehearsal") && !stored.contains("roberta"),
        "{stored}"
    );
}
