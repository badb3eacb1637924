//! Handlers that call `delivery.begin`: the warning about their pool, and lending the transaction.

use outbox::{Delivery, HandlerError, Router, State, handle::Committed};
use outbox_tests::{Db, db::POOL, on_every_database, relay, trace};
use sqlx::{SqlitePool, SqliteTransaction};

use crate::support::drained;

on_every_database! {
    sqlite: [
        handlers_that_can_take_the_whole_pool_cause_one_warning,
        a_lent_transaction_commits_with_the_message,
    ],
}

#[outbox::message(topic = "lab.sold")]
struct Sold {}

#[outbox::message(topic = "lab.returned")]
struct Returned {}

async fn book(tx: &mut SqliteTransaction<'_>) -> sqlx::Result<()> {
    let booked = sqlx::query("INSERT INTO effects VALUES (1)").execute(&mut **tx);
    booked.await.map(drop)
}

macro_rules! handler {
    ($name:ident, $message:ty $(, $($policy:tt)+)?) => {
        #[outbox::handler($($($policy)+)?)]
        async fn $name(_: $message, State(pool): State<SqlitePool>, delivery: Delivery) -> Result<Committed, HandlerError> {
            let mut tx = delivery.begin(&pool).await?;
            book(tx.as_transaction()).await?;
            Ok(tx.commit().await?)
        }
    };
}

#[derive(outbox::Event)]
#[expect(dead_code, reason = "the handler ignores its message")]
enum Trade {
    Sold(Sold),
    Returned(Returned),
}

handler!(three_trades, Trade, concurrency = 3);
handler!(unlimited, Sold);
handler!(three_sales, Sold, concurrency = 3);
handler!(two_returns, Returned, concurrency = 2);

#[outbox::handler]
async fn without_transaction(_: Returned) {}

static UNLIMITED: Router<SqlitePool> = outbox::router![unlimited, without_transaction];
static THREE: Router<SqlitePool> = outbox::router![three_sales, without_transaction];
static THREE_OF_AN_ENUM: Router<SqlitePool> = outbox::router![three_trades];
static THREE_AND_TWO: Router<SqlitePool> = outbox::router![three_sales, two_returns];

fn pool(db: &Db) -> SqlitePool {
    let Db::Sqlite(db) = db else {
        unreachable!("these tests are for SQLite")
    };
    db.pool.clone()
}

async fn handlers_that_can_take_the_whole_pool_cause_one_warning(db: Db) {
    assert_eq!(POOL, 5);
    db.execute("CREATE TABLE effects (what INT NOT NULL)").await;
    for (router, concurrency, expected) in [
        (
            &UNLIMITED,
            64,
            Some("64 can run at once, and the pool has 5"),
        ),
        (&UNLIMITED, 4, None),
        (&THREE, 64, None),
        (&THREE_OF_AN_ENUM, 64, None),
        (
            &THREE_AND_TWO,
            64,
            Some("5 can run at once, and the pool has 5"),
        ),
    ] {
        db.publish_all(&[Sold {}, Sold {}]).await;
        db.publish_all(&[Returned {}, Returned {}]).await;
        let db = db.clone();
        let ((), log) = trace::listened(move || async move {
            let db = db.reopened().await;
            let relay = relay!(db, *router, pool(&db); concurrency(concurrency));
            assert_eq!(drained(&relay).await.delivered, 4);
        })
        .await;
        let warnings: Vec<_> = log
            .iter()
            .filter(|line| line.contains("whole pool"))
            .collect();
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{log:#?}");
        assert!(
            expected.is_none_or(|text| warnings[0].contains(text)),
            "{log:#?}"
        );
    }
}

async fn a_lent_transaction_commits_with_the_message(db: Db) {
    db.execute("CREATE TABLE effects (what INT NOT NULL)").await;
    db.publish(&Sold {}).await;
    drained(&relay!(db, THREE, pool(&db))).await;
    assert_eq!(db.scalar("SELECT COUNT(*) FROM effects").await, 1);
    assert_eq!(db.count("1 = 1").await, 0);
}
