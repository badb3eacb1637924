//! Relays that drain one database, in steps of time. It knows processors, round trips and handlers that wait; it knows neither locks
//! nor disks. All times are microseconds.

use std::collections::VecDeque;

/// Processor time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Constants {
    /// Of the server, for a claim or a settle without its rows.
    pub(crate) statement: f64,
    /// Of the server, to claim and to settle a row.
    pub(crate) row: f64,
    /// Of the relay, for a message.
    pub(crate) relay: f64,
    /// Of the server, for a transaction that publishes one message and does nothing else.
    pub(crate) publish: f64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) relays: usize,
    pub(crate) concurrency: usize,
    /// How long a handler waits.
    pub(crate) handler: f64,
    pub(crate) round_trip: f64,
    /// The server's.
    pub(crate) processors: f64,
    /// The relays run on them, too; otherwise each has one of its own.
    pub(crate) is_one_machine: bool,
}

const STEP: f64 = 50.0;

/// A statement under way.
struct Statement {
    rows: f64,
    work: f64,
    network: f64,
}

#[derive(Default)]
struct Relay {
    claim: Option<Statement>,
    waiting: f64,
    /// When how many handlers end, and their sum.
    ends: VecDeque<(f64, f64)>,
    running: f64,
    handled: f64,
    settle: Option<Statement>,
    settle_at: f64,
    held: f64,
    settled: f64,
}

/// Messages a second.
pub(crate) fn simulate(constants: Constants, layout: Layout) -> f64 {
    let mut relays = Vec::from_iter((0..layout.relays).map(|_| Relay::default()));
    let (mut now, end) = (0.0, (layout.handler * 100.0).max(2e6));
    while now < end {
        now += STEP;
        let busy = relays
            .iter()
            .map(|relay| relay.processors(layout))
            .sum::<f64>();
        let share = (layout.processors / busy).min(1.0);
        relays
            .iter_mut()
            .for_each(|relay| relay.step(constants, layout, now, share));
    }
    relays.iter().map(|relay| relay.settled).sum::<f64>() / end * 1e6
}

impl Relay {
    /// How many of the server's processors it could use now.
    fn processors(&self, layout: Layout) -> f64 {
        let statements = self
            .claim
            .iter()
            .chain(&self.settle)
            .filter(|statement| statement.work > 0.0);
        let starts = layout.is_one_machine
            && self.waiting > 0.0
            && self.running + 1.0 < layout.concurrency as f64;
        (statements.count() + usize::from(starts)) as f64
    }

    /// Each of those that want a processor of the server's gets this `share` of one. The numbers are a relay's defaults.
    fn step(&mut self, constants: Constants, layout: Layout, now: f64, share: f64) {
        let statement = |rows: f64| Statement {
            rows,
            work: constants.statement + rows * constants.row / 2.0,
            network: layout.round_trip,
        };
        let concurrency = layout.concurrency as f64;
        let prefetch = (self.settled / now * 50_000.0)
            .min(4_000.0)
            .max(4.0 * concurrency)
            .max(256.0);
        if self.claim.is_none() && self.held <= prefetch / 2.0 {
            let rows = (prefetch - self.held).min(1_000.0);
            (self.claim, self.held) = (Some(statement(rows)), self.held + rows);
        }
        self.waiting += answered(&mut self.claim, share);

        while let Some((_, rows)) = self.ends.pop_front_if(|(at, _)| *at <= now) {
            (self.running, self.handled) = (self.running - rows, self.handled + rows);
        }
        let own = if layout.is_one_machine { share } else { 1.0 };
        let rows = self
            .waiting
            .min(concurrency - self.running)
            .min(own * STEP / constants.relay);
        if rows > 0.0 {
            self.ends.push_back((now + layout.handler, rows));
            (self.waiting, self.running) = (self.waiting - rows, self.running + rows);
        }

        if self.settle.is_none()
            && self.handled >= 1.0
            && (now >= self.settle_at || self.handled >= 500.0)
        {
            let rows = self.handled.min(500.0);
            (self.settle, self.handled, self.settle_at) =
                (Some(statement(rows)), self.handled - rows, now + 2_000.0);
        }
        let rows = answered(&mut self.settle, share);
        (self.held, self.settled) = (self.held - rows, self.settled + rows);
    }
}

/// Moves a statement on by a step; its rows if it has ended.
fn answered(statement: &mut Option<Statement>, share: f64) -> f64 {
    let ended = statement.take_if(|statement| {
        if statement.work > 0.0 {
            statement.work -= STEP * share
        } else {
            statement.network -= STEP
        }
        statement.work <= 0.0 && statement.network <= 0.0
    });
    ended.map_or(0.0, |statement| statement.rows)
}
