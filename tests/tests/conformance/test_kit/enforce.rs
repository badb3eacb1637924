//! `testing::enforce`: a change without its message fails at the commit.

use std::time::Duration;

use outbox::{
    Outbox,
    testing::{self, Announces, Kit},
};
use outbox_tests::{Db, each, on_every_database, roles::TestRole, tables::Owned};

on_every_database! {
    all: [],
    postgres: [duplicates_replacements_and_batches_count],
    direct: [
        each_forgotten_publish_fails_and_its_correction_commits,
        other_changes_and_fixtures_need_no_message,
        each_changed_column_needs_a_message_that_announces_it,
        a_wrong_declaration_installs_nothing,
        a_generated_column_is_refused_unless_it_is_stored,
        odd_names_composite_keys_and_partitions_work_in_another_outbox,
        parallel_tests_can_share_a_database,
    ],
    mariadb: [other_databases_are_refused],
    sqlite: [other_databases_are_refused]
}

const TABLES: &str = "
    CREATE TABLE customers (id int PRIMARY KEY);
    CREATE TABLE orders (id int PRIMARY KEY, customer int REFERENCES customers ON DELETE CASCADE, status text, address json, note text);
    CREATE TABLE lines (order_id int, article text);
    INSERT INTO customers VALUES (1), (2);
    INSERT INTO orders VALUES (1, 1, 'new'), (2, 2, 'new')";

const PAY: &str = "UPDATE orders SET status = 'paid' WHERE id = 1";

macro_rules! messages {
    ($($name:ident($($argument:tt)*);)*) => {$(
        #[outbox::message($($argument)*)]
        struct $name(#[outbox(key)] i32);
    )*};
}

messages! {
    Changed(topic = "changed", announces(table = "orders", columns = ["status"]), announces(table = "lines", key = "order_id"));
    ChangedV2(topic = "changed", version = 2, from = Changed);
    Placed(topic = "placed", ordered, announces(table = "public.orders", on = ["insert"]));
    Moved(topic = "moved", announces(table = "orders", columns = ["address"], on = ["update"]));
    Silent(topic = "silent");
}

impl From<Changed> for ChangedV2 {
    fn from(Changed(id): Changed) -> Self {
        Self(id)
    }
}

#[derive(outbox::Event)]
enum OrderEvent {
    Placed(Placed),
    Moved(Moved),
    Silent(Silent),
}

async fn enforce<M: Announces>(db: &Db) -> Result<(), outbox::Error> {
    each!(db, pool => testing::enforce_in::<M>(&db.outbox(), pool).await)
}

fn publish(topic: &str, key: i32) -> String {
    format!("SELECT outbox_publish('{topic}', '1', key => '{key}')")
}

/// Every statement has to succeed, so an error is that of the commit.
async fn commit(db: &Db, statements: &[&str]) -> Result<(), String> {
    let mut tx = db.begin().await;
    tx.execute(&statements.join("; ")).await;
    tx.try_commit().await.map_err(|error| error.to_string())
}

async fn each_forgotten_publish_fails_and_its_correction_commits(db: Db) {
    let Owned {
        admin, db: owner, ..
    } = Owned::like(&db).await;
    owner
        .execute("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC")
        .await;
    each!(owner, pool => outbox::migrate(pool).await).expect("migrates");
    owner.execute(TABLES).await;
    let TestRole { name, db: app, .. } = TestRole::new(&admin).await;
    owner
        .execute(&format!(
            "GRANT INSERT ON outbox TO {name}; GRANT ALL ON customers, orders, lines TO {name}"
        ))
        .await;
    each!(owner, pool => testing::enforce::<Changed>(pool).await).expect("installs");

    let [one, two] = [1, 2].map(|key| publish("changed", key));
    let all_but_one = "INSERT INTO orders SELECT generate_series(1001, 2000);
        INSERT INTO outbox (topic, payload, key) SELECT 'changed', '1', generate_series(1001, 1999)";
    let (update, delete) = (
        "UPDATE of `status` on table `orders`",
        "DELETE on table `orders`",
    );
    let cases: [(&[&str], &str, i32); 15] = [
        (
            &["INSERT INTO orders VALUES (3)"],
            "INSERT on table `orders`",
            3,
        ),
        (&[PAY], update, 1),
        (&["UPDATE orders SET status = NULL WHERE id = 1"], update, 1),
        (
            &["INSERT INTO orders VALUES (1) ON CONFLICT (id) DO UPDATE SET status = 'x'"],
            update,
            1,
        ),
        (&["DELETE FROM orders WHERE id = 1"], delete, 1),
        (&["DELETE FROM customers WHERE id = 2"], delete, 2),
        (
            &["TRUNCATE customers CASCADE", &one],
            "TRUNCATE on table `orders`",
            2,
        ),
        (&[PAY, &two], update, 1),
        (&[PAY, &publish("silent", 1)], update, 1),
        (&[&one, "COMMIT; BEGIN", PAY], update, 1),
        (&[PAY, "SAVEPOINT s", &one, "ROLLBACK TO s"], update, 1),
        (&[all_but_one], "INSERT on table `orders`", 2_000),
        (
            &["INSERT INTO lines VALUES (2)"],
            "INSERT on table `lines`",
            2,
        ),
        (
            &["UPDATE orders SET id = 9 WHERE id = 1", &one],
            "UPDATE of `id`",
            9,
        ),
        (&[PAY, "SET LOCAL outbox.enforce = off"], update, 1),
    ];
    let reset = "SET LOCAL outbox.enforce = off; TRUNCATE customers CASCADE;
        INSERT INTO customers VALUES (1), (2); INSERT INTO orders VALUES (1, 1, 'new'), (2, 2, 'new')";
    for (statements, change, key) in cases {
        let error = commit(&app, statements).await.expect_err(statements[0]);
        assert!(
            error.contains(change)
                && error.contains(&format!("publish `changed` with the key \"{key}\"")),
            "{error}"
        );
        assert_eq!(
            app.scalar("SELECT count(*) FROM orders WHERE status = 'new'")
                .await,
            2
        );
        commit(&app, &[&statements.join(";"), &publish("changed", key)])
            .await
            .expect("the correction commits");
        commit(&app, &[reset]).await.expect("a fixture commits");
    }
    let autocommit = each!(app, pool => sqlx::raw_sql(PAY).execute(pool).await.map(drop));
    assert!(
        autocommit
            .expect_err("is refused")
            .to_string()
            .contains(update)
    );
    admin.remove().await;
}

async fn other_changes_and_fixtures_need_no_message(db: Db) {
    db.execute(TABLES).await;
    enforce::<ChangedV2>(&db)
        .await
        .expect("inherits the declaration");
    let cases: [&[&str]; 7] = [
        &[
            "INSERT INTO lines VALUES (NULL); UPDATE lines SET order_id = 1",
            &publish("changed", 1),
        ],
        &["TRUNCATE lines, outbox, outbox_test_changes"],
        &["UPDATE orders SET note = 'x', status = status"],
        &["SAVEPOINT s", PAY, "ROLLBACK TO s"],
        &["TRUNCATE lines"],
        &[
            "SAVEPOINT s",
            &publish("changed", 1),
            "RELEASE s",
            PAY,
            "ALTER TABLE orders ADD a int",
        ],
        &[
            "SET LOCAL outbox.enforce = off",
            "UPDATE orders SET status = 'old'",
            "ALTER TABLE orders ADD b int",
        ],
    ];
    for statements in cases {
        assert_eq!(commit(&db, statements).await, Ok(()));
    }
    commit(&db, &[PAY])
        .await
        .expect_err("the exemption has ended");
    db.execute("DROP FUNCTION outbox_test_changed CASCADE")
        .await;
    assert_eq!(commit(&db, &[PAY]).await, Ok(()));
    enforce::<Changed>(&db).await.expect("installs again");
    commit(&db, &["DELETE FROM orders"])
        .await
        .expect_err("is checked again");
}

async fn each_changed_column_needs_a_message_that_announces_it(db: Db) {
    db.execute(TABLES).await;
    enforce::<OrderEvent>(&db).await.expect("installs");
    enforce::<Changed>(&db).await.expect("adds");
    let (insert, both) = (
        "INSERT INTO orders VALUES (3)",
        "UPDATE orders SET status = 'x', address = '{}' WHERE id = 3",
    );
    let cases = [
        (
            insert,
            OrderEvent::Moved(Moved(3)),
            r#"publish `changed` with the key "3" or `placed` with the key "3" in"#,
        ),
        (insert, OrderEvent::Silent(Silent(3)), "INSERT"),
        (insert, OrderEvent::Placed(Placed(3)), "commits"),
        (both, OrderEvent::Moved(Moved(3)), "UPDATE of `status` on"),
        (
            &format!("{both}; {}", publish("changed", 3)),
            OrderEvent::Moved(Moved(3)),
            "commits",
        ),
    ];
    for (sql, event, expected) in cases {
        let mut tx = db.begin().await;
        tx.execute(sql).await;
        event.publish(&mut tx).await.expect("publishes");
        let result = tx
            .try_commit()
            .await
            .map_or_else(|error| error.to_string(), |()| "commits".to_owned());
        assert!(result.contains(expected), "{result}");
    }
}

async fn duplicates_replacements_and_batches_count(db: Db) {
    #[outbox::handler(subscriber = "audit")]
    async fn audit(_: Changed) -> Result<(), outbox::HandlerError> {
        Err(outbox::HandlerError::retry("keeps its copy"))
    }
    static ROUTER: outbox::Router = outbox::router![audit];
    const TOUCH: &str = "UPDATE orders SET status = status || '.' WHERE id = 1";

    db.execute(TABLES).await;
    enforce::<Changed>(&db).await.expect("installs");
    let (outbox, id) = (db.outbox(), uuid::Uuid::new_v4());
    for replaces in [false, false, true] {
        let mut tx = db.begin().await;
        let publication = Changed(1).publication().to(&outbox);
        if replaces {
            publication.replace("once", &mut tx).await.map(drop)
        } else {
            publication
                .dedup_key("once", Duration::ZERO)
                .id(id)
                .publish(&mut tx)
                .await
                .map(drop)
        }
        .expect("publishes");
        tx.execute(TOUCH).await;
        tx.commit().await;
    }
    let relay = each!(db, pool => outbox::Relay::builder("lab", pool, &ROUTER)).outbox(&outbox);
    Kit::new(relay.build().await.expect("builds"))
        .drain()
        .await
        .expect("fans out");
    let mut tx = db.begin().await;
    tx.execute(TOUCH).await;
    Changed(1)
        .publication()
        .to(&outbox)
        .id(id)
        .publish(&mut tx)
        .await
        .expect("is a duplicate");
    tx.commit().await;
    assert_eq!(
        (
            db.count("state = 'pending'").await,
            db.count("subscriber = 'audit'").await
        ),
        (1, 1)
    );

    let mut tx = db.begin().await;
    tx.execute("DELETE FROM orders").await;
    outbox
        .publish_all(&[Changed(1), Changed(2)], &mut tx)
        .await
        .expect("publishes");
    tx.commit().await;
}

async fn a_wrong_declaration_installs_nothing(db: Db) {
    messages! {
        Table(topic = "a", announces(table = "orders; DROP TABLE lines"));
        Column(topic = "a", announces(table = "orders", columns = ["state"]));
        Key(topic = "a", announces(table = "orders", key = "o-{number}"));
        NoKey(topic = "a", announces(table = "lines"));
    }
    db.execute(TABLES).await;
    for (result, expected) in [
        (
            enforce::<(Changed, Table)>(&db).await,
            "\"orders; DROP TABLE lines\", which does not exist",
        ),
        (
            enforce::<(Changed, Column)>(&db).await,
            "no column \"state\"; name one of [\"id\",",
        ),
        (enforce::<Key>(&db).await, "no column \"number\""),
        (enforce::<NoKey>(&db).await, "no primary key of one column"),
        (
            enforce::<(Changed, Silent)>(&db).await,
            "Silent` announces no changes",
        ),
    ] {
        let error = result.expect_err(expected);
        assert!(
            error.is_config() && error.to_string().contains(expected),
            "{error}"
        );
    }
    assert_eq!(
        db.scalar("SELECT count(*) FROM pg_proc WHERE proname LIKE 'outbox_test%'")
            .await,
        0
    );
    db.execute("DROP SCHEMA public CASCADE").await;
    let error = enforce::<Changed>(&db).await.expect_err("has no outbox");
    assert!(error.is_schema_mismatch(), "{error}");
}

async fn a_generated_column_is_refused_unless_it_is_stored(db: Db) {
    messages! {
        Column(topic = "a", announces(table = "sums", columns = ["total"]));
        Key(topic = "a", announces(table = "sums", key = "total"));
    }
    let has_virtual = db
        .scalar("SELECT current_setting('server_version_num')::bigint")
        .await
        >= 180_000;
    for kind in ["STORED"]
        .into_iter()
        .chain(has_virtual.then_some("VIRTUAL"))
    {
        db.execute(&format!("DROP TABLE IF EXISTS sums; CREATE TABLE sums (n int PRIMARY KEY, total int GENERATED ALWAYS AS (n * 2) {kind})")).await;
        for result in [enforce::<Column>(&db).await, enforce::<Key>(&db).await] {
            let refusal = result
                .err()
                .map(|error| error.to_string().contains("\"total\" is virtual"));
            assert_eq!(refusal, (kind == "VIRTUAL").then_some(true));
        }
    }
}

async fn odd_names_composite_keys_and_partitions_work_in_another_outbox(db: Db) {
    #[outbox::message(topic = "odd", announces(table = "Shop.o'\"$$%s\\", columns = ["a'\"; --"], key = "{shopId}/%'{id}"))]
    struct Odd(#[outbox(key)] String);

    let (outbox, id) = (
        Outbox::builder()
            .table("Shop.my-events")
            .build()
            .expect("is valid"),
        uuid::Uuid::new_v4(),
    );
    each!(db, pool => outbox.migrate(pool).await).expect("migrates");
    let (table, column) = (r#""Shop"."o'""$$%s\""#, r#""a'""; --""#);
    db.execute(&format!(
        r#"CREATE TABLE {table} ("shopId" text, id uuid, {column} point) PARTITION BY LIST ("shopId");
        CREATE TABLE part PARTITION OF {table} DEFAULT; INSERT INTO part VALUES ('é', '{id}')"#
    ))
    .await;
    each!(db, pool => testing::enforce_in::<Odd>(&outbox, pool).await).expect("installs");
    for sql in [
        &format!("UPDATE {table} SET {column} = point(1, 2)"),
        "TRUNCATE part",
    ] {
        for (target, commits) in [(&db.outbox(), false), (&outbox, true)] {
            let mut tx = db.begin().await;
            tx.execute(sql).await;
            target
                .publish(&Odd(format!("é/%'{id}")), &mut tx)
                .await
                .expect("publishes");
            assert_eq!(tx.try_commit().await.is_ok(), commits, "{sql}");
        }
    }
}

async fn parallel_tests_can_share_a_database(db: Db) {
    db.execute(TABLES).await;
    tokio::try_join!(enforce::<Changed>(&db), enforce::<Changed>(&db)).expect("both install");
    let mut open = Vec::new();
    for (key, published) in [(1, 1), (2, 2), (1, 2)] {
        let mut tx = db.begin().await;
        let change = format!(
            "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; INSERT INTO lines VALUES ({key})"
        );
        tx.execute(&format!("{change}; {}", publish("changed", published)))
            .await;
        open.push((tx, key == published));
    }
    let impatient = db.with_settings(&[("lock_timeout", "5s")]);
    enforce::<Changed>(&impatient)
        .await
        .expect("locks no table");
    for (tx, commits) in open {
        assert_eq!(tx.try_commit().await.is_ok(), commits);
    }
}

async fn other_databases_are_refused(db: Db) {
    let error = enforce::<Changed>(&db).await.expect_err("is refused");
    assert!(
        error.is_config() && error.to_string().contains("unsupported"),
        "{error}"
    );
}
