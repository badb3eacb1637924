//! SeaORM, version 1 and 2, whose transactions hide what is inside.

use outbox_tests::{Db, recorder::Task};

use crate::story::{PAY, ask, ended, prepare, rows, story};

macro_rules! tests {
    ($sea_orm:ident: $($(#[$ignore:meta])? $name:ident, $database:ident;)+) => {$(
        #[tokio::test(flavor = "multi_thread")]
        $(#[$ignore])?
        async fn $name() {
            use $sea_orm::{ConnectionTrait as _, Database, TransactionTrait as _};

            macro_rules! in_tx {
                ($db:expr, $commit:literal, |$tx:ident| $work:block) => {{
                    let connection = Database::connect($db.url()).await.expect("connects");
                    let mut tx = connection.begin().await.expect("begins");
                    tx.execute_unprepared(PAY).await.expect("pays");
                    ended!(tx, $commit, |$tx| $work)
                }};
            }
            story!(Db::$database().await, in_tx, ask);
        }
    )+};
}

mod version_1 {
    use super::*;

    tests! { sea_orm_1:
        #[ignore = "needs a server; run scripts/test"]
        a_transaction_on_postgres, postgres;
        #[ignore = "needs a server; run scripts/test"]
        a_transaction_on_mariadb, mariadb;
    }
}

mod version_2 {
    use super::*;

    tests! { sea_orm:
        #[ignore = "needs a server; run scripts/test"]
        a_transaction_on_postgres, postgres;
        #[ignore = "needs a server; run scripts/test"]
        a_transaction_on_mariadb, mariadb;
        a_transaction_on_sqlite, sqlite;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn publish_works_in_a_transaction_borrowed_by_a_closure() {
    use sea_orm::{ConnectionTrait as _, Database, DbErr, TransactionTrait as _};

    let db = Db::postgres().await;
    prepare(&db).await;
    let connection = Database::connect(db.url()).await.expect("connects");
    let paid = connection.transaction::<_, (), DbErr>(|tx| {
        Box::pin(async move {
            tx.execute_unprepared(PAY).await?;
            let published = Task::named("lent").publish(&mut &*tx).await;
            published
                .map(drop)
                .map_err(|error| DbErr::Custom(error.to_string()))
        })
    });
    paid.await.expect("commits");
    assert_eq!(rows(&db).await, (1, 1));
    db.remove().await;
}
