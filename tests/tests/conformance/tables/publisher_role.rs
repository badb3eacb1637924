//! With the printed grants, a publisher reads no contents of messages, and can still publish in every way.

use outbox::{
    Outbox,
    driver::{Answering, Dialect, Driver, DriverError},
    inbox::Inbox,
    operator::Role,
    publish::{Enlist, Enlisted, Fate, Publication},
};
use outbox_tests::{
    Db, Tx,
    accounts::AccountChanged,
    each, on_every_database,
    recorder::Task,
    relay,
    roles::TestRole,
    team::{MAILER, Team},
    wait::secs,
};
use sqlx::{AssertSqlSafe, Row as _};
use uuid::Uuid;

use crate::support::{drained, record_an_unnamed_handler};

on_every_database! {
    // The pooler connects with a single role.
    direct: [
        a_publisher_reads_no_contents,
        a_publisher_can_use_every_option,
        row_security_is_checked_for_a_publishers_columns,
    ],
    mariadb: [a_publisher_reads_no_contents, a_publisher_can_use_every_option],
}

async fn a_publisher_reads_no_contents(db: Db) {
    let publisher = TestRole::granted(&db, &[Role::Publisher]).await.db;
    publisher.publish(&Task::named("secret")).await;
    for (column, is_readable) in [
        ("id", true),
        ("key", false),
        ("payload", false),
        ("headers", false),
        ("errors", false),
    ] {
        let sql = AssertSqlSafe(format!("SELECT o.{column} FROM outbox AS o"));
        let read = each!(publisher, pool => sqlx::query(sql).execute(pool).await.map(drop));
        assert_eq!(read.is_ok(), is_readable, "{column}: {read:?}");
    }
    for sql in [
        "UPDATE outbox SET payload = '{}'",
        "SELECT result FROM outbox_inbox",
    ] {
        let ran = each!(publisher, pool => sqlx::query(sql).execute(pool).await.map(drop));
        let error = ran.expect_err(sql).to_string();
        assert!(error.contains("denied"), "{error}");
    }
    let outbox = db.outbox();
    let script = each!(db, pool => outbox.grant_script_with_inbox(pool, &[Role::Publisher], "a"));
    let error = script.expect_err("is refused").to_string();
    assert!(error.contains("`consumer`"), "{error}");

    let mut tx = TestRole::granted(&db, &[Role::Consumer])
        .await
        .db
        .begin()
        .await;
    let received = Inbox::new("billing").receive("one", &mut tx).await;
    assert!(received.expect("the grants are sufficient").is_first());
    tx.rollback().await;
}

/// Makes the library use the statements for other drivers than sqlx.
struct ByText<'t>(&'t mut Tx);

struct Adapter;

impl Enlist<Adapter> for ByText<'_> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, outbox::Error> {
        let dialect = match self.0 {
            Tx::Mysql(_) => Dialect::Mysql,
            _ => Dialect::Postgres,
        };
        Ok(Enlisted::by(dialect, self))
    }
}

impl Driver for ByText<'_> {
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
        macro_rules! ask {
            ($tx:expr, $parameter:expr) => {{
                let query = sqlx::query(AssertSqlSafe(sql.to_owned())).bind($parameter);
                let rows = query.fetch_all(&mut **$tx).await.map_err(|error| {
                    let code = error.as_database_error().and_then(|error| error.code());
                    DriverError::new(code.map(String::from), error)
                })?;
                Ok(rows.iter().map(|row| row.get_unchecked(0)).collect())
            }};
        }
        Box::pin(async move {
            match (&mut *self.0, parameter) {
                (Tx::Postgres(tx), Some(parameter)) => ask!(tx, parameter),
                (Tx::Mysql(tx), Some(parameter)) => ask!(tx, parameter),
                (tx, _) => {
                    tx.execute(sql).await;
                    Ok(Vec::new())
                }
            }
        })
    }
}

/// Publishes the messages one by one, and then as a batch, with each kind of driver. Every try is rolled back.
async fn expect_new(publisher: &Db, outbox: &Outbox, messages: &[Publication<'_>], is_new: bool) {
    for batch in messages.chunks(1).chain([messages]) {
        for is_by_text in [false, true] {
            let mut tx = publisher.begin().await;
            let published = if is_by_text {
                outbox.publish_all(batch, &mut ByText(&mut tx)).await
            } else {
                outbox.publish_all(batch, &mut tx).await
            }
            .expect("the grants are sufficient");
            assert!(
                published
                    .iter()
                    .all(|outcome| (outcome.fate == Fate::New) == is_new),
                "{published:?}"
            );
            tx.rollback().await;
        }
    }
}

async fn a_publisher_can_use_every_option(db: Db) {
    let kind = TestRole::publisher_kind(&db).await;
    let publisher = TestRole::granted(&db, &[kind]).await.db;
    let (outbox, task) = (db.outbox(), Task::named("a"));
    let account = "a".to_owned();
    let ordered = AccountChanged { account, number: 1 };
    let fresh = [
        task.publication(),
        task.publication().key("k").header("h", "v").delay(secs(60)),
        task.publication().expires_in(secs(60)),
        ordered.publication(),
    ];
    expect_new(&publisher, &outbox, &fresh, true).await;
    let captured = db.outbox_builder().captured(true).build().expect("builds");
    expect_new(&publisher, &captured, &fresh[..1], true).await;

    let unique = [
        task.publication().id(Uuid::now_v7()),
        task.publication().dedup_key("once", secs(3_600)),
    ];
    expect_new(&publisher, &outbox, &unique, true).await;
    publisher.publish_all(&unique).await;
    expect_new(&publisher, &outbox, &unique, false).await;

    // The copy for the handler without a name holds the id, and the published row the key.
    record_an_unnamed_handler(&db).await;
    drained(&relay!(db, MAILER, Team::succeeding())).await;
    assert_eq!(db.count("subscriber = '' AND state = 'pending'").await, 0);
    expect_new(&publisher, &outbox, &unique, false).await;

    // The role may not free a key whose period has ended, and its transaction continues.
    db.execute(&format!(
        "UPDATE outbox SET remembered_until = {} WHERE dedup_key IS NOT NULL",
        db.ago(secs(1))
    ))
    .await;
    let mut tx = publisher.begin().await;
    let repeat = outbox
        .publish(&unique[1], &mut tx)
        .await
        .expect("publishes");
    assert!(repeat.is_duplicate() || matches!(db, Db::Mysql(_)));
    outbox.publish(&task, &mut tx).await.expect("publishes");
    tx.commit().await;

    if let Db::Postgres(_) = db {
        let call =
            "SELECT count(outbox_publish('a', '{}', id => gen_random_uuid(), dedup_key => 'k'))";
        assert_eq!(
            [publisher.scalar(call).await, publisher.scalar(call).await],
            [1, 0]
        );
    }
}

/// Without a policy for SELECT, a publisher could not find its duplicates.
async fn row_security_is_checked_for_a_publishers_columns(db: Db) {
    let publisher = TestRole::granted(&db, &[Role::Publisher]).await.db;
    db.execute("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; CREATE POLICY adds ON outbox FOR INSERT WITH CHECK (true)").await;
    let error =
        each!(publisher, pool => outbox::check(pool).await).expect_err("the rows are hidden");
    assert!(
        error.to_string().contains("no policy allows SELECT"),
        "{error}"
    );
}
