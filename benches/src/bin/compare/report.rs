//! The table of results.

use outbox_benches::table::{Figures, number, print};

use crate::meter::Sample;

/// The title of each figure of a [`Sample`], its decimals, and whether it gets a column of ratios.
const FIGURES: [(&str, usize, bool); Sample::FIGURES] = [
    ("time, µs", 1, true),
    ("CPU, µs", 1, true),
    ("statements", 4, true),
    ("log, bytes", 0, true),
    ("delay, ms", 1, false),
];

/// The samples of one side in all rounds.
#[derive(Default)]
pub(crate) struct Series([Figures; Sample::FIGURES]);

#[derive(Default)]
pub(crate) struct Report(Vec<Vec<String>>);

impl Series {
    pub(crate) fn insert(&mut self, round: usize, sample: Sample) {
        for (figures, figure) in self.0.iter_mut().zip(sample.figures()) {
            figures.insert(round, figure);
        }
    }
}

impl Report {
    /// A side without a series has failed.
    pub(crate) fn add(
        &mut self,
        labels: [String; 4],
        one: Option<&Series>,
        other: Option<&Series>,
    ) {
        let mut row = Vec::from(labels);
        for (index, (_, decimals, has_ratio)) in FIGURES.into_iter().enumerate() {
            let figures = [one, other].map(|series| series.map(|series| &series.0[index]));
            let [first, second] = figures.map(|figures| {
                figures.map_or("failed".into(), |figures| {
                    number(figures.median(), decimals)
                })
            });
            let is_missing = figures
                .iter()
                .flatten()
                .any(|figures| figures.median().is_nan());
            row.push(if is_missing {
                String::new()
            } else {
                format!("{first} / {second}")
            });
            if has_ratio {
                row.push(match figures {
                    [Some(one), Some(other)] if !is_missing => ratio(one, other),
                    _ => String::new(),
                });
            }
        }
        self.0.push(row);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn print(&self, rounds: usize, scale: f64) {
        let mut columns = vec!["case", "database", "side", "beside"];
        for (title, _, has_ratio) in FIGURES {
            columns.push(title);
            columns.extend(has_ratio.then_some("×"));
        }
        let build = if cfg!(debug_assertions) {
            "debug"
        } else {
            "release"
        };
        print(
            &format!("Cost of one delivery (rounds: {rounds}, scale: {scale}, {build} build)"),
            &columns,
            &self.0,
        );
    }
}

/// A cost is a difference of two measurements, so it can be zero or less if the load is too small for the machine's noise.
fn ratio(one: &Figures, other: &Figures) -> String {
    if one.least() > 0.0 && other.least() > 0.0 {
        one.over(other).spread(2)
    } else {
        "within the noise".to_owned()
    }
}
