//! The tables that the release with format 13 wrote. They add an ordered event enum and a conflict of ids to those of format 12.

use outbox::{
    State,
    source::{Options, Record},
};
use outbox_tests::{Db, each, on_every_database, relay, wait::secs};

use super::{
    format_12,
    released::load,
    shop::{Seen, messages, production},
    upgrades::upgrade,
};
use crate::receive::log::Log;

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_are_opened_whole,
    ],
}

#[outbox::event(prefix = "returns", ordered, key = Self::who)]
enum Return {
    Asked { who: String, n: i64 },
    Arrived { who: String, n: i64 },
    Refunded { who: String, n: i64 },
}

impl Return {
    fn who(&self) -> &str {
        let (Self::Asked { who, .. } | Self::Arrived { who, .. } | Self::Refunded { who, .. }) =
            self;
        who
    }
}

messages! {
    ParcelScanned(topic = "parcels.scanned") key;
}

#[outbox::handler]
async fn take_back(event: Return, State(seen): State<Seen>) {
    let (Return::Asked { n, .. } | Return::Arrived { n, .. } | Return::Refunded { n, .. }) = event;
    seen.add("returns", event.who(), n);
}

#[outbox::handler]
async fn scan(parcel: ParcelScanned, State(seen): State<Seen>) {
    seen.add("scanned", &parcel.who, parcel.n);
}

#[derive(Clone, outbox::FromRef)]
struct App {
    seen: Seen,
    carrier: Log,
}

static ROUTER: outbox::Router<App> =
    outbox::router![take_back, scan; receives ParcelScanned from Log];

async fn released_tables_are_opened_whole(db: Db) {
    let db = load(&db, "30b6ab5").await;
    upgrade(&db).await;
    let (outbox, who) = (production(&db), "ann".to_owned());
    db.publish(&Return::Asked { who, n: 4 }).await;
    let app = App {
        seen: Seen::default(),
        // The stored ids are as old as the release.
        carrier: Log::new(Options::new("carrier").remember(secs(20 * 365 * 86_400))),
    };
    let repeat = |n| {
        Record::new(format!(r#"{{"who":"ed","n":{n}}}"#))
            .guessed_id("s-1")
            .topic("parcels.scanned")
    };
    app.carrier.append([1, 2].map(repeat));
    let relay = relay!(db, ROUTER, app; outbox(&outbox), keep_delivered(true)).spawn();
    app.carrier.all_acknowledged().await;
    app.seen.takes(&[("returns ann", &[1, 2, 3, 4])]).await;

    for topic in ["returns.asked", "parcels.scanned"] {
        let redriven =
            each!(db, pool => outbox.dead_letters(pool).topic(topic).redrive_all().await);
        assert_eq!(redriven.expect("redrives"), 1, "{topic}");
    }
    app.seen
        .takes(&[("returns fails", &[2, 3]), ("scanned ed", &[2])])
        .await;
    relay.shutdown().await.expect("stops");
    app.seen.takes(&[]).await;
    format_12::delivers_everything(db).await;
}
