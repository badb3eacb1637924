//! How fast a relay forwards to NATS and to Kafka, beside what bounds it: the broker's client alone, and a drain into a
//! handler that does nothing; and beside a forwarder that is written by hand.
//!
//! ```text
//! scripts/test --serve cargo run --release -p outbox-benches --bin forwarding [-- ROUNDS [BROKER...]]
//! ```

mod by_hand;
mod kafka;
mod nats;

use std::{
    error::Error,
    time::{Duration, Instant},
};

use outbox::{Relay, Router, sink::Sink};
use outbox_benches::{
    processors::{Processors, cpu_time, cpu_time_of_all, postmaster},
    table::{Figures, number, print},
};
use outbox_tests::{Db, process::Process};
use uuid::Uuid;

use self::{kafka::Kafka, nats::Nats};

/// Forwarded in one turn.
const MESSAGES: usize = 50_000;

const TOPIC: &str = "payments.settled";

type Failure = Box<dyn Error>;

#[outbox::message(topic = "payments.settled")]
#[derive(Debug, Clone)]
struct PaymentSettled {
    payment_id: usize,
    cents: i64,
    note: String,
}

impl PaymentSettled {
    /// About a hundred bytes of JSON.
    fn new(payment_id: usize) -> Self {
        Self {
            payment_id,
            cents: 12_345,
            note: "three teapots; please ring twice, the bell is broken".to_owned(),
        }
    }
}

#[outbox::handler]
async fn ignore(_payment: PaymentSettled) {}

static IGNORED: Router<()> = outbox::router![ignore];

/// What a broker gets of a message.
struct Record {
    id: Uuid,
    payload: String,
}

/// A broker of one turn, and a client.
trait Broker: Sized {
    type Sink: Sink;

    /// Forwards [`PaymentSettled`].
    fn router() -> &'static Router<Self::Sink>;

    async fn start() -> Result<Self, Failure>;

    fn server(&self) -> &Process;

    fn sink(&self) -> Result<Self::Sink, Failure>;

    /// Sends records as the sink does, by the client alone, and waits until the broker has acknowledged them all.
    async fn produce(&self, records: Vec<Record>) -> Result<(), Failure>;
}

#[derive(Debug, Clone, Copy)]
enum Candidate {
    /// The broker's client, with records that are in memory.
    Client,
    /// A relay whose handler does nothing.
    Handler,
    ByHand,
    Outbox,
}

const CANDIDATES: [(Candidate, &str); 4] = [
    (Candidate::Client, "client alone"),
    (Candidate::Handler, "handler that does nothing"),
    (Candidate::ByHand, "by hand"),
    (Candidate::Outbox, "**outbox**"),
];

/// A forwarder does the work of the first two candidates, and shares the processors with both servers.
const LIMIT: &str = "the processors' limit for the first two together";

/// What a turn took.
#[derive(Default)]
struct Cost {
    time: Duration,
    /// Processor time of this process, Postgres and the broker.
    cpu: [Duration; 3],
    /// Which part of the processors' time went to others.
    disturbance: f64,
}

impl Cost {
    /// What the work of both would take if it kept all processors busy all the time.
    fn of_both([one, other]: [&Self; 2], processors: u32) -> Self {
        let cpu = std::array::from_fn(|n| one.cpu[n] + other.cpu[n]);
        Self {
            time: cpu.iter().sum::<Duration>() / processors,
            cpu,
            disturbance: one.disturbance.max(other.disturbance),
        }
    }
}

/// Messages a second, and the processor time of each in microseconds.
#[derive(Default)]
struct Measured {
    rate: Figures,
    cpu: [Figures; 3],
}

impl Measured {
    fn insert(&mut self, round: usize, cost: &Cost) {
        self.rate
            .insert(round, MESSAGES as f64 / cost.time.as_secs_f64());
        for (figures, cpu) in self.cpu.iter_mut().zip(cost.cpu) {
            figures.insert(round, cpu.as_secs_f64() * 1e6 / MESSAGES as f64);
        }
    }
}

/// A turn is repeated if others take more of the processors' time; of this many, the quietest counts.
const TOLERATED: f64 = 0.1;
const TRIES: usize = 10;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let rounds: usize = arguments.next().map_or(Ok(5), |rounds| rounds.parse())?;
    let mut brokers: Vec<_> = arguments.collect();
    if brokers.is_empty() {
        brokers = ["nats", "kafka"].map(str::to_owned).into();
    }
    for broker in brokers {
        match broker.as_str() {
            "nats" => table(&broker, &measured::<Nats>(rounds).await?),
            "kafka" => table(&broker, &measured::<Kafka>(rounds).await?),
            other => return Err(format!("there is no `{other}` here").into()),
        }
    }
    Ok(())
}

/// The figures of each candidate, and then those of the [`LIMIT`].
async fn measured<B: Broker>(rounds: usize) -> Result<[Measured; 5], Failure> {
    let processors = std::thread::available_parallelism()?.get().try_into()?;
    let mut measured: [Measured; 5] = Default::default();
    for round in 0..rounds {
        let mut costs: [Cost; 4] = Default::default();
        for place in 0..CANDIDATES.len() {
            // Who comes first changes with each round.
            let which = (round + place) % CANDIDATES.len();
            costs[which] = quiet::<B>(CANDIDATES[which].0).await?;
        }
        let [client, handler, ..] = &costs;
        let limit = Cost::of_both([client, handler], processors);
        for (measured, cost) in measured.iter_mut().zip(costs.iter().chain([&limit])) {
            measured.insert(round, cost);
        }
    }
    Ok(measured)
}

/// A turn in which others leave the processors alone, if there is one.
async fn quiet<B: Broker>(candidate: Candidate) -> Result<Cost, Failure> {
    let mut quietest = turn::<B>(candidate).await?;
    for _ in 1..TRIES {
        if quietest.disturbance <= TOLERATED {
            break;
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        let again = turn::<B>(candidate).await?;
        if again.disturbance < quietest.disturbance {
            quietest = again;
        }
    }
    if quietest.disturbance > TOLERATED {
        let percent = quietest.disturbance * 100.0;
        eprintln!("{candidate:?}: others took {percent:.0} % of the processors' time");
    }
    Ok(quietest)
}

/// Delivers all messages, with tables and a broker of its own.
async fn turn<B: Broker>(candidate: Candidate) -> Result<Cost, Failure> {
    let (db, broker) = (Db::postgres().await, B::start().await?);
    let Db::Postgres(postgres) = &db else {
        return Err("this is no Postgres".into());
    };
    let pool = &postgres.pool;
    let postmaster = postmaster(&mut *pool.acquire().await?).await?;
    let server = broker.server().id().to_string();
    let cpu = || {
        [
            cpu_time("self"),
            cpu_time_of_all(&postmaster),
            cpu_time(&server),
        ]
    };
    let ignoring = Relay::builder("bench", pool, &IGNORED).build().await?;
    let forwarding = Relay::builder("bench", pool, B::router()).state(broker.sink()?);
    let forwarding = forwarding.build().await?;
    let mut cost = None;
    // The first message opens the connections.
    for messages in [1, MESSAGES] {
        let payments: Vec<_> = (0..messages).map(PaymentSettled::new).collect();
        let ids = db.publish_all(&payments).await;
        let records = ids.into_iter().zip(&payments).map(|(id, payment)| Record {
            id,
            payload: serde_json::json!(payment).to_string(),
        });
        let records = records.collect();
        let (began, before, processors) = (Instant::now(), cpu(), Processors::now()?);
        let delivered = match candidate {
            Candidate::Client => broker.produce(records).await.map(|()| messages as u64)?,
            Candidate::Handler => ignoring.drain().await?.delivered,
            Candidate::ByHand => by_hand::forward(pool, &broker).await?,
            Candidate::Outbox => forwarding.drain().await?.delivered,
        };
        let (time, after) = (began.elapsed(), cpu());
        let cpu = std::array::from_fn(|n| after[n] - before[n]);
        cost = Some(Cost {
            time,
            cpu,
            disturbance: Processors::now()?.others_since(processors, cpu.iter().sum()),
        });
        if delivered != messages as u64 {
            return Err(format!("{delivered} of {messages} messages were delivered").into());
        }
    }
    db.remove().await;
    cost.ok_or_else(|| "nothing was measured".into())
}

fn table(broker: &str, measured: &[Measured; 5]) {
    let [client, handler, ..] = measured.each_ref().map(|measured| &measured.rate);
    let slower = match client.median() < handler.median() {
        true => client,
        false => handler,
    };
    let names = CANDIDATES.iter().map(|(_, name)| *name).chain([LIMIT]);
    let rows = names.zip(measured).map(|(name, measured)| {
        let cpu = measured.cpu.iter().map(|cpu| number(cpu.median(), 1));
        vec![
            name.to_owned(),
            measured.rate.spread(0),
            measured.rate.over(slower).spread(2),
            cpu.collect::<Vec<_>>().join(" + "),
        ]
    });
    print(
        &format!("{broker}: forwarding {MESSAGES} messages"),
        &[
            "",
            "messages/s",
            "× the slower of the first two",
            "processor µs each: process + Postgres + broker",
        ],
        &rows.collect::<Vec<_>>(),
    );
}
