//! Routers with their own state, or with none, in one relay.

use outbox::{
    Relay, Router,
    source::Record,
    testing::{Kit, Recording},
};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{OTHER_TASKS, TASKS, Task},
};

use crate::{receive::log::Log, support::names};

on_every_database! {
    all: [],
    direct: [each_module_gets_its_own_state_sink_and_source],
}

#[outbox::message(topic = "lab.ping")]
struct Ping;

#[outbox::message(topic = "lab.pong")]
struct Pong;

#[outbox::handler]
async fn ping(_: Ping) {}

// Both modules have a `Recorder` and a `Log`, so the type alone does not say which one an entry needs.
#[derive(Clone, outbox::FromRef)]
struct Billing {
    recorder: Recorder,
    source: Log,
}

#[derive(Clone, outbox::FromRef)]
struct Shipping {
    recorder: Recorder,
    source: Log,
    sink: Recording,
}

#[derive(outbox::FromRef)]
struct App {
    billing: Billing,
    shipping: Shipping,
}

static PINGS: Router = outbox::router![ping];
static BILLING: Router<Billing> = outbox::router![..TASKS, ..PINGS; receives Task from Log];
static SHIPPING: Router<Shipping> = outbox::router![..OTHER_TASKS, Pong => Recording; receives outbox_tests::recorder::OtherTask from Log];
static HALF: Router<App> = outbox::router![..SHIPPING];
static APP: Router<App> = outbox::router![..BILLING, ..HALF; requires Task, Ping, Pong];

async fn each_module_gets_its_own_state_sink_and_source(db: Db) {
    for is_recorded in [false, true] {
        let billing = Billing {
            recorder: Recorder::succeeding(),
            source: Log::new("billing"),
        };
        let shipping = Shipping {
            recorder: Recorder::succeeding(),
            source: Log::new("shipping"),
            sink: Recording::new(),
        };
        let (app, recording) = (
            App {
                billing: billing.clone(),
                shipping: shipping.clone(),
            },
            Recording::new(),
        );
        let mut builder = each!(db, pool => Relay::builder("lab", pool, &APP)).state(app);
        if is_recorded {
            builder = builder.record_forwards(&recording);
        }
        let kit = Kit::new(builder.build().await.expect("builds"));
        db.publish(&Ping).await;
        db.publish(&Pong).await;
        for (source, topic) in [("billing", "lab.task"), ("shipping", "lab.errand")] {
            let record = Record::new(format!(r#"{{"name":"{source}","number":1}}"#)).topic(topic);
            kit.receive_record(
                source,
                record.header("outbox-message-id", is_recorded.to_string()),
            )
            .await
            .expect("receives");
        }
        kit.settle().await.expect("settles");
        assert_eq!(
            [names(&billing.recorder), names(&shipping.recorder)],
            [["billing"], ["shipping"]]
        );
        assert_eq!(
            if is_recorded {
                recording
            } else {
                shipping.sink
            }
            .sent()
            .len(),
            1
        );
        assert_eq!(db.count("1 = 1").await, 0);
    }
}
