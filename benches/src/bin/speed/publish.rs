//! What a message costs the transaction that publishes it.

use std::{collections::BTreeMap, error::Error};

use outbox_benches::table::{Figures, print};

use crate::{
    benchmarks::Play,
    turns::{every, rate},
};

const PUBLISHERS: [&str; 7] = [
    "orders-only",
    "minimal",
    "outbox-silent",
    "outbox",
    "pgmq",
    "graphile",
    "river",
];

impl Play<'_> {
    pub(crate) async fn publish(&mut self) -> Result<(), Box<dyn Error>> {
        const SECONDS: &str = "1";
        let names = self.present(PUBLISHERS);
        for producers in ["1", "8"] {
            let rates = self
                .throughputs(&names, "transactions", &["publish", SECONDS, producers])
                .await?;
            let minimal = rates.get("minimal").cloned().unwrap_or_default();
            let rows: Vec<_> = names
                .iter()
                .filter_map(|name| Some((name, rates.get(name)?)))
                .map(|(name, rate)| {
                    let times = minimal.over(rate);
                    vec![(*name).to_owned(), rate.spread(0), times.spread(2)]
                })
                .collect();
            print(
                &format!(
                    "Publish: an order and a message in each transaction, {producers} at once"
                ),
                &["", "transactions/s", "time, × minimal"],
                &rows,
            );
        }
        Ok(())
    }

    pub(crate) async fn bulk(&mut self) -> Result<(), Box<dyn Error>> {
        const NAMES: [&str; 2] = ["minimal", "outbox"];
        // Two take short turns.
        self.rounds *= 3;
        let rates = self
            .throughputs(&NAMES, "messages", &["bulk", "100"])
            .await?;
        let minimal = rates.get("minimal").cloned().unwrap_or_default();
        let rows: Vec<_> = rates
            .iter()
            .map(|(name, rate)| {
                vec![
                    (*name).to_owned(),
                    rate.spread(0),
                    minimal.over(rate).spread(2),
                ]
            })
            .collect();
        print(
            "Bulk: 1,000 messages in each transaction",
            &["", "messages/s", "time, × minimal"],
            &rows,
        );
        Ok(())
    }

    /// How many of these each does a second when it is told to do that.
    async fn throughputs(
        &mut self,
        names: &[&'static str],
        what: &str,
        words: &[&str],
    ) -> Result<BTreeMap<&'static str, Figures>, Box<dyn Error>> {
        let mut rates: BTreeMap<_, Figures> = BTreeMap::new();
        let turns = self.rounds(
            names,
            |name| every(name),
            async |play, name| {
                let done = play.job(name, words).await?;
                Ok(rate(&done, what))
            },
        );
        for (round, name, rate) in turns.await? {
            rates.entry(name).or_default().insert(round, rate);
        }
        Ok(rates)
    }
}
