//! The harness of the conformance suite: one fresh database per test, on every database.
//!
//! A behaviour is written once, as `async fn name(db: Db)`, and listed once in
//! [`on_every_database!`]; it then runs as `…::postgres::name`, `…::pooler::name`,
//! `…::mariadb::name` and `…::sqlite::name`.

#[cfg(not(unix))]
compile_error!(
    "the tests need Linux, macOS or WSL; to build only the library or the command, pass `-p outbox` or `-p outbox-cli`"
);

pub mod accounts;
pub mod broker;
pub mod builds;
pub mod crew;
pub mod crossing;
pub mod db;
pub mod dialect;
pub mod forwarding;
pub mod history;
pub mod keys;
pub mod log;
pub mod metrics_recorder;
pub mod orders;
pub mod process;
pub mod proxy;
pub mod readers;
pub mod recorder;
pub mod rng;
pub mod roles;
pub mod server;
pub mod sources;
pub mod stuck;
pub mod support;
pub mod switchover;
pub mod tables;
pub mod team;
pub mod trace;
pub mod tx;
pub mod wait;
pub mod work;
pub mod worker;

pub use self::{
    db::{Db, Row},
    proxy::Proxy,
    recorder::{Call, Recorder},
    rng::Rng,
    server::Server,
    tx::{Adapter, Tx},
    wait::{Gate, eventually},
};

/// Makes a test of each behaviour on the databases of its list:
///
/// * `all`: on every database, and on Postgres a second time, through a pooler;
/// * `unpooled`: on every database, but not through the pooler;
/// * `servers`: on Postgres, through the pooler too, and on MariaDB: SQLite has no server;
/// * `postgres`, `mariadb`, `sqlite`: on that database (`postgres` through the pooler as well);
/// * `direct`: on Postgres, but not through the pooler. The list says why;
/// * `snapshots`: on MariaDB, with `innodb_snapshot_isolation` off, and again with it on. MySQL has only the former.
///
/// A behaviour that is in no list is an unused function, which the compiler reports.
///
/// `cargo test` runs only the tests on SQLite, and reports the others as ignored. If a test on SQLite needs more than Rust, or takes long,
/// put `#[ignore = "…"]` before its name. `scripts/test` and its jobs also run the ignored tests.
#[macro_export]
macro_rules! on_every_database {
    ($($(#[$on_sqlite:meta])? $name:ident),+ $(,)?) => {
        $crate::on_every_database! { all: [$($(#[$on_sqlite])? $name),+] }
    };
    (
        $(all: [$($(#[$all_on_sqlite:meta])? $all:ident),* $(,)?] $(,)?)?
        $(unpooled: [$($(#[$unpooled_on_sqlite:meta])? $unpooled:ident),* $(,)?] $(,)?)?
        $(servers: [$($servers:ident),* $(,)?] $(,)?)?
        $(postgres: [$($postgres:ident),* $(,)?] $(,)?)?
        $(direct: [$($direct:ident),* $(,)?] $(,)?)?
        $(mariadb: [$($mariadb:ident),* $(,)?] $(,)?)?
        $(snapshots: [$($snapshots:ident),* $(,)?] $(,)?)?
        $(sqlite: [$($(#[$on_sqlite:meta])? $sqlite:ident),* $(,)?] $(,)?)?
    ) => {
        mod postgres {
            $crate::on_every_database! {
                @on_server postgres
                [$($($all)*)? $($($unpooled)*)? $($($servers)*)? $($($postgres)*)? $($($direct)*)?]
            }
        }

        mod pooler {
            $crate::on_every_database! {
                @on_server pooler [$($($all)*)? $($($servers)*)? $($($postgres)*)?]
            }
        }

        mod mariadb {
            $crate::on_every_database! {
                @on_server mariadb [$($($all)*)? $($($unpooled)*)? $($($servers)*)? $($($mariadb)*)?]
            }
            $(
                use super::{$($snapshots),*};

                mod snapshot_isolation_off {
                    $crate::on_every_database! { @on_server snapshot_isolation_off [$($snapshots)*] }
                }

                mod snapshot_isolation_on {
                    $crate::on_every_database! { @on_server snapshot_isolation_on [$($snapshots)*] }
                }
            )?
        }

        mod sqlite {
            $crate::on_every_database! {
                @tests sqlite [
                    $($($(#[$all_on_sqlite])? $all)*)?
                    $($($(#[$unpooled_on_sqlite])? $unpooled)*)?
                    $($($(#[$on_sqlite])? $sqlite)*)?
                ]
            }
        }
    };
    (@on_server $database:ident [$($name:ident)*]) => {
        $crate::on_every_database! {
            @tests $database [$(#[ignore = "needs a server; run scripts/test"] $name)*]
        }
    };
    (@tests $database:ident [$($(#[$attribute:meta])? $name:ident)*]) => {
        $(
            #[test]
            $(#[$attribute])?
            fn $name() {
                $crate::run_on(stringify!($database), |db| Box::pin(super::$name(db)));
            }
        )*
    };
}

/// Runs a behaviour on a fresh database, for [`on_every_database!`]. This function is not generic, so that the runtime's code is
/// compiled once and not for each of several thousand tests.
#[doc(hidden)]
pub fn run_on(
    database: &str,
    behaviour: fn(Db) -> futures_util::future::LocalBoxFuture<'static, ()>,
) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    runtime.expect("the runtime starts").block_on(async {
        let db = match database {
            "postgres" => Db::postgres().await,
            "pooler" => Db::pooler().await,
            "mariadb" => Db::mariadb().await,
            // MySQL skips the comment.
            "snapshot_isolation_off" => Db::mariadb()
                .await
                .with_session("SET autocommit = 1 /*M! , innodb_snapshot_isolation = OFF */"),
            "snapshot_isolation_on" => Db::mariadb()
                .await
                .with_session("SET innodb_snapshot_isolation = ON"),
            "sqlite" => Db::sqlite().await,
            other => unreachable!("the macro names no database `{other}`"),
        };
        behaviour(db.clone()).await;
        db.remove().await;
    });
}

/// Evaluates an expression with the pool of whichever database it is.
#[macro_export]
macro_rules! each {
    ($db:expr, $pool:ident => $body:expr) => {
        match &$db {
            $crate::Db::Postgres(db) => {
                let $pool = &db.pool;
                $body
            }
            $crate::Db::Mysql(db) => {
                let $pool = &db.pool;
                $body
            }
            $crate::Db::Sqlite(db) => {
                let $pool = &db.pool;
                $body
            }
        }
    };
}

/// Builds a relay that reacts fast, with the given settings as overrides:
/// `relay!(db, LAB, recorder; lease(secs(1)), concurrency(4))`. Its service is `lab`, unless a name follows the state.
#[macro_export]
macro_rules! relay {
    ($db:expr, $router:expr, $state:expr $(, $service:expr)? $(; $($setting:ident($($value:expr),*)),* $(,)?)?) => {
        $crate::try_relay!($db, $router, $state $(, $service)? $(; $($setting($($value),*)),*)?).expect("the relay's settings are right")
    };
}

/// Like [`relay!`], for settings that may be rejected.
#[macro_export]
macro_rules! try_relay {
    ($db:expr, $router:expr, $state:expr $(, $service:expr)? $(; $($setting:ident($($value:expr),*)),* $(,)?)?) => {
        {
            let service: &str = [$($service,)? "lab"][0];
            let builder = $crate::each!($db, pool => outbox::Relay::builder(service, pool, &$router))
                .state($state.clone())
                .outbox(&$db.outbox())
                .poll_interval($crate::wait::millis(50))
                .backoff($crate::wait::millis(20), $crate::wait::millis(50))
                .grace($crate::wait::secs(5));
            $($(let builder = builder.$setting($($value),*);)*)?
            builder.build().await
        }
    };
}

/// The size of a test that has a long version, run by `scripts/test --full`.
#[must_use]
pub fn scaled(normal: usize, full: usize) -> usize {
    if std::env::var_os("OUTBOX_TEST_FULL").is_some() {
        full
    } else {
        normal
    }
}

/// How long a random test keeps running, if `scripts/test --soak` runs it.
#[must_use]
pub fn soak_time() -> Option<std::time::Duration> {
    let minutes = std::env::var("OUTBOX_TEST_MINUTES").ok()?;
    Some(wait::secs(60) * minutes.parse().expect("OUTBOX_TEST_MINUTES is a number"))
}
