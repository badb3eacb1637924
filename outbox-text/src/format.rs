//! Counts, ages and untrusted text, as people read them.

use std::time::Duration;

/// Whether untrusted text must not show this character as it is. Such a character controls a terminal, ends a line, changes the
/// direction of the text around it, or is invisible, so that two different names look the same.
///
/// The joiners U+200C and U+200D are not among them, because Persian, the Indic scripts and emoji need them.
#[must_use]
pub fn needs_escape(c: char) -> bool {
    c.is_control()
        || matches!(
            c,
            '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
        )
}

/// Formats a number with thousands separators.
#[must_use]
pub fn thousands(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", thousands(number / 1_000), number % 1_000),
    }
}

/// Formats a count with a noun in the singular or plural, such as `1 message` or `2,000 messages`.
#[must_use]
pub fn counted(count: u64, thing: &str) -> String {
    match count {
        1 => format!("1 {thing}"),
        _ => format!("{} {thing}s", thousands(count)),
    }
}

/// Formats a duration in its two largest units, as a flag takes it: `3d2h`.
#[must_use]
pub fn age(age: Duration) -> String {
    let parts = largest_units(age.as_secs(), ["d", "h", "m", "s"]);
    parts
        .map(|(count, unit)| format!("{count}{unit}"))
        .collect()
}

/// Like [`age`], for running text: `3 d 2 h`. Seconds are omitted once the duration reaches a minute.
#[must_use]
pub fn spaced_age(age: Duration) -> String {
    let seconds = match age.as_secs() {
        seconds @ ..60 => seconds,
        seconds => seconds - seconds % 60,
    };
    let parts = largest_units(seconds, ["d", "h", "min", "s"]);
    Vec::from_iter(parts.map(|(count, unit)| format!("{count} {unit}"))).join(" ")
}

/// The largest unit that is not zero, or else the seconds; and the next unit, unless that is zero.
fn largest_units(seconds: u64, names: [&str; 4]) -> impl Iterator<Item = (u64, &str)> {
    let counts = [
        seconds / 86_400,
        seconds / 3_600 % 24,
        seconds / 60 % 60,
        seconds % 60,
    ];
    let first = counts.iter().position(|count| *count > 0).unwrap_or(3);
    let parts = counts.into_iter().zip(names).skip(first).take(2);
    parts.filter(move |(count, _)| *count > 0 || seconds == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_have_their_two_largest_units() {
        for (seconds, short, spaced) in [
            (0, "0s", "0 s"),
            (59, "59s", "59 s"),
            (60, "1m", "1 min"),
            (61, "1m1s", "1 min"),
            (3_600, "1h", "1 h"),
            (3_661, "1h1m", "1 h 1 min"),
            (86_400 * 3 + 7_200, "3d2h", "3 d 2 h"),
            (86_400 + 60, "1d", "1 d"),
        ] {
            assert_eq!(age(Duration::from_secs(seconds)), short);
            assert_eq!(spaced_age(Duration::from_secs(seconds)), spaced);
        }
    }

    #[test]
    fn numbers_have_thousands_separators() {
        let numbers = [0, 999, 1_000, 1_004_067].map(thousands);
        assert_eq!(numbers, ["0", "999", "1,000", "1,004,067"]);
    }
}
