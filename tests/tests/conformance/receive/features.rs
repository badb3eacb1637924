//! Received messages together with the other features.

use outbox::{
    Delivery, HandlerError, Router, State,
    relay::Outboxes,
    source::{Location, Options, Record},
};
use outbox_tests::{
    Db, Recorder, each,
    keys::Keys,
    on_every_database,
    recorder::{Task, run_task},
    wait::secs,
};

use super::{
    log::Log,
    service::{App, Booking, BookingV1, EARLIER, ROUTER, SecondLog, Wire, book, bookings, task},
};

on_every_database! {
    all: [
        versions_are_converted_and_a_redrive_is_no_duplicate,
        subscribers_get_sealed_copies_that_know_their_source,
        tenants_and_expiry_apply_and_no_type_decodes_a_bad_record,
        other_encodings_are_converted_at_both_edges,
        a_newer_version_that_needs_its_decode_function_blocks_its_key,
        a_version_that_is_no_longer_read_becomes_a_dead_letter,
        a_bad_record_keeps_its_version_and_headers_for_a_redrive,
        an_unrouted_record_is_not_overtaken_if_it_is_truncated_or_its_key_is_missing,
    ],
    direct: [
        a_publication_must_filter_out_received_rows,
        a_role_without_the_privileges_is_told_what_to_grant,
    ],
    sqlite: [contradictory_settings_are_refused_at_startup],
}

async fn versions_are_converted_and_a_redrive_is_no_duplicate(db: Db) {
    let app = App::new(&Log::new("log"));
    let kit = app.kit(&db, &ROUTER, &db.outbox()).await;
    let old = BookingV1 {
        account: "a".to_owned(),
        euros: 11,
    };
    let id = kit
        .receive("1", &old)
        .await
        .expect("stores")
        .expect("is new");
    let letters = || each!(db, pool => db.outbox().dead_letters(pool));
    assert!(letters().add(id, "under review").await.expect("adds"));
    assert_eq!(kit.receive("1", &old).await.expect("stores"), None);
    assert!(letters().redrive(id).await.expect("redrives"));

    // A newer version waits, and so do the later messages of its key.
    let newer = bookings("a", [2]).remove(0).version("3").key("a");
    for record in [vec![newer], bookings("a", [3]), bookings("b", [4])].concat() {
        kit.receive_record("log", record).await.expect("stores");
    }
    kit.allow_unrouted().drain().await.expect("drains");
    assert_eq!((app.handled("a"), app.handled("b")), (vec![1_100], vec![4]));
    assert_eq!(db.count("state = 'pending'").await, 2);
}

async fn a_bad_record_keeps_its_version_and_headers_for_a_redrive(db: Db) {
    let (app, body) = (
        App::new(&Log::new("log")),
        r#"{"account": "a", "euros": 11}"#,
    );
    let kit = app.kit(&db, &ROUTER, &db.outbox()).await;
    let without_id = Record::new(body)
        .topic("lab.booking")
        .header("tenant", "acme");
    let id = kit
        .receive_record("log", without_id)
        .await
        .expect("stores")
        .expect("is new");
    assert_eq!(kit.drain().await.expect("drains").dead, 1);
    let letters = each!(db, pool => db.outbox().dead_letters(pool));
    assert!(letters.redrive_with_json(id, body).await.expect("redrives"));
    kit.drain().await.expect("drains");
    assert_eq!(app.handled("a"), [1_100]);
    assert_eq!(
        app.recorder.calls()[0].delivery.header("tenant"),
        Some("acme")
    );
}

async fn an_unrouted_record_is_not_overtaken_if_it_is_truncated_or_its_key_is_missing(db: Db) {
    let options = Options::new("log")
        .topic_from(Location::field("/type"))
        .key_from(Location::field("/account"));
    let app = App::new(&Log::new(options));
    let record = |padding: usize| {
        let body = serde_json::json!({"type": "lab.booking", "account": "a", "euros": 1, "note": " ".repeat(padding)});
        Record::new(body.to_string()).id(padding.to_string())
    };
    let earlier = app
        .kit(&db, &EARLIER, &Keys::named("old").outbox(&db))
        .await;
    earlier
        .receive_record("log", record(17_000_000))
        .await
        .expect("stores");

    let keys = Keys::named("new");
    let kit = app.kit(&db, &ROUTER, &keys.outbox(&db)).await;
    let error = kit
        .receive_record("log", record(0))
        .await
        .expect_err("waits for the key");
    assert!(error.to_string().contains("unrouted record"), "{error}");
    keys.add("old");
    kit.receive_record("log", record(0)).await.expect("stores");
    let counts = kit.drain().await.expect("drains");
    assert_eq!((counts.dead, counts.delivered), (1, 0));
}

#[outbox::handler(subscriber = "audit")]
pub(super) async fn audit(
    booking: Booking,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder
        .run("audit".to_owned(), booking.cents, delivery)
        .await
}

async fn subscribers_get_sealed_copies_that_know_their_source(db: Db) {
    static BOTH: Router<App> = outbox::router![book, audit; receives Booking from Log];
    let (app, outbox) = (App::new(&Log::new("log")), Keys::named("one").outbox(&db));
    let earlier = app.kit(&db, &EARLIER, &outbox).await;
    let relay = app
        .builder(&db, &BOTH)
        .outbox(&outbox)
        .keep_delivered(true)
        .build()
        .await;
    let kit = outbox::testing::Kit::new(relay.expect("builds"));
    for (kit, record) in [&earlier, &earlier, &kit]
        .into_iter()
        .zip(bookings("a", 1..=3))
    {
        kit.receive_record("log", record).await.expect("stores");
        assert!(
            db.rows("1 = 1")
                .await
                .iter()
                .all(|row| row.sealed && !row.payload.contains("cents"))
        );
    }
    kit.settle().await.expect("settles");
    assert_eq!(
        (app.handled("a"), app.handled("audit")),
        (vec![1, 2, 3], vec![1, 2, 3])
    );
    assert_eq!(
        db.count("source = 'log' AND source_id LIKE 'a-%' AND subscriber <> ''")
            .await,
        6
    );
}

#[outbox::message(topic = "lab.offer", expires = "1h")]
struct Offer {
    #[outbox(tenant)]
    shop: Option<String>,
}

async fn tenants_and_expiry_apply_and_no_type_decodes_a_bad_record(db: Db) {
    static OFFERS: Router<App> =
        outbox::router![Offer => Wire, "lab.raw" => Wire; receives Offer from Log(forward_back)];
    let app = App::new(&Log::new("log"));
    let relay = app
        .builder(&db, &OFFERS)
        .receive(Log::new("untyped"), ["lab.raw"])
        .build()
        .await;
    let kit = outbox::testing::Kit::new(relay.expect("builds"));
    let offer = Offer {
        shop: Some("42".to_owned()),
    };
    kit.receive("expires", &offer).await.expect("stores");
    kit.advance(secs(7_200)).await.expect("advances");
    kit.receive("fresh", &offer).await.expect("stores");
    assert_eq!(db.count("share = 5").await, 2);
    for (source, topic) in [("log", "lab.offer"), ("untyped", "lab.raw")] {
        kit.receive_record(source, Record::new("?").id("bad").topic(topic))
            .await
            .expect("stores");
    }
    let counts = kit.drain().await.expect("drains");
    assert_eq!((counts.delivered, counts.dead), (1, 3));
}

#[outbox::message(topic = "lab.renewed", version = 2, from = none)]
struct Renewed {}

async fn a_version_that_is_no_longer_read_becomes_a_dead_letter(db: Db) {
    static RENEWED: Router<App> =
        outbox::router![Renewed => Wire; receives Renewed from Log(forward_back)];
    let kit = App::new(&Log::new("log"))
        .kit(&db, &RENEWED, &db.outbox())
        .await;
    for version in ["1", "2"] {
        let record = Record::new("{}")
            .id(version)
            .topic("lab.renewed")
            .version(version);
        kit.receive_record("log", record).await.expect("stores");
    }
    let counts = kit.drain().await.expect("drains");
    assert_eq!((counts.dead, counts.delivered), (1, 1));
    let dead = db.rows("source_id = '1'").await.remove(0);
    assert_eq!(dead.version, 2);
    assert!(dead.last_text().contains("no longer reads"), "{dead:?}");
}

fn from_byte(_: u32, body: &[u8]) -> Result<Booking, &'static str> {
    match body[0] {
        0 => Err("zero is no amount"),
        cents => Ok(Booking {
            account: cents.to_string(),
            cents: cents.into(),
        }),
    }
}

fn to_byte(booking: &Booking) -> Result<Vec<u8>, std::num::TryFromIntError> {
    Ok(vec![booking.cents.try_into()?])
}

async fn other_encodings_are_converted_at_both_edges(db: Db) {
    static BYTES: Router<App> = outbox::router![
        Booking => Wire(encode = to_byte, content_type = "x/byte");
        receives Booking from Log(decode = from_byte, forward_back)
    ];
    let app = App::new(&Log::new("log"));
    let kit = app.kit(&db, &BYTES, &db.outbox()).await;
    for (id, body, version) in [
        ("good", &b"\xff"[..], "2"),
        ("zero", b"\0", "2"),
        ("panic", b"", "2"),
        ("newer", b"1", "3"),
    ] {
        let record = Record::new(body)
            .id(id)
            .topic("lab.booking")
            .version(version);
        kit.receive_record("log", record).await.expect("stores");
    }
    assert_eq!(
        db.rows("source_id = 'good'").await[0].payload,
        r#"{"account":"255","cents":255}"#
    );
    for euros in [2, 3] {
        db.publish(&BookingV1 {
            account: "255".to_owned(),
            euros,
        })
        .await;
    }
    kit.drain().await.expect("drains");
    assert_eq!(
        *app.wire.0.lock().expect("not poisoned"),
        [r"2 x/byte \xff", r"2 x/byte \xc8"]
    );
    let dead = db.rows("state = 'dead'").await;
    for error in [
        "zero is no amount",
        "`decode` function panicked",
        "can't be encoded",
    ] {
        assert!(
            dead.iter().any(|row| row.last_text().contains(error)),
            "{error}"
        );
    }
    assert_eq!(
        db.count("topic = 'outbox.unrouted' AND source_id = 'newer'")
            .await,
        1
    );
}

async fn a_newer_version_that_needs_its_decode_function_blocks_its_key(db: Db) {
    #[outbox::handler]
    async fn book_euros(_: BookingV1) {}
    fn euros(_: u32, body: &[u8]) -> Result<BookingV1, &'static str> {
        let (account, euros) = (body[0].to_string(), 1);
        Ok(BookingV1 { account, euros })
    }
    fn cents(version: u32, body: &[u8]) -> Result<Booking, &'static str> {
        let (account, cents) = (body[0].to_string(), version.into());
        Ok(Booking { account, cents })
    }
    static OLD: Router<App> =
        outbox::router![book_euros; receives BookingV1 from Log(decode = euros)];
    static NEW: Router<App> = outbox::router![book; receives Booking from Log(decode = cents)];

    let app = App::new(&Log::new("log"));
    let kit = app.kit(&db, &OLD, &db.outbox()).await;
    for (id, key, version) in [("newer", 7, "2"), ("later", 7, "1"), ("other", 8, "1")] {
        let record = Record::new(&[key][..]).id(id).key(key.to_string());
        let record = record.topic("lab.booking").version(version);
        kit.receive_record("log", record).await.expect("stores");
    }
    let counts = kit.drain().await.expect("drains");
    assert_eq!((counts.delivered, counts.dead), (1, 1));
    let dead = db.rows("source_id = 'newer'").await.remove(0);
    assert!(dead.last_text().contains("version 2"), "{dead:?}");

    let letters = each!(db, pool => db.outbox().dead_letters(pool));
    letters.redrive(dead.id).await.expect("redrives");
    let relay = app.spawn(&db, &NEW).await;
    app.recorder.started(2).await;
    assert_eq!(app.handled("7"), [2, 100]);
    relay.shutdown().await.expect("stops");
}

async fn a_publication_must_filter_out_received_rows(db: Db) {
    let check = async || each!(db, pool => db.outbox().check_capture(pool).await);
    db.execute("CREATE PUBLICATION captured FOR TABLE outbox WHERE (subscriber = '') WITH (publish = 'insert')").await;
    check().await.expect("nothing is received");
    let kit = App::new(&Log::new("log"))
        .kit(&db, &EARLIER, &db.outbox())
        .await;
    kit.receive_record("log", task("a")).await.expect("stores");
    let (error, filter) = (
        check().await.expect_err("warns").to_string(),
        "subscriber = '' AND source IS NULL",
    );
    assert!(error.contains(filter), "{error}");
    assert_eq!(db.count(filter).await, 0);
    db.execute(&format!(
        "ALTER PUBLICATION captured SET TABLE outbox WHERE ({filter})"
    ))
    .await;
    check().await.expect("is filtered");
}

async fn a_role_without_the_privileges_is_told_what_to_grant(db: Db) {
    let role = format!("receiver_{}", uuid::Uuid::new_v4().simple());
    db.execute(&format!("CREATE ROLE {role} LOGIN")).await;
    let (log, limited) = (Log::new("log").exclusive(), db.as_role(&role));
    let app = App::new(&log);
    let error = app
        .builder(&limited, &EARLIER)
        .build()
        .await
        .expect_err("lacks privileges")
        .to_string();
    db.execute(&error[error.find("GRANT").expect("names the grants")..])
        .await;
    log.append([task("a")]);
    let relay = app.spawn(&limited, &EARLIER).await;
    app.recorder.started(1).await;
    log.until(|state| state.lags_reported > 2).await;
    assert_eq!(relay.health(), outbox::relay::Health::Live);
    relay.shutdown().await.expect("stops");
}

#[outbox::message(topic = "lab.secret", sealed)]
struct Secret;

async fn contradictory_settings_are_refused_at_startup(db: Db) {
    static TWICE: Router<App> =
        outbox::router![run_task; receives Task from Log, Task from SecondLog];
    static BACK: Router<App> = outbox::router![..EARLIER, Task => Wire(subscriber = "back")];
    static SECRET: Router<App> =
        outbox::router![Secret => Wire; receives Secret from Log(forward_back)];
    let with = |options: Options, router| App::new(&Log::new(options)).builder(&db, router);
    let plain = || Options::new("log");
    for (builder, expected) in [
        (
            with(Options::new("Not a name"), &ROUTER),
            "its name must be",
        ),
        (with(plain().max_backlog(0), &ROUTER), "at least 1"),
        (
            with(plain().id_from(Location::field("id")), &ROUTER),
            "not a JSON pointer",
        ),
        (with(plain().topic("lab.task"), &ROUTER), "fixed topic"),
        (with(plain(), &TWICE), "the same name"),
        (with(plain(), &BACK), "receives Task from Log(forward_back)"),
        (with(plain(), &SECRET), "stored unencrypted"),
        (
            with(plain(), &ROUTER).receive(Log::new("more"), ["lab.unknown"]),
            "does not serve",
        ),
        (
            with(plain(), &ROUTER).outboxes([Outboxes::table("outbox")]),
            "in which outbox",
        ),
    ] {
        let error = builder.build().await.expect_err(expected);
        assert!(
            error.is_config() && error.to_string().contains(expected),
            "{error}"
        );
    }
}
