//! An ordered event enum must have one destination.

use async_nats::jetstream::stream::Config;
use outbox::sink::Sink as _;
use outbox_nats::Nats;
use outbox_tests::{Db, try_relay};

use crate::Server;

#[outbox::event(prefix = "doors", ordered)]
enum Door {
    Opened(#[outbox(key)] u8),
    Closed(#[outbox(key)] u8),
}

static ROUTER: outbox::Router<Nats> = outbox::router![Door => Nats];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn an_ordered_enum_needs_one_stream() {
    let db = Db::sqlite().await;
    let (_server, nats, context) = Server::with_stream().await;
    let together = nats.clone().subject(|topic| format!("lab.{topic}"));
    // A topic whose stream is unknown does not count as a second destination.
    together.check("doors.opened").await.expect("a stream");
    drop(try_relay!(db, ROUTER, together.clone().check_stream(false)).expect("one known stream"));
    drop(try_relay!(db, ROUTER, together).expect("one stream"));

    let doors = Config {
        name: "DOORS".to_owned(),
        subjects: vec!["doors.>".to_owned()],
        ..Config::default()
    };
    context.create_stream(doors).await.expect("a stream");
    let apart = nats.subject(|topic| topic.replace("doors.opened", "lab.opened"));
    let error = try_relay!(db, ROUTER, apart)
        .expect_err("two streams")
        .to_string();
    assert!(
        error.contains("stream `DOORS` for `doors.closed`"),
        "{error}"
    );
    db.remove().await;
}
