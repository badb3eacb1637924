//! What is left of the speed where no vacuum clears up.

use std::{collections::BTreeMap, error::Error, iter};

use outbox_benches::table::{Figures, print};

use crate::{
    benchmarks::Play,
    stage::{Scene, WORN},
    turns::{SELDOM, rate},
};

/// Of one drain.
const MESSAGES: u64 = 20_000;

/// What goes on while drains follow each other: nothing is vacuumed; and a snapshot is held open since before the first.
const VACUUM: &str = "without vacuum";
const SNAPSHOT: &str = "with a snapshot held";
/// Longer ones after those, under the same snapshot.
const LOAD: &str = "drains of 100,000 with it";

impl Play<'_> {
    pub(crate) async fn pressure(&mut self) -> Result<(), Box<dyn Error>> {
        const NAMES: [&str; 4] = ["by-hand", "outbox", "pgmq", "graphile"];
        const LONG: u64 = 100_000;
        let names = self.present(NAMES);
        // In a worn database, and in a fresh one right after it.
        let mut figures: BTreeMap<(&str, &str), [Figures; 2]> = BTreeMap::new();
        for first in (0..self.rounds).step_by(SELDOM) {
            for name in names.iter().copied() {
                for case in [VACUUM, SNAPSHOT] {
                    let mut scene = self.worn(name, case, MESSAGES).await?;
                    let rounds = first..self.rounds.min(first + SELDOM);
                    let mut turns: Vec<_> = rounds.map(|round| (case, MESSAGES, round)).collect();
                    if case == SNAPSHOT {
                        // A long one is a mean already.
                        turns.push((LOAD, LONG, first));
                    }
                    for (case, messages, round) in turns {
                        let more =
                            self.quiet(async |play| play.more(&mut scene, name, messages).await);
                        let rates = [more.await?, self.fresh(name, messages, "").await?.rate];
                        for (figures, rate) in figures
                            .entry((name, case))
                            .or_default()
                            .iter_mut()
                            .zip(rates)
                        {
                            figures.insert(round, rate);
                        }
                    }
                }
            }
        }
        let rows: Vec<_> = names
            .iter()
            .map(|name| {
                let cases = [VACUUM, SNAPSHOT, LOAD].into_iter().flat_map(|case| {
                    let [worn, fresh] = figures.get(&(*name, case)).cloned().unwrap_or_default();
                    [worn.spread(0), worn.over(&fresh).spread(2)]
                });
                iter::once((*name).to_owned()).chain(cases).collect()
            })
            .collect();
        print(
            "Pressure: messages a second in drains of 20,000 after nine others, and × those in a fresh database",
            &["", VACUUM, "× fresh", SNAPSHOT, "× fresh", LOAD, "× fresh"],
            &rows,
        );
        Ok(())
    }

    /// The speed of the tenth drain under a snapshot that is held.
    pub(crate) async fn pressed(&mut self, name: &str) -> Result<f64, Box<dyn Error>> {
        let mut scene = self.worn(name, SNAPSHOT, MESSAGES).await?;
        self.quiet(async |play| play.more(&mut scene, name, MESSAGES).await)
            .await
    }

    /// A database in which nine drains have followed each other, and nothing was cleared up.
    async fn worn(
        &mut self,
        name: &str,
        case: &str,
        messages: u64,
    ) -> Result<Scene, Box<dyn Error>> {
        let mut scene = self.scene_in(WORN, name).await?;
        self.fill(&mut scene, name, messages).await?;
        self.stage.settle(&mut scene).await?;
        let tables = "DO $$ DECLARE name text; BEGIN FOR name IN SELECT oid::regclass FROM pg_class \
            WHERE relkind = 'r' AND relnamespace::regnamespace::text !~ '^(pg_|information)' LOOP \
            EXECUTE 'ALTER TABLE ' || name || ' SET (autovacuum_enabled = false)'; END LOOP; END $$";
        scene.execute(tables).await?;
        if case == SNAPSHOT {
            scene
                .execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
                .await?;
            scene.execute("SELECT count(*) FROM pg_class").await?;
        }
        self.drain_all(&scene, name, messages).await?;
        for _ in 1..9 {
            self.more(&mut scene, name, messages).await?;
        }
        Ok(scene)
    }

    /// One more drain in the same database, and its speed.
    async fn more(
        &mut self,
        scene: &mut Scene,
        name: &str,
        messages: u64,
    ) -> Result<f64, Box<dyn Error>> {
        self.fill(scene, name, messages).await?;
        self.drain_all(scene, name, messages).await
    }

    async fn drain_all(
        &mut self,
        scene: &Scene,
        name: &str,
        messages: u64,
    ) -> Result<f64, Box<dyn Error>> {
        let words = ["drain", &scene.url, &messages.to_string()];
        let done = self.timed(name, &words).await?;
        Ok(rate(&done, "messages"))
    }
}
