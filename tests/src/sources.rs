//! Scenarios and helpers that the tests of all sources share.

mod erased;
pub mod foreign;
pub mod restore;

use outbox::{
    Delivery, Message as _, Relay, State,
    relay::{RelayHandle, SourceState},
    sink::Sink,
    source::{Options, Reader, Source, Start},
};
use serde_json::Value;
use tokio::sync::mpsc;

pub(crate) use self::erased::{AnySink, AnySource};
use crate::{
    Db, Gate,
    accounts::{AccountChanged, change},
    each, eventually,
    forwarding::ends,
    wait::{LONG, millis, within},
};

/// The topics that [`round_trip`] sends.
pub const TOPICS: [&str; 2] = [Parcel::TOPIC, Packed::TOPIC];

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// The state of every relay here and in [`crossing`](crate::crossing), so that the relay is compiled once for all brokers.
#[derive(Clone, outbox::FromRef)]
pub(crate) struct Service {
    sink: AnySink,
    source: AnySource,
    db: Db,
    gate: Gate,
    calls: Calls,
}

/// Gets the delivery and the contents of each handled message.
type Calls = mpsc::UnboundedSender<(Delivery, u32)>;

impl Service {
    pub(crate) fn new(
        db: &Db,
        sink: AnySink,
        source: AnySource,
    ) -> (Self, mpsc::UnboundedReceiver<(Delivery, u32)>) {
        let (calls, handled) = mpsc::unbounded_channel();
        let (db, gate) = (db.clone(), Gate::closed());
        (
            Self {
                sink,
                source,
                db,
                gate,
                calls,
            },
            handled,
        )
    }

    async fn spawn(&self, db: &Db, router: &outbox::Router<Self>) -> RelayHandle {
        let builder = each!(db, pool => Relay::builder("lab", pool, router));
        let builder = builder.state(self.clone()).poll_interval(millis(50));
        builder.build().await.expect("valid settings").spawn()
    }
}

#[outbox::message(topic = "lab.parcel", version = 2, from = none)]
struct Parcel {
    #[outbox(key)]
    to: String,
    grams: u32,
}

#[outbox::message(topic = "lab.packed")]
struct Packed {
    grams: u32,
}

fn encode(packed: &Packed) -> Result<Vec<u8>, !> {
    Ok(packed.grams.to_be_bytes().to_vec())
}

fn decode(_version: u32, bytes: &[u8]) -> Result<Packed, std::array::TryFromSliceError> {
    let grams = u32::from_be_bytes(bytes.try_into()?);
    Ok(Packed { grams })
}

#[outbox::handler]
async fn weigh(parcel: Parcel, State(calls): State<Calls>, delivery: Delivery) {
    calls.send((delivery, parcel.grams)).expect("a test");
}

#[outbox::handler]
async fn unpack(packed: Packed, State(calls): State<Calls>, delivery: Delivery) {
    calls.send((delivery, packed.grams)).expect("a test");
}

#[outbox::handler]
async fn follow(
    change: AccountChanged,
    State(gate): State<Gate>,
    State(calls): State<Calls>,
    delivery: Delivery,
) {
    gate.pass().await;
    calls.send((delivery, change.number)).expect("a test");
}

static SENDS_PARCELS: outbox::Router<Service> = outbox::router![
    Parcel => AnySink, Packed => AnySink(encode = encode, content_type = "application/octet-stream")
];

static RECEIVES_PARCELS: outbox::Router<Service> = outbox::router![
    weigh, unpack; receives Parcel from AnySource, Packed from AnySource(decode = decode)
];

pub(crate) static SENDS_CHANGES: outbox::Router<Service> =
    outbox::router![AccountChanged => AnySink];

static RECEIVES_CHANGES: outbox::Router<Service> =
    outbox::router![follow; receives AccountChanged from AnySource];

/// Checks that a message keeps its id, topic, key, version, headers, trace and expiry, and that a binary body arrives unchanged.
/// A received message must arrive even if its headers are too large.
pub async fn round_trip(sink: impl Sink, source: impl Source) {
    erased_round_trip(AnySink::new(sink), AnySource::new(source)).await;
}

async fn erased_round_trip(sink: AnySink, source: AnySource) {
    let (from, to) = (Db::sqlite().await, Db::sqlite().await);
    // A handler does not see the expiry.
    to.execute("CREATE TABLE stored (headers); CREATE TRIGGER stores AFTER INSERT ON outbox BEGIN INSERT INTO stored VALUES (new.headers); END").await;
    let (service, mut handled) = Service::new(&to, sink, source);
    let mut next = async || within(LONG, handled.recv()).await.expect("a call");
    let sender = service.spawn(&from, &SENDS_PARCELS).await;
    let receiver = service.spawn(&to, &RECEIVES_PARCELS).await;

    let parcel = Parcel {
        to: "Zurich".to_owned(),
        grams: 7,
    };
    let mut publication = parcel
        .publication()
        .header("tenant", "north")
        .header("traceparent", format!("00-{TRACE}-00f067aa0ba902b7-01"));
    for name in ["id", "topic", "outbox-topic", "key", "version", "Version"] {
        publication = publication.header(name, "9");
    }
    let mut tx = from.begin().await;
    let id = publication.publish(&mut tx).await.expect("publishes").id;
    tx.commit().await;
    let (delivery, grams) = next().await;
    assert_eq!((delivery.key(), grams), (Some("Zurich"), 7));
    assert_eq!(delivery.causation_id(), Some(id));
    assert_eq!(delivery.headers()["tenant"], "north");
    assert!(delivery.headers()["traceparent"].contains(TRACE));

    // These bytes contain NUL and a line break, and are not UTF-8.
    let grams = 0xff00_0d0a;
    from.publish(
        &Packed { grams }
            .publication()
            .expires_in(LONG * 100)
            .header("key", "only a header"),
    )
    .await;
    let (delivery, unpacked) = next().await;
    assert_eq!((delivery.key(), unpacked), (None, grams));
    let expiring = "SELECT count(*) FROM stored WHERE headers->>'outbox-expires-at' IS NOT NULL";
    assert_eq!(to.scalar(expiring).await, 1);

    // These rows are as a source stores them. Each broker, or else the receiving table, refuses at least one header.
    for bytes in [70_000, 1_100_000] {
        let headers = serde_json::json!({ "outbox-source-id": "7", "tenant": "north", "large": "x".repeat(bytes) });
        from.execute(&format!(r#"INSERT INTO outbox (topic, payload, headers) VALUES ('lab.packed', '{{"grams":1}}', '{headers}')"#)).await;
        assert_eq!(next().await.0.header("tenant"), Some("north"));
    }

    ends(&from, sender, 4, 0).await;
    ends(&to, receiver, 4, 0).await;
}

/// Checks that a source stops at a full backlog, and then continues where it stopped. The topic is `lab.account`.
pub async fn full_backlog<S: Source>(sink: impl Sink, source: impl FnOnce(Options) -> S) {
    let source = source(Options::new("bounded").max_backlog(10));
    erased_full_backlog(AnySink::new(sink), AnySource::new(source)).await;
}

async fn erased_full_backlog(sink: AnySink, source: AnySource) {
    let (from, to) = (Db::sqlite().await, Db::sqlite().await);
    let (service, mut handled) = Service::new(&to, sink, source);
    change(&from, &["a"], 1..=25).await;
    let sender = service.spawn(&from, &SENDS_CHANGES).await;
    let receiver = service.spawn(&to, &RECEIVES_CHANGES).await;
    let sources = async || receiver.sources();
    eventually(LONG, sources, |all| all[0].state == SourceState::Full).await;
    let stored = to.scalar("SELECT count(*) FROM outbox_received").await;
    assert!(stored <= 10, "{stored} messages were stored");

    service.gate.open();
    for expected in 1..=25 {
        let (_, number) = within(LONG, handled.recv()).await.expect("a call");
        assert_eq!(number, expected);
    }
    assert_eq!(to.scalar("SELECT gaps FROM outbox_sources").await, 0);
    ends(&from, sender, 25, 0).await;
    ends(&to, receiver, 25, 0).await;
}

/// The start of a reader of the ordered topic `lab.account`, with the last record that was stored, if any.
#[must_use]
pub fn after(stored: Option<&Value>) -> Start {
    let mut start = Start::default();
    start.topics = vec![AccountChanged::TOPIC];
    start.is_ordered = true;
    start.position = stored.and_then(|record| Some(record["position"].as_str()?.to_owned()));
    start
}

/// Returns the next batch that is not empty, as JSON, without acknowledging it.
pub async fn batch(reader: &mut impl Reader, limit: usize) -> Vec<Value> {
    let read = async {
        loop {
            let records = reader.read(limit).await.expect("reads");
            assert!(records.len() <= limit);
            if !records.is_empty() {
                return records;
            }
        }
    };
    let records = within(LONG, read).await;
    records
        .iter()
        .map(|record| serde_json::json!(record))
        .collect()
}

/// Reads and acknowledges `count` records, and returns them as JSON.
pub async fn take(reader: &mut impl Reader, count: usize) -> Vec<Value> {
    let mut records = Vec::new();
    while records.len() < count {
        records.extend(batch(reader, count - records.len()).await);
        reader.ack().await.expect("acknowledges");
    }
    records
}

/// The bodies of records that each contain a number.
#[must_use]
pub fn numbers(records: &[Value]) -> Vec<u32> {
    let number = |record: &Value| record["body"].as_str()?.parse().ok();
    records
        .iter()
        .map(|record| number(record).expect("a number"))
        .collect()
}

/// The number of records in each gap that the reader has found since the last call.
pub fn gaps(reader: &mut impl Reader) -> Vec<Option<u64>> {
    reader.take_gaps().iter().map(|gap| gap.records).collect()
}

/// Waits until the reader reports this lag.
pub async fn lags(reader: &mut impl Reader, expected: u64) {
    let reader = tokio::sync::Mutex::new(reader);
    let lag = async || reader.lock().await.lag().await.expect("a lag");
    eventually(LONG, lag, |lag| *lag == Some(expected)).await;
}

/// Checks that the source can't be opened, for a reason that contains `why`.
pub async fn refuses(source: &impl Source, why: &str) {
    let error = source.open(after(None)).await.err().expect(why);
    assert!(error.to_string().contains(why), "{error}");
}

/// Checks that a relay starts while its broker is down, reports the failure, and reads once `recovery` has ended.
pub async fn starts_while_down(
    sink: impl Sink,
    source: impl Source,
    recovery: impl Future<Output = ()>,
) {
    let db = Db::sqlite().await;
    let (service, _handled) = Service::new(&db, AnySink::new(sink), AnySource::new(source));
    let receiver = service.spawn(&db, &RECEIVES_CHANGES).await;
    crate::forwarding::unavailable(&receiver, "unreachable").await;
    recovery.await;
    let sources = async || receiver.sources();
    eventually(LONG, sources, |all| all[0].state == SourceState::Reading).await;
    ends(&db, receiver, 0, 0).await;
}
