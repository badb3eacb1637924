//! What a relay with default settings pays for a backlog, and for single messages beside a snapshot.

use std::time::Duration;

use outbox::{HandlerError, Publish, Relay, Router, router};
use outbox_benches::mix;
use outbox_tests::{Db, each};
use sqlx::AssertSqlSafe;

use crate::{
    Failure, fresh,
    results::{Cost, Round, check},
};

const MESSAGES: usize = 2_400;
const EVENTS_OF_KEY: u64 = 12;

/// The delay of the proxy in each direction.
const DISTANCE: Duration = Duration::from_millis(1);

macro_rules! messages {
    ($(#[$attribute:meta] $name:ident)+) => {$(
        #[$attribute]
        pub(crate) struct $name {
            #[outbox(key)]
            pub(crate) account: u64,
            pub(crate) cents: u64,
        }
    )+};
}

messages! {
    #[outbox::message(topic = "bench.plain")] Plain
    #[outbox::message(topic = "bench.ordered", ordered)] Ordered
    #[outbox::message(topic = "bench.shared", subscribers)] Shared
}

#[outbox::event(prefix = "bench", ordered)]
enum Event {
    A(#[outbox(key)] u64, u64),
    B(#[outbox(key)] u64, u64),
    C(#[outbox(key)] u64, u64),
    D(#[outbox(key)] u64, u64),
    E(#[outbox(key)] u64, u64),
    F(#[outbox(key)] u64, u64),
    G(#[outbox(key)] u64, u64),
    H(#[outbox(key)] u64, u64),
}

#[outbox::handler]
async fn plain(_: Plain) {}

#[outbox::handler(batch = 100)]
async fn batched(_: Vec<Plain>) {}

#[outbox::handler]
async fn failing(_: Plain) -> Result<(), HandlerError> {
    Err(HandlerError::retry("the server has answered with an error"))
}

#[outbox::handler]
async fn ordered(_: Ordered) {}

#[outbox::handler]
async fn event(_: Event) {}

#[outbox::handler(subscriber = "mail")]
async fn mail(_: Shared) {}

#[outbox::handler(subscriber = "search")]
async fn search(_: Shared) {}

#[outbox::handler(subscriber = "books")]
async fn books(_: Shared) {}

static PLAIN: Router = router![plain];
static BATCHED: Router = router![batched];
static FAILING: Router = router![failing];
static ORDERED: Router = router![ordered];
static EVENTS: Router = router![event];
static SHARED: Router = router![mail, search, books];

pub(crate) async fn measure(round: &mut Round<'_>) -> Result<(), Failure> {
    let near = Backlog {
        database: round.database,
        messages: MESSAGES * round.scale,
        is_distant: false,
    };
    let to_plain = |account, cents| Plain { account, cents };
    let to_ordered = |account, cents| Ordered { account, cents };
    let to_event = |account, n| {
        let variants = [
            Event::A,
            Event::B,
            Event::C,
            Event::D,
            Event::E,
            Event::F,
            Event::G,
            Event::H,
        ];
        variants[mix(n) as usize % variants.len()](account, n)
    };
    let plain = near.drain("a drain", &PLAIN, 1, to_plain).await?;
    round.compare(plain, near.drain_by_hand().await?);
    round.compare(
        near.drain("a batch handler", &BATCHED, 1, to_plain).await?,
        plain,
    );
    round.compare(
        near.drain("a failing backlog", &FAILING, 1, to_plain)
            .await?,
        plain,
    );
    let shared = near.drain("three subscribers", &SHARED, 3, |account, cents| Shared {
        account,
        cents,
    });
    round.compare(shared.await?, plain);
    let ordered = near
        .drain("an ordered drain", &ORDERED, 1, to_ordered)
        .await?;
    round.compare(ordered, plain);
    round.compare(
        near.drain("an ordered enum", &EVENTS, 1, to_event).await?,
        ordered,
    );
    if round.database != "sqlite" {
        let far = Backlog {
            is_distant: true,
            ..near
        };
        let plain = far.drain("a distant drain", &PLAIN, 1, to_plain).await?;
        round.compare(
            far.drain("a distant ordered drain", &ORDERED, 1, to_ordered)
                .await?,
            plain,
        );
        let [on_fresh_table, during_dump] = near.trickles().await?;
        round.compare(during_dump, on_fresh_table);
    }
    Ok(())
}

#[derive(Clone, Copy)]
struct Backlog<'a> {
    database: &'a str,
    messages: usize,
    is_distant: bool,
}

impl Backlog<'_> {
    /// The keys' messages are interleaved, as if all keys were active at once.
    async fn publish<M: Publish>(self, db: &Db, message: impl Fn(u64, u64) -> M) {
        let messages = self.messages as u64;
        let all = (0..messages).map(|n| message(n % (messages / EVENTS_OF_KEY), n));
        db.publish_all(&Vec::from_iter(all)).await;
    }

    async fn drain<M: Publish>(
        self,
        name: &'static str,
        router: &'static Router,
        copies: usize,
        message: impl Fn(u64, u64) -> M,
    ) -> Result<Cost, Failure> {
        let db = fresh(self.database).await?;
        let (of_relay, proxy) = match self.is_distant {
            true => {
                let (db, proxy) = db.behind_a_proxy().await;
                proxy.delay(DISTANCE);
                (db, Some(proxy))
            }
            false => (db.clone(), None),
        };
        let relay = each!(of_relay, pool => Relay::builder("bench", pool, router))
            .build()
            .await?;
        self.publish(&db, message).await;
        let drained = async {
            let counts = relay.drain().await?;
            check(counts.delivered + counts.failed, self.messages * copies)
        };
        let cost = Cost::of(name, &db, drained).await;
        drop((relay, proxy));
        db.remove().await;
        cost
    }

    /// Locks, decodes and deletes 500 rows in each transaction. It has no leases, retries or order.
    async fn drain_by_hand(self) -> Result<Cost, Failure> {
        let db = fresh(self.database).await?;
        let (payload, numbers) = (
            db.as_text(&db.payload_of("number")),
            db.numbers(self.messages),
        );
        db.execute(&format!(
            "INSERT INTO by_hand (topic, payload) SELECT 'bench.plain', {payload} FROM {numbers}"
        ))
        .await;
        let lock = db.pick("FOR UPDATE SKIP LOCKED", "FOR UPDATE SKIP LOCKED", "");
        let next = format!("SELECT id, payload FROM by_hand ORDER BY id LIMIT 500 {lock}");
        let drained = async {
            let mut handled = 0;
            while handled < self.messages {
                each!(db, pool => {
                    let mut tx = pool.begin().await?;
                    let rows: Vec<(i64, String)> = sqlx::query_as(AssertSqlSafe(&*next)).fetch_all(&mut *tx).await?;
                    let mut ids = Vec::new();
                    for (id, payload) in rows {
                        serde_json::from_str::<serde_json::Value>(&payload)?;
                        ids.push(id.to_string());
                    }
                    let delete = format!("DELETE FROM by_hand WHERE id IN ({})", ids.join(", "));
                    sqlx::raw_sql(AssertSqlSafe(delete)).execute(&mut *tx).await?;
                    tx.commit().await?;
                    handled += ids.len();
                });
            }
            Ok(())
        };
        let cost = Cost::of("a hand-written loop", &db, drained).await;
        db.remove().await;
        cost
    }

    /// Delivers single messages on a fresh table, and again while a snapshot keeps the deleted rows of the whole backlog.
    async fn trickles(self) -> Result<[Cost; 2], Failure> {
        let db = fresh(self.database).await?;
        let relay = each!(db, pool => Relay::builder("bench", pool, &PLAIN))
            .poll_interval(Duration::from_millis(20));
        let relay = relay.build().await?.spawn();
        let delivered = async |messages| {
            while relay.counts().delivered < messages {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let trickle = async || {
            for n in 0..40 {
                let before = relay.counts().delivered;
                db.publish(&Plain {
                    account: n,
                    cents: n,
                })
                .await;
                delivered(before + 1).await;
            }
            Ok(())
        };
        let on_fresh_table = Cost::of("the same on a fresh table", &db, trickle()).await?;
        let mut dump = db.begin().await;
        if let Db::Postgres(_) = db {
            dump.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
                .await;
        }
        dump.scalar("SELECT count(*) FROM outbox").await;
        let before = relay.counts().delivered;
        self.publish(&db, |account, cents| Plain { account, cents })
            .await;
        delivered(before + self.messages as u64).await;
        let during_dump = Cost::of("single messages during a dump", &db, trickle()).await?;
        dump.rollback().await;
        relay.shutdown().await?;
        db.remove().await;
        Ok([on_fresh_table, during_dump])
    }
}
