//! Medians, spreads and ratios, as a table in Markdown.

use std::collections::BTreeMap;

/// The figures of one candidate, by the round in which it took them.
#[derive(Debug, Default, Clone)]
pub struct Figures(BTreeMap<usize, f64>);

impl Figures {
    /// Adds that of a round.
    pub fn insert(&mut self, round: usize, figure: f64) {
        self.0.insert(round, figure);
    }

    /// How often each of the other's, in the rounds that have both: what slows down a whole round is not in it.
    #[must_use]
    pub fn over(&self, other: &Self) -> Self {
        let ratios = self.0.iter().filter_map(|(round, figure)| {
            let other = other.0.get(round)?;
            Some((*round, figure / other))
        });
        Self(ratios.collect())
    }

    fn sorted(&self) -> Vec<f64> {
        let mut figures: Vec<_> = self.0.values().copied().collect();
        figures.sort_by(f64::total_cmp);
        figures
    }

    /// The smallest figure.
    #[must_use]
    pub fn least(&self) -> f64 {
        self.0.values().copied().fold(f64::NAN, f64::min)
    }

    /// The middle one; of an even number what is between the two.
    #[must_use]
    pub fn median(&self) -> f64 {
        let figures = self.sorted();
        match figures.len() {
            0 => f64::NAN,
            count => f64::midpoint(figures[(count - 1) / 2], figures[count / 2]),
        }
    }

    /// The median, and from where to where the middle half of them reaches: of up to three, all.
    #[must_use]
    pub fn spread(&self, decimals: usize) -> String {
        let figures = self.sorted();
        let quarter = figures.len() / 4;
        let figure = |figure: Option<&f64>| number(figure.copied().unwrap_or(f64::NAN), decimals);
        let least = figure(figures.get(quarter));
        let most = figure(figures.iter().rev().nth(quarter));
        let median = number(self.median(), decimals);
        if least == most {
            median
        } else {
            format!("{median} ({least} to {most})")
        }
    }
}

/// With a comma between thousands.
#[must_use]
pub fn number(figure: f64, decimals: usize) -> String {
    if figure.is_nan() {
        return "-".to_owned();
    }
    let text = format!("{figure:.decimals$}");
    let (whole, rest) = text.find('.').map_or((&*text, ""), |at| text.split_at(at));
    let mut grouped = String::new();
    for (n, digit) in whole.chars().enumerate() {
        if n > usize::from(whole.starts_with('-')) && (whole.len() - n) % 3 == 0 {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped + rest
}

/// Prints a table.
pub fn print(title: &str, columns: &[&str], rows: &[Vec<String>]) {
    println!("\n## {title}\n\n| {} |", columns.join(" | "));
    println!("|{}", "---|".repeat(columns.len()));
    for row in rows {
        println!("| {} |", row.join(" | "));
    }
}
