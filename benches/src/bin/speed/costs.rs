//! What the worker burns and what a publisher waits for, beside the same by hand. The worker is compared with the leased claim of
//! `by-hand`, and the publishers with an INSERT into the minimal table.

use std::error::Error;

use outbox_benches::table::{Figures, print};

use crate::benchmarks::Play;

const PUBLISHING: [(&str, &[&str]); 3] = [
    ("one publisher", &["publish", "2", "1"]),
    ("eight publishers", &["publish", "2", "8"]),
    ("1,000 in a transaction", &["bulk", "50"]),
];

impl Play<'_> {
    pub(crate) async fn costs(&mut self) -> Result<(), Box<dyn Error>> {
        let mut micros: [Figures; 2] = Default::default();
        for round in 0..self.rounds {
            // Who comes first changes with each round.
            for side in [round % 2, (round + 1) % 2] {
                let drained = self.fresh(["by-hand", "outbox"][side], 50_000, "").await?;
                micros[side].insert(round, drained.worker_micros);
            }
        }
        let mut rows = vec![row("the worker's processor", &micros)];
        for (what, words) in PUBLISHING {
            let mut micros: [Figures; 2] = Default::default();
            for round in 0..self.rounds {
                let done = self.job("in-turn", words).await?;
                for (micros, side) in micros.iter_mut().zip(["minimal", "outbox"]) {
                    micros.insert(
                        round,
                        done[side].as_f64().ok_or("one of them did nothing")? * 1e6,
                    );
                }
            }
            rows.push(row(what, &micros));
        }
        let columns = ["µs a message", "by hand", "outbox", "×", "range"];
        print("The small costs", &columns, &rows);
        Ok(())
    }
}

fn row(what: &str, [by_hand, outbox]: &[Figures; 2]) -> Vec<String> {
    let times = outbox.over(by_hand);
    vec![
        what.to_owned(),
        by_hand.spread(2),
        outbox.spread(2),
        times.spread(2),
        times.range(2),
    ]
}
