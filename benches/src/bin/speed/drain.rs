//! How fast a worker drains what is queued, and how that holds with more of it.

use std::{collections::BTreeMap, error::Error};

use outbox_benches::table::{Figures, number, print};
use serde_json::Value;

use crate::{
    benchmarks::Play,
    stage::{Account, Scene},
    turns::{SELDOM, every},
};

/// How many messages each drains.
const DRAINS: [(&str, u64); 9] = [
    ("by-hand", 50_000),
    ("floor", 50_000),
    ("floor-two-claimers", 50_000),
    ("statements-only", 50_000),
    ("outbox", 50_000),
    ("outbox-default", 50_000),
    ("graphile", 50_000),
    ("pgmq", 50_000),
    ("river", 50_000),
];

/// One drain, per message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Drained {
    pub(crate) rate: f64,
    pub(crate) worker_micros: f64,
    server_micros: f64,
    statements: f64,
    transactions: f64,
    wal_bytes: f64,
    peak_memory: f64,
}

#[derive(Debug, Default, Clone)]
pub(crate) struct Drains {
    pub(crate) rate: Figures,
    pub(crate) worker_micros: Figures,
    pub(crate) server_micros: Figures,
    statements: Figures,
    transactions: Figures,
    pub(crate) wal_bytes: Figures,
}

impl Drains {
    pub(crate) fn insert(&mut self, round: usize, drained: Drained) {
        self.rate.insert(round, drained.rate);
        self.worker_micros.insert(round, drained.worker_micros);
        self.server_micros.insert(round, drained.server_micros);
        self.statements.insert(round, drained.statements);
        self.transactions.insert(round, drained.transactions);
        self.wal_bytes.insert(round, drained.wal_bytes);
    }
}

/// Foreign rows, older than all others, which nobody here serves.
const FOREIGN: &str = "INSERT INTO outbox (topic, payload, created_at, available_at) \
    SELECT 'orders.foreign', '{\"order_id\": 1}', now() - interval '1 hour', now() - interval '1 hour' \
    FROM generate_series(1, 100000)";

impl Play<'_> {
    pub(crate) async fn fill(
        &mut self,
        scene: &mut Scene,
        name: &str,
        messages: u64,
    ) -> Result<(), Box<dyn Error>> {
        self.candidates
            .run(name, &["fill", &scene.url, &messages.to_string()])
            .await?;
        Ok(())
    }

    pub(crate) async fn drained(
        &mut self,
        scene: &Scene,
        name: &str,
        messages: u64,
    ) -> Result<Drained, Box<dyn Error>> {
        let before = self.stage.account().await?;
        let words = ["drain", &scene.url, &messages.to_string()];
        let done = self.timed(name, &words).await?;
        let after = self.stage.account().await?;
        Ok(Drained::of(&done, before, after, messages))
    }

    /// A drain of so many, in a database of its own.
    pub(crate) async fn fresh(
        &mut self,
        name: &str,
        messages: u64,
        before: &str,
    ) -> Result<Drained, Box<dyn Error>> {
        self.quiet(async |play| {
            let mut scene = play.scene(name).await?;
            if !before.is_empty() {
                scene.execute(before).await?;
            }
            play.fill(&mut scene, name, messages).await?;
            play.stage.settle(&mut scene).await?;
            play.drained(&scene, name, messages).await
        })
        .await
    }

    pub(crate) async fn drain(&mut self) -> Result<(), Box<dyn Error>> {
        let names = self.present(DRAINS.map(|(name, _)| name));
        let players: Vec<_> = DRAINS
            .into_iter()
            .filter(|(name, _)| names.contains(name))
            .collect();
        let turns = self.rounds(
            &players,
            |(name, _)| every(name),
            async |play, (name, messages)| play.fresh(name, messages, "").await,
        );
        let mut drains: BTreeMap<&str, Drains> = BTreeMap::new();
        for (round, (name, _), drained) in turns.await? {
            drains.entry(name).or_default().insert(round, drained);
        }
        let rate = |name: &str| {
            let drains = drains.get(name);
            drains.map(|drains| drains.rate.clone()).unwrap_or_default()
        };
        let rows: Vec<_> = names
            .iter()
            .filter_map(|name| Some((name, drains.get(name)?)))
            .map(|(name, drains)| {
                vec![
                    (*name).to_owned(),
                    drains.rate.spread(0),
                    drains.rate.over(&rate("by-hand")).spread(2),
                    drains.rate.over(&rate("graphile")).spread(2),
                    number(drains.worker_micros.median(), 1),
                    number(drains.server_micros.median(), 1),
                    number(drains.statements.median(), 4),
                    number(drains.transactions.median(), 4),
                    number(drains.wal_bytes.median(), 0),
                ]
            })
            .collect();
        print(
            "Drain",
            &[
                "",
                "messages/s",
                "× by hand",
                "× graphile",
                "worker µs",
                "Postgres µs",
                "statements",
                "transactions",
                "WAL bytes",
            ],
            &rows,
        );
        Ok(())
    }

    pub(crate) async fn backlog(&mut self) -> Result<(), Box<dyn Error>> {
        const CASES: [(&str, &str, u64, &str); 6] = [
            ("20,000 messages", "outbox", 20_000, ""),
            ("100,000 messages", "outbox", 100_000, ""),
            (
                "100,000 behind 100,000 older foreign ones",
                "outbox",
                100_000,
                FOREIGN,
            ),
            ("1,000,000 messages", "outbox", 1_000_000, ""),
            ("20,000 by hand", "by-hand", 20_000, ""),
            ("1,000,000 by hand", "by-hand", 1_000_000, ""),
        ];
        let mut rates = vec![Figures::default(); CASES.len()];
        let mut memory = vec![Figures::default(); CASES.len()];
        let numbers: Vec<_> = (0..CASES.len()).collect();
        // A long one is a mean already.
        let every = |n: &usize| if CASES[*n].2 < 1_000_000 { 1 } else { SELDOM };
        let turns = self.rounds(&numbers, every, async |play, n| {
            let (_, name, messages, before) = CASES[n];
            play.fresh(name, messages, before).await
        });
        for (round, n, drained) in turns.await? {
            rates[n].insert(round, drained.rate);
            memory[n].insert(round, drained.peak_memory);
        }
        let rows: Vec<_> = CASES
            .iter()
            .zip(rates.iter().zip(&memory))
            .map(|((case, ..), (rate, memory))| {
                vec![
                    (*case).to_owned(),
                    rate.spread(0),
                    rate.over(&rates[0]).spread(2),
                    rate.over(&rates[1]).spread(2),
                    memory.spread(1),
                ]
            })
            .collect();
        print(
            "Backlog",
            &[
                "",
                "messages/s",
                "× 20,000",
                "× 100,000",
                "most memory, MiB",
            ],
            &rows,
        );
        Ok(())
    }
}

impl Drained {
    #[expect(clippy::cast_precision_loss, reason = "rates for people")]
    fn of(done: &Value, before: Account, after: Account, messages: u64) -> Self {
        let messages = messages as f64;
        let figure = |name: &str| done[name].as_f64().unwrap_or(f64::NAN);
        Self {
            rate: messages / figure("seconds"),
            worker_micros: figure("cpu_seconds") * 1e6 / messages,
            server_micros: (after.cpu.saturating_sub(before.cpu)).as_secs_f64() * 1e6 / messages,
            statements: (after.statements - before.statements) / messages,
            transactions: (after.transactions - before.transactions) / messages,
            wal_bytes: (after.wal_bytes - before.wal_bytes) / messages,
            peak_memory: figure("peak_memory_mib"),
        }
    }
}
