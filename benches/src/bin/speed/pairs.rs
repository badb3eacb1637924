//! The outbox beside itself: with a tenant and without, and as another commit has it.

use std::error::Error;

use outbox_benches::table::{Figures, print};

use crate::{benchmarks::Play, turns::rate};

/// What both do.
#[derive(Debug, Clone, Copy)]
enum Measure {
    Drain,
    Publish,
    Bulk,
    Latency,
    Wake,
    Pressure,
}

impl Play<'_> {
    pub(crate) async fn tenants(&mut self) -> Result<(), Box<dyn Error>> {
        self.pair(
            "Tenants",
            ["outbox", "outbox-one-tenant"],
            &[Measure::Drain],
        )
        .await
    }

    pub(crate) async fn earlier(&mut self) -> Result<(), Box<dyn Error>> {
        if !self.candidates.has("earlier outbox") {
            return Err(
                "SPEED_EARLIER has to name the program `candidate` of another commit".into(),
            );
        }
        let all = [
            Measure::Drain,
            Measure::Publish,
            Measure::Bulk,
            Measure::Latency,
            Measure::Wake,
            Measure::Pressure,
        ];
        self.pair("Beside another commit", ["earlier outbox", "outbox"], &all)
            .await
    }

    async fn pair(
        &mut self,
        title: &str,
        names: [&str; 2],
        measures: &[Measure],
    ) -> Result<(), Box<dyn Error>> {
        let mut rows = Vec::new();
        for measure in measures {
            let mut figures = [Figures::default(), Figures::default()];
            for round in 0..self.rounds {
                // Who comes first changes with each round.
                for side in [round % 2, (round + 1) % 2] {
                    figures[side].insert(round, self.measure(names[side], *measure).await?);
                }
            }
            let what = match measure {
                Measure::Drain => "drain, messages/s",
                Measure::Publish => "eight publishers, transactions/s",
                Measure::Bulk => "bulk, messages/s",
                Measure::Latency => "median latency from before COMMIT, µs",
                Measure::Wake => "32 publishers that wake a relay, transactions/s",
                Measure::Pressure => "the tenth drain with a snapshot held, messages/s",
            };
            let [one, other] = &figures;
            rows.push(vec![
                what.to_owned(),
                one.spread(0),
                other.spread(0),
                other.over(one).spread(2),
                other.over(one).range(2),
            ]);
        }
        print(title, &["", names[0], names[1], "×", "range"], &rows);
        Ok(())
    }

    async fn measure(&mut self, name: &str, measure: Measure) -> Result<f64, Box<dyn Error>> {
        Ok(match measure {
            Measure::Drain => self.fresh(name, 50_000, "").await?.rate,
            Measure::Publish => rate(
                &self.job(name, &["publish", "1", "8"]).await?,
                "transactions",
            ),
            Measure::Bulk => rate(&self.job(name, &["bulk", "100"]).await?, "messages"),
            Measure::Wake => self.waking(name).await?,
            Measure::Pressure => self.pressed(name).await?,
            Measure::Latency => {
                let mut done = self.job(name, &["latency", "200"]).await?;
                let mut latencies: Vec<f64> =
                    serde_json::from_value(done["from_commit_ms"].take())?;
                latencies.sort_by(f64::total_cmp);
                latencies[latencies.len() / 2] * 1_000.0
            }
        })
    }
}
