//! The encodings, the missing parts and the metadata in other producers' records.

use outbox::{
    Outbox, Router,
    source::{Location, Options, Record, Tombstones, UNROUTED},
};
use outbox_tests::{Db, on_every_database, recorder::Task, sources::foreign::gzip};
use serde_json::json;

use super::{
    log::Log,
    service::{App, Booking, ROUTER, Wire, book, booking, service, store, task},
};

on_every_database! {
    sqlite: [
        the_parts_are_found_after_any_decoding,
        #[ignore = "must run alone; run scripts/test"]
        a_body_that_hides_its_topic_is_not_ignored,
        a_decode_function_gets_the_original_bytes_and_provides_the_id,
        cloud_events_are_read_as_their_bindings_say,
        records_without_data_arrive_or_are_ignored_by_a_setting,
        binary_keys_missing_ids_and_foreign_headers_need_at_most_one_setting,
        metadata_is_kept_and_never_makes_a_record_fail,
        an_answer_names_the_published_id_as_its_cause,
    ],
}

fn by_fields() -> Options {
    Options::new("log")
        .id_from(Location::field("/cents"))
        .topic_from(Location::field("/type"))
        .key_from(Location::field("/owner"))
        .version_from(Location::field("/v"))
        .ignore("*")
}

fn event(id: &str, more: serde_json::Value) -> String {
    let mut event = json!({"specversion": "1.0", "source": "/shop", "id": id, "type": "lab.booking", "dataversion": "2.0"});
    event
        .as_object_mut()
        .expect("an object")
        .extend(more.as_object().expect("an object").clone());
    event.to_string()
}

async fn the_parts_are_found_after_any_decoding(db: Db) {
    let encodings: [fn(String) -> Vec<u8>; 6] = [
        |json| format!("\u{feff}{json}").into(),
        |json| {
            format!("\u{feff}{json}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect()
        },
        |json| format!("\0\0\0\x01\x02{json}").into(),
        |json| [gzip(&json[..9]), gzip(&json[9..])].concat(),
        |json| gzip(format!("\u{feff}{json}")),
        |json| gzip(json!({"schema": {}, "payload": json}).to_string()),
    ];
    let (app, by_fields) = service(&db, by_fields().connect_json(true)).await;
    let (_, by_default) = service(&db, Options::new("log").connect_json(true)).await;
    for (cents, encode) in encodings.into_iter().enumerate() {
        let body = json!({"type": "lab.booking", "v": 2.0, "owner": "Zoë", "account": "a", "cents": cents});
        store(&by_fields, [Record::new(encode(body.to_string()))]).await;
        store(
            &by_default,
            [Record::new(encode(event(
                &cents.to_string(),
                json!({"data": body, "partitionkey": "Zoë"}),
            )))],
        )
        .await;
    }
    assert_eq!(db.count("key = 'Zoë'").await, 12);
    by_fields.drain().await.expect("drains");
    assert_eq!(app.handled("a"), [0, 0, 1, 1, 2, 2, 3, 3, 4, 4, 5, 5]);
}

async fn a_body_that_hides_its_topic_is_not_ignored(db: Db) {
    let (_, kit) = service(&db, by_fields()).await;
    // This would decompress to 10 GB.
    let huge = gzip(vec![b' '; 10_000_000]).repeat(1_000);
    let records = [
        huge,
        gzip("{}")[..12].to_vec(),
        b"<order/>".to_vec(),
        b"{}".to_vec(),
    ];
    assert_eq!(
        store(&kit, records.map(Record::new)).await,
        [true, true, true, false]
    );
    for reason in ["exceeds the limit", "be decompressed", "is not JSON"] {
        assert_eq!(
            db.count(&format!(
                "topic = '{UNROUTED}' AND payload LIKE '%{reason}%'"
            ))
            .await,
            1,
            "{reason}"
        );
    }
}

fn first_byte(_: u32, body: &[u8]) -> Result<Booking, String> {
    Ok(Booking {
        account: "a".to_owned(),
        cents: body[0].into(),
    })
}

async fn a_decode_function_gets_the_original_bytes_and_provides_the_id(db: Db) {
    static DECODES: Router<App> =
        outbox::router![book; receives Booking from Log(decode = first_byte)];
    let app = App::new(&Log::new(by_fields().topic("lab.booking")));
    let kit = app.kit(&db, &DECODES, &db.outbox()).await;
    let bodies = [
        gzip("{}"),
        b"\0\0\0\0\x01{}".to_vec(),
        b"x\x01 is no zlib".to_vec(),
        b"x".to_vec(),
    ];
    store(&kit, bodies.map(Record::new)).await;
    kit.drain().await.expect("drains");
    assert_eq!(app.handled("a"), [0x1f, 0, 0x78]);
}

async fn cloud_events_are_read_as_their_bindings_say(db: Db) {
    let (app, kit) = service(&db, Options::new("log").connect_json(true)).await;
    let of = |id, cents: i64, time| {
        let data = json!({"schema": {}, "payload": {"account": "a", "cents": cents}});
        Record::new(event(id, json!({"data": data, "time": time})))
    };
    let binlog = "name:shop;file:mysql-bin.000003;pos:154";
    let records = [
        of("1", 1, "sent").header("ce_specversion", "1.0").header(
            "content-type",
            "application/cloudevents+json; charset=UTF-8",
        ),
        of("1", 1, "sent again"),
        of(binlog, 2, "").header("id", "row 1"),
        of(binlog, 3, "")
            .header("id", "row 2")
            .key(r#"{"schema": {}, "payload": null}"#),
    ];
    assert_eq!(store(&kit, records).await, [true, false, true, true]);
    assert_eq!(db.count("key = 'a'").await, 3);
    kit.drain().await.expect("drains");
    assert_eq!(app.handled("a"), [1, 2, 3]);
}

#[outbox::message(topic = "lab.ping")]
struct Ping;

#[outbox::message(topic = "lab.profile")]
struct Profile {
    name: Option<String>,
}

async fn records_without_data_arrive_or_are_ignored_by_a_setting(db: Db) {
    static EMPTY: Router<App> = outbox::router![Ping => Wire, Profile => Wire; receives Ping from Log(forward_back), Profile from Log(forward_back)];
    for (tombstones, expected) in [
        (Tombstones::DeadLetter, (2, 2)),
        (Tombstones::Ignore, (2, 0)),
        (Tombstones::Deliver, (4, 0)),
    ] {
        let app = App::new(&Log::new(
            Options::new("log")
                .connect_json(true)
                .tombstones(tombstones),
        ));
        let kit = app.kit(&db, &EMPTY, &db.outbox()).await;
        let records = [
            Record::new(event("1", json!({"type": "lab.ping", "dataversion": 1}))),
            Record::new("")
                .header("ce-specversion", "1.0")
                .header("ce-id", "2"),
            Record::tombstone().position("3"),
            Record::new(r#"{"schema": {}, "payload": null}"#).id("4"),
        ];
        store(&kit, records.map(|record| record.channel("lab.profile"))).await;
        let counts = kit.drain().await.expect("drains");
        assert_eq!((counts.delivered, counts.dead), expected, "{tombstones:?}");
        db.execute("DELETE FROM outbox_received").await;
    }
    assert_eq!(db.count("errors LIKE '%set `tombstones`%'").await, 2);
}

async fn binary_keys_missing_ids_and_foreign_headers_need_at_most_one_setting(db: Db) {
    let (app, kit) = service(
        &db,
        Options::new("log").bare_headers(false).require_id(false),
    )
    .await;
    let foreign = Record::new(r#"{"account": "a", "euros": 1}"#).topic("lab.booking");
    let foreign = foreign
        .header("id", "7")
        .header("key", "k")
        .header("version", "250");
    store(
        &kit,
        [
            foreign.clone(),
            foreign,
            booking("b", 1).key(42_i64.to_be_bytes()),
        ],
    )
    .await;
    assert_eq!(
        (
            db.count("key = 'a'").await,
            db.count("key = '0x000000000000002a'").await
        ),
        (2, 1)
    );
    assert_eq!(db.count("headers->>'version' = '250'").await, 2);
    kit.drain().await.expect("drains");
    assert_eq!(
        (app.handled("a"), app.handled("b")),
        (vec![100, 100], vec![1])
    );
}

async fn metadata_is_kept_and_never_makes_a_record_fail(db: Db) {
    let app = App::new(&Log::new("log"));
    let outbox = Outbox::builder().max_headers(300).build().expect("valid");
    let kit = app.kit(&db, &ROUTER, &outbox).await;
    let attributes = json!({
        "data": {"account": "a", "cents": 1}, "subject": "7", "urgent": true, "authtoken": "x", "large": "x".repeat(400), "lines": "a\nb",
    });
    let record = Record::new(event("1", attributes))
        .property("reply-to", "answers")
        .property("outbox-expires", "0");
    store(&kit, [record]).await;
    kit.drain().await.expect("drains");
    let mut headers = app.recorder.calls()[0].delivery.headers().clone();
    headers.retain(|name, _| !name.ends_with("tion-id") && name != "outbox-position");
    assert_eq!(
        json!(headers),
        json!({"ce-source": "/shop", "ce-subject": "7", "ce-urgent": "true", "reply-to": "answers"})
    );
}

async fn an_answer_names_the_published_id_as_its_cause(db: Db) {
    let (app, kit) = service(&db, "log").await;
    store(&kit, [task("request-7")]).await;
    for call in 0..2 {
        kit.drain().await.expect("drains");
        let delivery = app.recorder.calls().remove(call).delivery;
        db.publish(&Task::named("answer").publication().caused_by(&delivery))
            .await;
        let cause = ["request-7".to_owned(), delivery.id().to_string()];
        assert_eq!(
            db.count(&format!(
                "headers->>'outbox-causation-id' = '{}'",
                cause[call]
            ))
            .await,
            1
        );
    }
}
