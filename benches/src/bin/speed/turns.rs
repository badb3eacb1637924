//! Who takes a turn when, and which turns count.
//!
//! Other tenants of the same machine may take its processors away. The system tells how much they took, and that is
//! taken off; where it is too much, a turn says nothing of the candidates.

use std::{error::Error, time::Duration};

use outbox_benches::processors::Processors;
use serde_json::Value;

use crate::benchmarks::Play;

/// Between these the ratios are close: they play in each round.
const LEADERS: [&str; 11] = [
    "by-hand",
    "by-hand-notifying",
    "floor",
    "floor-two-claimers",
    "statements-only",
    "minimal",
    "outbox",
    "outbox-default",
    "outbox-silent",
    "pgmq",
    "graphile",
];

/// The others play in every so many rounds.
pub(crate) const SELDOM: usize = 4;

/// In how many rounds one takes a turn once.
pub(crate) fn every(name: &str) -> usize {
    if LEADERS.contains(&name) { 1 } else { SELDOM }
}

/// So much of the processors' time may others take during a turn whose length is corrected for it, and during one that
/// takes latencies, which can't be.
const TOLERATED: f64 = 0.2;
const TOLERATED_BY_LATENCIES: f64 = 0.03;

/// So often a turn is tried. What is disturbed every time counts all the same, and is told.
const TRIES: usize = 20;

/// What became of the turns of one benchmark.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    disturbed: bool,
    all: usize,
    repeated: usize,
    never_quiet: usize,
}

impl Play<'_> {
    /// Lets a candidate do a job that is timed. What others took from the processors meanwhile is taken off the
    /// seconds that it answers.
    pub(crate) async fn timed(
        &mut self,
        name: &str,
        words: &[&str],
    ) -> Result<Value, Box<dyn Error>> {
        let before = Processors::now()?;
        let mut done = self.candidates.run(name, words).await?;
        let (stolen, lost) = Processors::now()?.disturbance_since(before);
        let tolerated = match done["seconds"].as_f64() {
            Some(seconds) => {
                done["seconds"] = (seconds * (1.0 - lost)).into();
                TOLERATED
            }
            None => TOLERATED_BY_LATENCIES,
        };
        self.turns.disturbed |= stolen > tolerated;
        Ok(done)
    }

    /// Takes a turn, and takes it again if others disturbed what was timed in it, whatever came out.
    pub(crate) async fn quiet<T>(
        &mut self,
        mut turn: impl AsyncFnMut(&mut Self) -> Result<T, Box<dyn Error>>,
    ) -> Result<T, Box<dyn Error>> {
        self.turns.all += 1;
        let mut tries = 0;
        loop {
            tries += 1;
            self.turns.disturbed = false;
            let done = turn(self).await?;
            if !self.turns.disturbed || tries == TRIES {
                self.turns.never_quiet += usize::from(self.turns.disturbed);
                return Ok(done);
            }
            self.turns.repeated += 1;
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    }

    /// Lets all take their turns, one after the other and round by round; each in every so many rounds. The speed of a
    /// machine changes within minutes: turns are short, and compared with those of their own round.
    pub(crate) async fn rounds<P: Copy, T>(
        &mut self,
        players: &[P],
        every: impl Fn(&P) -> usize,
        mut turn: impl AsyncFnMut(&mut Self, P) -> Result<T, Box<dyn Error>>,
    ) -> Result<Vec<(usize, P, T)>, Box<dyn Error>> {
        let mut taken = Vec::new();
        for round in 0..self.rounds {
            for player in players {
                if round % every(player) == 0 {
                    taken.push((round, *player, turn(self, *player).await?));
                }
            }
        }
        Ok(taken)
    }

    /// A job and its arguments, in a database of its own.
    pub(crate) async fn job(
        &mut self,
        name: &str,
        words: &[&str],
    ) -> Result<Value, Box<dyn Error>> {
        self.quiet(async |play| {
            let mut scene = play.scene(name).await?;
            play.stage.settle(&mut scene).await?;
            let mut words = words.to_vec();
            words.insert(1, &scene.url);
            play.timed(name, &words).await
        })
        .await
    }

    /// Says how quiet it was.
    pub(crate) fn tell(&self) {
        let Turns {
            all,
            repeated,
            never_quiet,
            ..
        } = self.turns;
        if all == 0 {
            return;
        }
        println!(
            "\n{all} turns; {repeated} were done again, since others took too much of the processors meanwhile, and \
             {never_quiet} were never quiet"
        );
    }
}

/// How many a second.
pub(crate) fn rate(done: &Value, what: &str) -> f64 {
    let figure = |name: &str| done[name].as_f64().unwrap_or(f64::NAN);
    figure(what) / figure("seconds")
}
