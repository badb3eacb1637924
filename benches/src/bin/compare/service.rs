//! The cost of a running service, whose replicas are processes.

use std::{collections::BTreeMap, env, ops::Range, process::Stdio, time::Duration};

use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, Command},
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    time::{Instant, sleep, sleep_until},
};

use crate::{
    Result,
    database::Session,
    messages::random,
    meter::{Meter, Sample, micros},
    proxy, replica,
    trial::Trial,
    worker,
};

/// The messages of each replica before a measurement. Postgres plans a prepared statement five times before it keeps a plan.
const WARM_UP: u64 = 12;

/// Far enough apart that each message has a claim of its own.
const WARM_UP_SPACING: Duration = Duration::from_millis(30);

/// Long enough for a worker to record its last deliveries.
const SETTLING: Duration = Duration::from_millis(150);

/// Relays spread the lanes of ordered topics within this time.
const SHARING_LANES: Duration = Duration::from_secs(10);

struct Service {
    replicas: Vec<Child>,
    /// Each line that a replica has printed, with its time. `None` is the end of a replica.
    lines: UnboundedReceiver<Option<(String, Instant)>>,
    meter: Meter,
    /// The number of handler calls for each order.
    deliveries: u64,
    next_order: u64,
}

/// The replicas take turns to place orders. The delay is from the start of an order's transaction to its handler.
pub(crate) async fn steady(
    trial: &Trial<'_>,
    replicas: usize,
    rate: u64,
    window: Duration,
) -> Result<Sample> {
    let (messages, window) = (
        trial.scaled(rate * window.as_secs()),
        window.mul_f64(trial.scale),
    );
    // A Poisson process with a given number of arrivals places each of them uniformly at random. All sides of a round get the same times.
    let arrival =
        |number| window.mul_f64(random(trial.round << 32 | number) as f64 / u64::MAX as f64);
    let mut schedule = Vec::from_iter((0..messages).map(arrival));
    schedule.sort();

    let mut service = Service::start(trial, replicas, &trial.database.url).await?;
    let before = service.meter.read().await?;
    let end = Instant::now() + window;
    let mut delays = service.place(&schedule).await?;
    sleep_until(end.max(Instant::now()) + SETTLING).await;
    let cost = service.meter.read().await? - before;
    delays.sort();
    let delay_millis = delays
        .get(delays.len() / 2)
        .map_or(f64::NAN, |median| micros(*median) / 1e3);
    Ok(Sample {
        delay_millis,
        ..cost
    }
    .per(messages * service.deliveries.max(1)))
}

/// The time is from the backlog's commit to the last handler, so it includes the wait for the relays' next poll.
pub(crate) async fn burst(trial: &Trial<'_>, replicas: usize, messages: u64) -> Result<Sample> {
    let (url, messages) = (&trial.database.url, trial.scaled(messages));
    let began = Instant::now();
    let mut service = Service::start(trial, replicas, &proxy::start(url).await?).await?;
    sleep_until(began + SHARING_LANES).await;

    let numbers = service.next_order..service.next_order + messages;
    let mut session = Session::connect(url).await?;
    let mut tx = session.begin().await?;
    worker::publish(
        trial.case,
        trial.side,
        &mut tx,
        trial.orders(numbers.clone()),
    )
    .await?;
    tx.commit().await?;
    let committed = Instant::now();
    let before = service.meter.read().await?;
    service.handled(numbers).await?;
    let micros = micros(committed.elapsed());
    sleep(SETTLING).await;
    Ok(Sample {
        micros,
        ..service.meter.read().await? - before
    }
    .per(messages * service.deliveries))
}

impl Service {
    /// Starts the replicas, which connect to `url`, and warms them up.
    async fn start(trial: &Trial<'_>, count: usize, url: &str) -> Result<Self> {
        Session::connect(&trial.database.url)
            .await?
            .execute(replica::ORDERS)
            .await?;
        let (sender, mut lines) = unbounded_channel();
        let mut replicas = Vec::new();
        for _ in 0..count {
            let mut replica = Command::new(env::current_exe()?)
                .args(["replica", trial.case.name, trial.side.name(), url])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
            let mut output =
                BufReader::new(replica.stdout.take().ok_or("a replica has no output")?).lines();
            let sender = sender.clone();
            tokio::spawn(async move {
                while let Ok(Some(line)) = output.next_line().await {
                    _ = sender.send(Some((line, Instant::now())));
                }
                _ = sender.send(None);
            });
            lines
                .recv()
                .await
                .flatten()
                .ok_or("a replica did not start")?;
            replicas.push(replica);
        }
        let processes = replicas
            .iter()
            .filter_map(Child::id)
            .map(|id| id.to_string());
        let meter = Meter::connect(&trial.database.url, processes.collect()).await?;
        let mut service = Self {
            replicas,
            lines,
            meter,
            deliveries: trial.side.deliveries(),
            next_order: 0,
        };
        let warm_up = (0..WARM_UP * count as u64)
            .map(|number| WARM_UP_SPACING * number as u32 / count as u32);
        service.place(&Vec::from_iter(warm_up)).await?;
        sleep(SETTLING).await;
        Ok(service)
    }

    /// Places an order at each of these times from now, and returns the delay of each delivery.
    async fn place(&mut self, schedule: &[Duration]) -> Result<Vec<Duration>> {
        let (began, first) = (Instant::now(), self.next_order);
        let mut placed = BTreeMap::new();
        for offset in schedule {
            sleep_until(began + *offset).await;
            let replica = self.next_order as usize % self.replicas.len();
            let input = self.replicas[replica]
                .stdin
                .as_mut()
                .ok_or("a replica has no input")?;
            placed.insert(self.next_order, Instant::now());
            input
                .write_all(format!("{}\n", self.next_order).as_bytes())
                .await?;
            self.next_order += 1;
        }
        let calls = self.handled(first..self.next_order).await?;
        Ok(calls
            .into_iter()
            .map(|(order, at)| at - placed[&order])
            .collect())
    }

    /// Waits for all handler calls of these orders, and returns the order and the time of each.
    async fn handled(&mut self, orders: Range<u64>) -> Result<Vec<(u64, Instant)>> {
        let mut missing = BTreeMap::from_iter(orders.map(|order| (order, self.deliveries)));
        let mut calls = Vec::new();
        for _ in 0..missing.values().sum() {
            let (line, at) = self
                .lines
                .recv()
                .await
                .flatten()
                .ok_or("a replica has ended")?;
            let order = line.parse()?;
            match missing.get_mut(&order) {
                Some(left @ 1..) => *left -= 1,
                _ => return Err(format!("order {order} was handled too often").into()),
            }
            calls.push((order, at));
        }
        Ok(calls)
    }
}
