//! The tables that the release with format 12 wrote. They add an order group, a dedup window and a source to those of format 6.

use std::{assert_matches, time::Duration};

use outbox::{
    State,
    publish::Fate,
    source::{Options, Record},
};
use outbox_tests::{Db, each, on_every_database, relay, tables::scripts, wait::secs};

use super::{
    released::load,
    shop::{self, Seen, messages, production},
    upgrades::{run_by_client, upgrade},
};
use crate::receive::log::Log;

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_are_upgraded_by_the_library,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_are_upgraded_by_the_printed_scripts,
    ],
}

messages! {
    ParcelPacked(topic = "parcels.packed", ordered(group = "parcels")) key;
    ParcelShipped(topic = "parcels.shipped", ordered(group = "parcels")) key;
    ReceiptDue(topic = "receipts.due") key;
    PaymentSettled(topic = "payments.settled", ordered) key;
    PaymentRefunded(topic = "payments.refunded") key;
}

#[outbox::handler]
async fn pack(parcel: ParcelPacked, State(seen): State<Seen>) {
    seen.add("parcels", &parcel.who, parcel.n);
}

#[outbox::handler]
async fn ship(parcel: ParcelShipped, State(seen): State<Seen>) {
    seen.add("parcels", &parcel.who, parcel.n);
}

#[outbox::handler]
async fn settle(payment: PaymentSettled, State(seen): State<Seen>) {
    seen.add("settled", &payment.who, payment.n);
}

#[outbox::handler]
async fn refund(payment: PaymentRefunded, State(seen): State<Seen>) {
    seen.add("refunded", &payment.who, payment.n);
}

#[derive(Clone, outbox::FromRef)]
struct App {
    seen: Seen,
    bank: Log,
}

static ROUTER: outbox::Router<App> = outbox::router![
    pack, ship, settle, refund; receives PaymentSettled from Log, PaymentRefunded from Log
];

/// A source that repeats the three stored records, and adds a new one.
fn bank() -> Log {
    // The stored ids are as old as the release.
    let bank = Log::new(Options::new("bank").remember(secs(20 * 365 * 86_400)));
    for (id, topic, who, n) in [
        ("b-1", "payments.settled", "cy", 1),
        ("b-2", "payments.settled", "cy", 2),
        ("b-3", "payments.refunded", "di", 1),
        ("b-4", "payments.settled", "cy", 3),
    ] {
        bank.append([Record::new(format!(r#"{{"who":"{who}","n":{n}}}"#))
            .id(id)
            .topic(topic)]);
    }
    bank
}

pub(super) async fn delivers_everything(db: Db) {
    shop::delivers_everything(&db).await;
    let outbox = production(&db);
    let receipt = ReceiptDue {
        who: "bob".to_owned(),
        n: 1,
    };
    let again = db
        .publish_to(
            &outbox,
            &receipt.publication().dedup_key("r-1", Duration::ZERO),
        )
        .await;
    assert_matches!(again.fate, Fate::Duplicate { .. });

    let app = App {
        seen: Seen::default(),
        bank: bank(),
    };
    let relay = relay!(db, ROUTER, app; outbox(&outbox), keep_delivered(true)).spawn();
    app.bank.all_acknowledged().await;
    app.seen
        .takes(&[("parcels ann", &[1, 2, 3]), ("refunded di", &[1])])
        .await;

    each!(db, pool => {
        assert!(outbox.resume(pool, "payments.settled").await.expect("resumes"));
        let letters = outbox.dead_letters(pool).list().await.expect("lists");
        assert_eq!(letters.len(), 1, "{letters:?}");
        assert!(outbox.dead_letters(pool).redrive(letters[0].id).await.expect("redrives"));
    });
    app.seen
        .takes(&[("parcels fails", &[1, 2, 3]), ("settled cy", &[1, 2, 3])])
        .await;
    relay.shutdown().await.expect("stops");
    app.seen.takes(&[]).await;
    // One message is due in 2046.
    assert_eq!(db.count("state <> 'delivered'").await, 1);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_inbox").await, 2);
    let ticked = "SELECT count(*) FROM outbox_schedules WHERE topic = 'reports.yearly' AND last_tick IS NOT NULL";
    assert_eq!(db.scalar(ticked).await, 1);
    db.remove().await;
}

async fn released_tables_are_upgraded_by_the_library(db: Db) {
    let db = load(&db, "fbb09a8").await;
    upgrade(&db).await;
    delivers_everything(db).await;
}

async fn released_tables_are_upgraded_by_the_printed_scripts(db: Db) {
    let db = load(&db, "fbb09a8").await;
    for script in &scripts(&db, "outbox")[12..] {
        run_by_client(&db, &script.sql).expect("the script runs");
    }
    each!(db, pool => db.outbox().check(pool).await).expect("nothing is missing");
    delivers_everything(db).await;
}
