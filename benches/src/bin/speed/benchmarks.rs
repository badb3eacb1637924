//! Which comparisons there are, and what they share.

use std::error::Error;

use crate::{
    candidates::Candidates,
    stage::{FRESH, Scene, Stage},
    turns::Turns,
};

/// One comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Benchmark {
    Rates,
    Drain,
    Backlog,
    Order,
    Costs,
    Tenants,
    Earlier,
    Pressure,
    Publish,
    Bulk,
    Wake,
    Latency,
    Idle,
    Allocations,
}

impl Benchmark {
    const ALL: [Self; 14] = [
        Self::Rates,
        Self::Drain,
        Self::Backlog,
        Self::Order,
        Self::Costs,
        Self::Tenants,
        Self::Earlier,
        Self::Pressure,
        Self::Publish,
        Self::Bulk,
        Self::Wake,
        Self::Latency,
        Self::Idle,
        Self::Allocations,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Rates => "rates",
            Self::Drain => "drain",
            Self::Backlog => "backlog",
            Self::Order => "order",
            Self::Costs => "costs",
            Self::Tenants => "tenants",
            Self::Earlier => "earlier",
            Self::Pressure => "pressure",
            Self::Publish => "publish",
            Self::Bulk => "bulk",
            Self::Wake => "wake",
            Self::Latency => "latency",
            Self::Idle => "idle",
            Self::Allocations => "allocations",
        }
    }

    pub(crate) fn named(name: &str) -> Result<Self, Box<dyn Error>> {
        let named = Self::ALL
            .into_iter()
            .find(|benchmark| benchmark.name() == name);
        named.ok_or_else(|| format!("there is no benchmark `{name}`").into())
    }

    pub(crate) async fn run(
        self,
        stage: &mut Stage,
        candidates: &Candidates,
        rounds: usize,
    ) -> Result<(), Box<dyn Error>> {
        let mut play = Play {
            stage,
            candidates,
            rounds,
            turns: Turns::default(),
        };
        match self {
            Self::Rates => play.rates().await,
            Self::Drain => play.drain().await,
            Self::Backlog => play.backlog().await,
            Self::Order => play.order().await,
            Self::Costs => play.costs().await,
            Self::Tenants => play.tenants().await,
            Self::Earlier => play.earlier().await,
            Self::Pressure => play.pressure().await,
            Self::Publish => play.publish().await,
            Self::Bulk => play.bulk().await,
            Self::Wake => play.wake().await,
            Self::Latency => play.latency().await,
            Self::Idle => play.idle().await,
            Self::Allocations => play.allocations().await,
        }?;
        play.tell();
        Ok(())
    }
}

pub(crate) struct Play<'a> {
    pub(crate) stage: &'a mut Stage,
    pub(crate) candidates: &'a Candidates,
    pub(crate) rounds: usize,
    pub(crate) turns: Turns,
}

impl Play<'_> {
    /// A database of its own for one turn.
    pub(crate) async fn scene(&mut self, name: &str) -> Result<Scene, Box<dyn Error>> {
        self.scene_in(FRESH, name).await
    }

    pub(crate) async fn scene_in(
        &mut self,
        database: &str,
        name: &str,
    ) -> Result<Scene, Box<dyn Error>> {
        let scene = self.stage.scene(database).await?;
        self.candidates.run(name, &["setup", &scene.url]).await?;
        Ok(scene)
    }

    /// Returns the candidates that `SPEED_CANDIDATES` selects, and reports those among them that cannot run here.
    pub(crate) fn present(
        &self,
        names: impl IntoIterator<Item = &'static str>,
    ) -> Vec<&'static str> {
        let selection = std::env::var("SPEED_CANDIDATES").ok();
        let (present, absent): (Vec<_>, Vec<_>) = names
            .into_iter()
            .filter(|name| {
                selection
                    .as_ref()
                    .is_none_or(|names| names.split(',').any(|one| one.trim() == *name))
            })
            .partition(|name| self.candidates.has(name));
        for name in absent {
            println!("NOT RUN: {name}, since the peers are left out");
        }
        present
    }
}
