//! A relay starts while its broker is down, but not if the broker reports that a destination is missing.

use std::{io, time::Duration};

use outbox::{
    HandlerError, Router,
    sink::{Outgoing, Sink},
};
use outbox_tests::{
    Db,
    recorder::Task,
    relay, try_relay,
    wait::{LONG, millis, secs, within},
};

use crate::support::drained;

/// A sink that accepts every message, and whose startup check has the given outcome.
#[derive(Debug, Clone, Copy)]
enum Checked {
    Never,
    Unavailable,
    Io(io::ErrorKind),
    MissingAfter(Duration),
}

impl Sink for Checked {
    async fn check(&self, _: &str) -> Result<(), HandlerError> {
        match *self {
            Self::Never => std::future::pending().await,
            Self::Unavailable => Err(HandlerError::unavailable("no connection")),
            Self::Io(kind) => Err(io::Error::from(kind).into()),
            Self::MissingAfter(delay) => {
                tokio::time::sleep(delay).await;
                Err(HandlerError::dead_letter("there is no such queue"))
            }
        }
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

static ROUTER: Router<Checked> = outbox::router![Task => Checked];

#[tokio::test]
async fn a_relay_starts_while_its_broker_is_unreachable() {
    let db = Db::sqlite().await;
    let refused = Checked::Io(io::ErrorKind::ConnectionRefused);
    for sink in [refused, Checked::Unavailable, Checked::Never] {
        // The store timeout does not decide how long a silent broker delays the start.
        let relay = within(LONG, async {
            relay!(db, ROUTER, sink; store_timeout(secs(3_600)))
        })
        .await;
        db.publish(&Task::named("one")).await;
        assert_eq!(drained(&relay).await.delivered, 1, "{sink:?}");
    }
    db.remove().await;
}

#[tokio::test]
async fn other_errors_of_a_check_stop_the_start() {
    let db = Db::sqlite().await;
    let sink = Checked::Io(io::ErrorKind::NotFound);
    let error = try_relay!(db, ROUTER, sink).expect_err("is refused");
    assert!(
        error.is_config() && error.to_string().contains("`lab.task`"),
        "{error}"
    );
    db.remove().await;
}

#[tokio::test]
async fn the_check_timeout_decides_whether_a_slow_answer_counts() {
    let db = Db::sqlite().await;
    let sink = Checked::MissingAfter(millis(100));
    let error = try_relay!(db, ROUTER, sink; store_timeout(millis(10)), sink_check_timeout(LONG));
    let error = error.expect_err("is refused").to_string();
    assert!(error.contains("there is no such queue"), "{error}");

    let sink = Checked::MissingAfter(secs(2));
    assert!(try_relay!(db, ROUTER, sink; sink_check_timeout(millis(1))).is_ok());

    let error = try_relay!(db, ROUTER, sink; sink_check_timeout(Duration::ZERO));
    let error = error.expect_err("is refused").to_string();
    assert!(error.contains("sink_check_timeout is 0ns"), "{error}");
    db.remove().await;
}
