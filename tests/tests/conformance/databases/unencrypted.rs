//! A URL may not appear to use more TLS than it does, and the doctor reports relays that do not use the server's. The job `adoption` covers
//! the doctor on Postgres.

use std::process::Command;

use outbox::{Relay, operator::Role};
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{TASKS, Task},
    server::Server,
};
use sqlx::{MySqlPool, mysql::MySqlSslMode};

use crate::support::all_delivered;

on_every_database! {
    mariadb: [the_doctor_names_a_relay_that_does_not_use_tls],
}

#[tokio::test]
async fn a_url_with_an_ignored_tls_option_is_refused() {
    for (scheme, query, name) in [
        (
            "postgres",
            "sslmode=require&sslrootcert=ca.pem",
            "sslrootcert",
        ),
        (
            "postgres",
            "sslmode=require&channel_binding=require",
            "channel_binding",
        ),
        ("mysql", "ssl_mode=verify_identity", "ssl_mode"),
    ] {
        let error = outbox::connect(&format!("{scheme}://app:hunter2@127.0.0.1:1/shop?{query}"))
            .expect_err("refused");
        let text = error.to_string();
        assert!(
            error.is_config()
                && text.contains(&format!("`{name}` in the database URL is ignored"))
                && !text.contains("hunter2"),
            "{text}"
        );
    }
    let url = "postgres://app@127.0.0.1:1/shop";
    outbox::connect(&format!("{url}?sslmode=require")).expect("has no ignored option");
    let database = outbox::connect(&format!("{url}?sslmode=verify-full&sslrootcert=ca.pem"))
        .expect("verifies the server");
    let relay = Relay::builder("lab", &database, &TASKS)
        .state(Recorder::succeeding())
        .listener(format!("{url}?sslmode=require&sslrootcert=ca.pem"));
    let error = relay.build().await.expect_err("refused").to_string();
    assert!(
        error.contains("`sslrootcert` in the listener's URL is ignored"),
        "{error}"
    );
}

async fn the_doctor_names_a_relay_that_does_not_use_tls(_: Db) {
    // The server runs as another user.
    let folder = tempfile::tempdir_in("/tmp").expect("a folder");
    let script = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout key -out cert && chmod -R a+rX .";
    let made = Command::new("sh")
        .args(["-c", script])
        .current_dir(&folder)
        .output()
        .expect("runs");
    assert!(made.status.success(), "{made:?}");
    let [key, cert] =
        ["key", "cert"].map(|name| format!("ssl_{name}={}", folder.path().join(name).display()));
    let server = Server::mariadb(&["performance_schema=ON", &key, &cert]);
    let db = Db::on(&server).await;
    let Db::Mysql(inner) = &db else {
        unreachable!("a MariaDB or MySQL")
    };

    for (user, mode, is_named) in [
        ("careless", MySqlSslMode::Disabled, true),
        ("careful", MySqlSslMode::Required, false),
    ] {
        db.execute(&format!(
            "CREATE USER {user}@'127.0.0.1'; GRANT ALL ON *.* TO {user}@'127.0.0.1'"
        ))
        .await;
        let options = (*inner.pool.connect_options()).clone();
        let pool = MySqlPool::connect_lazy_with(options.username(user).ssl_mode(mode));
        db.publish_all(&[Task {
            name: user.to_owned(),
            number: 0,
        }])
        .await;
        let relay = Relay::builder("lab", &pool, &TASKS).state(Recorder::succeeding());
        let relay = relay.build().await.expect("builds").spawn();
        all_delivered(&db).await;
        let findings = db
            .outbox()
            .doctor(&inner.pool, &[Role::Relay])
            .await
            .expect("examines");
        let found = findings
            .iter()
            .any(|finding| finding.check == "unencrypted" && finding.problem.contains(user));
        assert_eq!(found, is_named, "{findings:?}");
        relay.shutdown().await.expect("stops");
    }
}
