//! How soon a message is heard of, and what that costs those who publish and those who wait.

use std::{collections::BTreeMap, error::Error, iter, time::Duration};

use outbox_benches::table::{Figures, number, print};
use serde_json::Value;

use crate::{
    benchmarks::Play,
    candidates::answer,
    turns::{SELDOM, every, rate},
};

const LISTENERS: [&str; 5] = ["by-hand-notifying", "outbox", "graphile", "pgmq", "river"];

/// Who listens while 32 publishers commit, and where.
#[derive(Debug, Clone, Copy)]
struct Case {
    name: &'static str,
    relays: usize,
    /// Commits that wait for each other cost the more the longer each one takes.
    slow_disk: bool,
}

impl Case {
    const fn new(name: &'static str, relays: usize) -> Self {
        Self {
            name,
            relays,
            slow_disk: false,
        }
    }
}

impl Play<'_> {
    /// 32 publishers, while so many relays listen.
    async fn woken(
        &mut self,
        publisher: &str,
        relay: &str,
        case: Case,
    ) -> Result<Value, Box<dyn Error>> {
        let mut scene = self.scene(relay).await?;
        if case.slow_disk {
            for setting in ["commit_delay = 4000", "commit_siblings = 0"] {
                scene
                    .execute(&format!("ALTER DATABASE speed SET {setting}"))
                    .await?;
            }
        }
        self.stage.settle(&mut scene).await?;
        let serving = (0..case.relays).map(|n| {
            let job = if n == 0 { "serve" } else { "idle" };
            self.candidates.start(relay, &[job, &scene.url, "4"])
        });
        let serving: Vec<_> = serving.collect::<Result<_, _>>()?;
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        let words = ["publish", &scene.url, "2", "32"];
        let done = self.timed(publisher, &words).await?;
        for relay in serving {
            answer(relay).await?;
        }
        Ok(done)
    }

    /// The commit rate of 32 publishers that wake a relay of their own build.
    pub(crate) async fn waking(&mut self, name: &str) -> Result<f64, Box<dyn Error>> {
        let done = self.quiet(async |play| play.woken(name, name, Case::new("one", 1)).await);
        Ok(rate(&done.await?, "transactions"))
    }

    /// The commit rate of 32 publishers while relays deliver, woken or not.
    pub(crate) async fn wake(&mut self) -> Result<(), Box<dyn Error>> {
        const CASES: [Case; 4] = [
            Case::new("none", 0),
            Case::new("one", 1),
            Case::new("four, of which three are idle", 4),
            Case {
                slow_disk: true,
                ..Case::new("one, and a disk that takes 4 ms", 1)
            },
        ];
        const PUBLISHERS: [&str; 3] = ["outbox-silent", "outbox", "by-hand-notifying"];
        let mut rates: BTreeMap<(&str, &str), Figures> = BTreeMap::new();
        let players: Vec<_> = CASES
            .into_iter()
            .flat_map(|case| PUBLISHERS.map(|name| (case, name)))
            .collect();
        // That of a NOTIFY in each transaction is not close.
        let every = |(_, name): &(Case, &str)| match *name {
            "by-hand-notifying" => SELDOM,
            _ => 1,
        };
        let turns = self.rounds(&players, every, async |play, (case, name)| {
            let done = play.quiet(async |play| play.woken(name, "outbox", case).await);
            Ok(rate(&done.await?, "transactions"))
        });
        for (round, (case, name), rate) in turns.await? {
            rates
                .entry((case.name, name))
                .or_default()
                .insert(round, rate);
        }
        let rows: Vec<_> = CASES
            .iter()
            .map(|case| {
                let of = |name| rates.get(&(case.name, name)).cloned().unwrap_or_default();
                let [silent, woken, notifying] = PUBLISHERS.map(of);
                vec![
                    case.name.to_owned(),
                    silent.spread(0),
                    woken.spread(0),
                    woken.over(&silent).spread(2),
                    notifying.spread(0),
                    notifying.over(&silent).spread(2),
                ]
            })
            .collect();
        print(
            "Wake: commits of 32 publishers a second",
            &[
                "relays that listen",
                "no wake",
                "outbox",
                "× no wake",
                "NOTIFY in each",
                "× no wake",
            ],
            &rows,
        );
        Ok(())
    }

    pub(crate) async fn latency(&mut self) -> Result<(), Box<dyn Error>> {
        const SINCE: [&str; 2] = ["from_commit_ms", "from_answer_ms"];
        let names = self.present(LISTENERS);
        let mut figures: BTreeMap<&str, [[Figures; 2]; 2]> = BTreeMap::new();
        let turns = self.rounds(
            &names,
            |name| every(name),
            async |play, name| play.job(name, &["latency", "200"]).await,
        );
        for (round, name, done) in turns.await? {
            for (since, [middle, late]) in SINCE.iter().zip(figures.entry(name).or_default()) {
                let mut latencies: Vec<f64> = serde_json::from_value(done[since].clone())?;
                latencies.sort_by(f64::total_cmp);
                middle.insert(round, latencies[latencies.len() / 2]);
                late.insert(round, latencies[latencies.len() * 99 / 100]);
            }
        }
        let rows: Vec<_> = names
            .iter()
            .filter_map(|name| Some((name, figures.get(name)?)))
            .map(|(name, since)| {
                let figures = since.as_flattened().iter().map(|figure| figure.spread(2));
                iter::once((*name).to_owned()).chain(figures).collect()
            })
            .collect();
        print(
            "Latency: to the start of the handler, from just before COMMIT and from its answer, ms",
            &["", "COMMIT, p50", "p99", "answer, p50", "p99"],
            &rows,
        );
        Ok(())
    }

    pub(crate) async fn idle(&mut self) -> Result<(), Box<dyn Error>> {
        const SECONDS: u64 = 20;
        let mut scene = self.scene("outbox").await?;
        self.stage.settle(&mut scene).await?;
        let before = self.stage.account().await?;
        let words = ["idle", &scene.url, &SECONDS.to_string()];
        let done = self.candidates.run("outbox", &words).await?;
        let after = self.stage.account().await?;
        #[expect(clippy::cast_precision_loss, reason = "seconds")]
        let per_second = |figure: f64| number(figure / SECONDS as f64, 2);
        let millis = done["cpu_seconds"].as_f64().unwrap_or(f64::NAN) * 1_000.0;
        print(
            "Idle: a relay that polls once a second and listens, per second",
            &["statements", "worker, ms of a processor"],
            &[vec![
                per_second(after.statements - before.statements),
                per_second(millis),
            ]],
        );
        Ok(())
    }
}
