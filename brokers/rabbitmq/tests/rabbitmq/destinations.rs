//! An ordered event enum must have one destination.

use outbox_rabbitmq::RabbitMq;
use outbox_tests::{Db, try_relay};

use crate::{client::Client, server::Server, to};

#[outbox::event(prefix = "doors", ordered)]
enum Door {
    Opened(#[outbox(key)] u8),
    Closed(#[outbox(key)] u8),
}

static ROUTER: outbox::Router<RabbitMq> = outbox::router![Door => RabbitMq];

pub(crate) async fn an_ordered_enum_needs_one_queue_or_an_exchange(server: &Server) {
    let db = Db::sqlite().await;
    let client = Client::of(server).await;
    client.queue("doors.opened").await;
    client.queue("doors.closed").await;
    client.exchange("doors", "doors.opened").await;
    let by_topic = || RabbitMq::new(server.address());
    drop(try_relay!(db, ROUTER, to(server, "doors.opened")).expect("one queue"));
    drop(try_relay!(db, ROUTER, by_topic().exchange("doors")).expect("one exchange"));
    let error = try_relay!(db, ROUTER, by_topic())
        .expect_err("two queues")
        .to_string();
    assert!(
        error.contains("several destinations") && error.contains("queue `doors.closed`"),
        "{error}"
    );
    db.remove().await;
}
