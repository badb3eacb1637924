//! The receiving service of these tests.

use std::sync::{Arc, Mutex};

use outbox::{
    Delivery, HandlerError, Outbox, Relay, Router, State,
    relay::{HasState, RelayBuilder, RelayHandle, SourceStatus},
    sink::{Outgoing, SendsBytes, Sink},
    source::{Options, Record, Tagged},
    testing::Kit,
};
use outbox_tests::{
    Db, Recorder, each,
    recorder::{Task, run_errand, run_task},
    wait::{LONG, eventually, millis},
};

use super::log::Log;

#[outbox::message(topic = "lab.booking", ordered)]
pub(super) struct BookingV1 {
    #[outbox(key)]
    pub(super) account: String,
    pub(super) euros: i64,
}

#[outbox::message(topic = "lab.booking", version = 2, from = BookingV1, ordered)]
pub(super) struct Booking {
    #[outbox(key)]
    pub(super) account: String,
    pub(super) cents: i64,
}

impl From<BookingV1> for Booking {
    fn from(BookingV1 { account, euros }: BookingV1) -> Self {
        Self {
            account,
            cents: euros * 100,
        }
    }
}

#[outbox::handler]
pub(super) async fn book(
    booking: Booking,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(booking.account, booking.cents, delivery).await
}

/// Handles errands too, but does not receive them.
pub(super) static ROUTER: Router<App> =
    outbox::router![run_task, run_errand, book; receives Task from Log, Booking from Log];

/// The build before [`ROUTER`], which knows no bookings.
pub(super) static EARLIER: Router<App> = outbox::router![run_task; receives Task from Log];

pub(super) type SecondLog = Tagged<Log, ()>;

#[derive(Clone, outbox::FromRef)]
pub(super) struct App {
    pub(super) log: Log,
    pub(super) second: SecondLog,
    pub(super) recorder: Recorder,
    pub(super) wire: Wire,
}

impl App {
    pub(super) fn new(log: &Log) -> Self {
        Self {
            log: log.clone(),
            second: Tagged::new(log.clone()),
            recorder: Recorder::succeeding(),
            wire: Wire::default(),
        }
    }

    pub(super) fn builder(
        &self,
        db: &Db,
        router: &Router<Self>,
    ) -> RelayBuilder<Self, HasState<Self>> {
        let builder = each!(db, pool => Relay::builder("lab", pool, router));
        builder
            .outbox(&db.outbox())
            .poll_interval(millis(50))
            .state(self.clone())
    }

    pub(super) async fn spawn(&self, db: &Db, router: &Router<Self>) -> RelayHandle {
        self.builder(db, router)
            .build()
            .await
            .expect("builds")
            .spawn()
    }

    pub(super) async fn kit(&self, db: &Db, router: &Router<Self>, outbox: &Outbox) -> Kit<Self> {
        Kit::new(
            self.builder(db, router)
                .outbox(outbox)
                .build()
                .await
                .expect("builds"),
        )
    }

    /// The numbers that were handled for a key, in order.
    pub(super) fn handled(&self, key: &str) -> Vec<i64> {
        let calls = self.recorder.calls().into_iter();
        calls
            .filter(|call| call.name == key)
            .map(|call| call.number)
            .collect()
    }
}

/// A sink for the same kind of broker as [`Log`]. It records the version, content type and body of each message.
#[derive(Clone, Default)]
pub(super) struct Wire(pub(super) Arc<Mutex<Vec<String>>>);

impl Sink for Wire {
    const BROKER: &'static str = "Log";

    async fn deliver(&self, messages: Vec<Outgoing>) {
        for message in messages {
            let (content_type, body) = (
                message.content_type().unwrap_or("JSON"),
                message.body().escape_ascii(),
            );
            let sent = format!("{} {content_type} {body}", message.version());
            self.0.lock().expect("not poisoned").push(sent);
            message.ack();
        }
    }
}

impl SendsBytes for Wire {}

/// The record of a task whose id is its name.
pub(super) fn task(name: &str) -> Record {
    let body = serde_json::to_vec(&Task::named(name)).expect("JSON");
    Record::new(body).id(name).topic("lab.task")
}

/// The records of an account's bookings. They have no key, so the relay takes it from the payload.
pub(super) fn bookings(account: &str, amounts: impl IntoIterator<Item = i64>) -> Vec<Record> {
    let record = |cents| {
        let record = Record::new(format!(r#"{{"account": "{account}", "cents": {cents}}}"#));
        record
            .id(format!("{account}-{cents}"))
            .topic("lab.booking")
            .version("2")
    };
    amounts.into_iter().map(record).collect()
}

/// Waits until the status of the relay's first source satisfies the condition.
#[track_caller]
pub(super) fn status(
    relay: &RelayHandle,
    condition: impl Fn(&SourceStatus) -> bool,
) -> impl Future<Output = SourceStatus> {
    eventually(
        LONG,
        || std::future::ready(relay.sources().remove(0)),
        condition,
    )
}

/// A booking without an id or a key.
pub(super) fn booking(account: &str, cents: i64) -> Record {
    Record::new(format!(r#"{{"account": "{account}", "cents": {cents}}}"#))
        .topic("lab.booking")
        .version("2")
}

/// Stores records in the source `log`, and returns for each whether it got a row.
pub(super) async fn store<const N: usize>(kit: &Kit<App>, records: [Record; N]) -> [bool; N] {
    let mut stored = [false; N];
    for (at, record) in records.into_iter().enumerate() {
        stored[at] = kit
            .receive_record("log", record)
            .await
            .expect("stores")
            .is_some();
    }
    stored
}

/// A service with [`ROUTER`], and its kit.
pub(super) async fn service(db: &Db, options: impl Into<Options>) -> (App, Kit<App>) {
    let app = App::new(&Log::new(options));
    let kit = app.kit(db, &ROUTER, &db.outbox()).await;
    (app, kit)
}
