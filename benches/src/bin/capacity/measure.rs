//! Measures the constants of the simulation, and holds it against real drains that they were not taken from.

use std::{
    error::Error,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use outbox::State;
use outbox_benches::{
    processors::{cpu_time, cpu_time_of_all, postmaster},
    table::{Figures, print},
};
use outbox_tests::{Db, Server, relay};
use sqlx::{Connection as _, PgConnection};

use crate::simulation::{Constants, Layout, simulate};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

#[outbox::message(topic = "orders.placed")]
#[derive(Clone)]
struct OrderPlaced(String);

#[outbox::handler]
async fn wait(_: OrderPlaced, State(time): State<Duration>) {
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
}

static ROUTER: outbox::Router<Duration> = outbox::router![wait];

/// Relays, the concurrency of each, the milliseconds of a handler, and messages.
type Drain = (usize, usize, u32, u32);

const COMPARED: [Drain; 4] = [
    (1, 64, 20, 6_000),
    (4, 64, 20, 24_000),
    (1, 512, 20, 48_000),
    (4, 512, 20, 100_000),
];

pub(crate) async fn run(rounds: usize) -> Result<()> {
    let server = Server::started_with(&["fsync=on", "full_page_writes=on", "shared_buffers=1GB"]);
    let postgres = postmaster(&mut PgConnection::connect(&server.url()).await?).await?;
    let bench = Bench { server, postgres };
    let processors = std::thread::available_parallelism()?.get() as f64;
    let (mut measured, mut speeds): ([Figures; 4], [[Figures; 2]; 4]) = Default::default();
    for round in 0..rounds {
        let constants = bench.constants().await?;
        let Constants {
            statement,
            row,
            relay,
            publish,
        } = constants;
        for (figures, figure) in measured.iter_mut().zip([statement, row, relay, publish]) {
            figures.insert(round, figure);
        }
        for (drain @ (relays, concurrency, millis, _), [real, simulated]) in
            COMPARED.into_iter().zip(&mut speeds)
        {
            let handler = f64::from(millis) * 1e3;
            let layout = Layout {
                relays,
                concurrency,
                handler,
                round_trip: 0.0,
                processors,
                is_one_machine: true,
            };
            simulated.insert(round, simulate(constants, layout));
            real.insert(
                round,
                1e6 / bench.drain(drain, 4 * concurrency).await?.clock,
            );
        }
    }
    print(
        "Processor µs",
        &["statement", "row", "relay", "publish"],
        &[measured.map(|figures| figures.spread(1)).into()],
    );
    let rows =
        COMPARED
            .iter()
            .zip(&speeds)
            .map(|((relays, concurrency, ..), [real, simulated])| {
                vec![
                    format!("{relays} × {concurrency}"),
                    simulated.spread(0),
                    real.spread(0),
                    real.over(simulated).spread(2),
                ]
            });
    print(
        "Messages/s with handlers of 20 ms",
        &["relays × concurrency", "simulated", "real", "× simulated"],
        &Vec::from_iter(rows),
    );
    Ok(())
}

struct Bench {
    server: Server,
    /// Its process.
    postgres: String,
}

/// Microseconds for each message.
struct Cost {
    clock: f64,
    server: f64,
    relay: f64,
}

fn order() -> OrderPlaced {
    OrderPlaced("x".repeat(98))
}

impl Bench {
    async fn constants(&self) -> Result<Constants> {
        let many = self.drain((1, 64, 0, 100_000), 4_000).await?;
        // Each message has a claim and a settle of its own.
        let single = self.drain((1, 1, 0, 1_000), 1).await?;
        let db = Db::on(&self.server).await;
        let publishers = (0..4).map(async |_| {
            for _ in 0..1_000 {
                db.publish(&order()).await;
            }
            Ok(())
        });
        let published = self.cost(4_000, try_join_all(publishers)).await?;
        db.remove().await;
        Ok(Constants {
            statement: (single.server - many.server) / 2.0,
            row: many.server,
            relay: many.relay,
            publish: published.server,
        })
    }

    async fn drain(
        &self,
        (relays, concurrency, millis, messages): Drain,
        prefetch: usize,
    ) -> Result<Cost> {
        let db = Db::on(&self.server).await;
        db.publish_all(&vec![order(); messages as usize]).await;
        db.execute("VACUUM ANALYZE outbox").await;
        let time = Duration::from_millis(millis.into());
        let relay = relay!(db, ROUTER, time; concurrency(concurrency), prefetch(prefetch), poll_interval(Duration::from_secs(1)));
        let cost = self
            .cost(messages, try_join_all((0..relays).map(|_| relay.drain())))
            .await?;
        if db.count("1 = 1").await > 0 {
            return Err("messages are left".into());
        }
        db.remove().await;
        Ok(cost)
    }

    async fn cost<T>(
        &self,
        messages: u32,
        work: impl Future<Output = std::result::Result<T, outbox::Error>>,
    ) -> Result<Cost> {
        let each = |time: Duration| time.as_secs_f64() * 1e6 / f64::from(messages);
        let (began, server, relay) = (
            Instant::now(),
            cpu_time_of_all(&self.postgres),
            cpu_time("self"),
        );
        work.await?;
        let clock = each(began.elapsed());
        // A session that is just ending counts neither by itself nor with its parent.
        tokio::time::sleep(Duration::from_millis(200)).await;
        Ok(Cost {
            clock,
            server: each(cpu_time_of_all(&self.postgres).saturating_sub(server)),
            relay: each(cpu_time("self") - relay),
        })
    }
}
