//! What an order of keys costs, here and at the peers that have one.

use std::{collections::BTreeMap, error::Error};

use outbox_benches::table::{number, print};

use crate::{benchmarks::Play, drain::Drains, turns::SELDOM};

/// Who drains, how many messages, and who does the same without an order.
const DRAINS: [(&str, u64, &str); 8] = [
    ("by-hand", 100_000, "outbox"),
    ("outbox", 100_000, "outbox"),
    ("outbox-ordered", 100_000, "outbox"),
    ("earlier outbox-ordered", 100_000, "outbox"),
    ("outbox-ordered-one-key", 100_000, "outbox"),
    ("outbox-ordered-stuck-key", 100_000, "outbox"),
    ("graphile", 50_000, "graphile"),
    ("graphile-ordered", 10_000, "graphile"),
];

impl Play<'_> {
    pub(crate) async fn order(&mut self) -> Result<(), Box<dyn Error>> {
        let every = |(name, ..): &(&str, u64, &str)| match *name {
            "by-hand" | "outbox" | "outbox-ordered" | "earlier outbox-ordered" => 1,
            "outbox-ordered-one-key" => 1,
            _ => SELDOM,
        };
        let names = DRAINS.iter().filter(|(name, ..)| self.candidates.has(name));
        let names: Vec<_> = names.copied().collect();
        let turns = self.rounds(&names, every, async |play, (name, messages, _)| {
            play.fresh(name, messages, "").await
        });
        let mut drains: BTreeMap<&str, Drains> = BTreeMap::new();
        for (round, (name, ..), drained) in turns.await? {
            drains.entry(name).or_default().insert(round, drained);
        }
        let earlier = drains
            .get("earlier outbox-ordered")
            .cloned()
            .unwrap_or_default();
        let rows = names.iter().map(|(name, _, free)| {
            let drained = &drains[name];
            vec![
                (*name).to_owned(),
                drained.rate.spread(0),
                drained.rate.over(&drains[free].rate).spread(2),
                drained.rate.over(&drains["by-hand"].rate).spread(2),
                number(drained.worker_micros.median(), 1),
                drained.server_micros.spread(1),
                drained.server_micros.over(&earlier.server_micros).spread(2),
                number(drained.wal_bytes.median(), 0),
            ]
        });
        let rows: Vec<_> = rows.collect();
        let columns = [
            "",
            "messages/s",
            "× without an order",
            "× by hand",
            "worker µs",
            "Postgres µs",
            "× earlier",
            "WAL bytes",
        ];
        print("Order", &columns, &rows);
        Ok(())
    }
}
