//! One table for each load.

use outbox_benches::{
    load::Load,
    table::{self, Figures, number},
};

use super::{BUSINESS, Candidate, Costs, NOTIFYING, meter::Cost};

const COLUMNS: [&str; 10] = [
    "",
    "Postgres µs",
    "× minimal-notifying",
    "× own baseline",
    "WAL bytes",
    "statements",
    "delay p50, ms",
    "p99",
    "p50 × loop",
    "kept the rate",
];

pub(super) fn print(loads: &[Load], candidates: &[Candidate], costs: &Costs) {
    for load in loads {
        let table = Table { load: *load, costs };
        let rows = candidates
            .iter()
            .filter(|candidate| candidate.name != BUSINESS);
        let rows: Vec<_> = rows.filter_map(|candidate| table.row(candidate)).collect();
        let rate = number(load.rate.into(), 0);
        let title = format!(
            "Rates: {rate} messages a second, {} arrivals",
            load.arrivals
        );
        table::print(&title, &COLUMNS, &rows);
        println!(
            "\nThe business transaction alone, which is subtracted: {} µs and {} bytes of WAL. Kept the rate: {}.",
            table.figures(BUSINESS, |cost| cost.server_micros).spread(0),
            number(table.figures(BUSINESS, |cost| cost.wal_bytes).median(), 0),
            table.kept_rate(BUSINESS).unwrap_or_default(),
        );
    }
}

struct Table<'a> {
    load: Load,
    costs: &'a Costs,
}

impl Table<'_> {
    fn row(&self, candidate: &Candidate) -> Option<Vec<String>> {
        let Candidate { name, baseline, .. } = *candidate;
        let micros = |name| self.added(name, |cost| cost.server_micros);
        let delay = |name| self.figures(name, |cost| cost.median_ms);
        let own = baseline.map(|baseline| {
            format!(
                "{} × {baseline}",
                micros(name).over(&micros(baseline)).spread(2)
            )
        });
        let by_hand = baseline.filter(|baseline| *baseline == super::POLLING);
        Some(vec![
            name.to_owned(),
            micros(name).spread(0),
            micros(name).over(&micros(NOTIFYING)).spread(2),
            own.unwrap_or_default(),
            number(self.added(name, |cost| cost.wal_bytes).median(), 0),
            number(self.figures(name, |cost| cost.statements).median(), 2),
            number(delay(name).median(), 1),
            number(self.figures(name, |cost| cost.p99_ms).median(), 1),
            delay(name)
                .over(&delay(by_hand.unwrap_or(NOTIFYING)))
                .spread(2),
            self.kept_rate(name)?,
        ])
    }

    fn figures(&self, name: &'static str, figure: fn(&Cost) -> f64) -> Figures {
        let mut figures = Figures::default();
        for (round, cost) in self.costs.get(&(self.load, name)).into_iter().flatten() {
            figures.insert(*round, figure(cost));
        }
        figures
    }

    /// The figure less that of the business transaction alone in the same round.
    fn added(&self, name: &'static str, figure: fn(&Cost) -> f64) -> Figures {
        self.figures(name, figure)
            .less(&self.figures(BUSINESS, figure))
    }

    /// `None` if the candidate did not run at this load.
    fn kept_rate(&self, name: &'static str) -> Option<String> {
        let rounds = self.costs.get(&(self.load, name))?;
        Some(
            match rounds.values().filter(|cost| !cost.kept_rate).count() {
                0 => "yes".to_owned(),
                behind => format!("NOT in {behind} of {} rounds", rounds.len()),
            },
        )
    }
}
