//! Output formatting: tables, durations, times, and the escaping of terminal control characters.

use std::{
    io::{self, Write as _},
    time::{Duration, SystemTime},
};

use comfy_table::{ColumnConstraint, ContentArrangement, Table, presets};

use crate::failure::Failure;

/// Prints a result on standard output.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    let mut out = anstream::stdout().lock();
    out.write_all(text.as_bytes())?;
    if !text.ends_with('\n') {
        out.write_all(b"\n")?;
    }
    out.flush()?;
    Ok(())
}

/// Prints a note for the operator on standard error.
pub(crate) fn tell(text: &str) {
    // Ignore write errors: the terminal may be gone.
    let _ = writeln!(io::stderr(), "{}", safe(text));
}

/// The width of output that has to fit a terminal.
pub(crate) const WIDTH: u16 = 100;

/// Formats aligned columns under a bold header.
pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    with_bold_header(&columns(header, rows))
}

/// Like [`table`], but wraps the wide columns so that the table fits [`WIDTH`].
pub(crate) fn fitted_table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    // The time to wrap a word grows with the square of its length.
    let shorten = |row: Vec<String>| row.iter().map(|cell| cut(cell, 2_000)).collect();
    let rows = rows.into_iter().map(shorten);
    with_bold_header(&fitted(columns(header, rows)))
}

/// Escapes a sentence, and wraps it to fit [`WIDTH`]. A command in backticks stays on one line if it fits.
pub(crate) fn wrapped(text: &str) -> String {
    const UNBREAKABLE: &str = "\u{e000}";
    let unbreakable = |part: &str| match part.starts_with("outbox ") {
        true => part.replace(' ', UNBREAKABLE),
        false => part.to_owned(),
    };
    let text = Vec::from_iter(safe(text).split('`').map(unbreakable)).join("`");
    let mut table = fitted(columns(&[&text], []));
    table
        .column_iter_mut()
        .for_each(|column| _ = column.set_padding((0, 0)));
    table.trim_fmt().replace(UNBREAKABLE, " ") + "\n"
}

fn columns(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Table {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_header(header);
    for row in rows {
        table.add_row(row.iter().map(|cell| safe(cell)));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table
}

fn fitted(mut table: Table) -> Table {
    // Columns up to this width hold numbers, which must not be split.
    const NARROW: u16 = 12;
    let widths = table.column_max_content_widths();
    for (column, _) in table
        .column_iter_mut()
        .zip(widths)
        .filter(|(_, width)| *width <= NARROW)
    {
        column.set_constraint(ColumnConstraint::ContentWidth);
    }
    table
        .set_content_arrangement(ContentArrangement::Dynamic)
        .set_width(WIDTH);
    table
}

fn with_bold_header(table: &Table) -> String {
    let bold = anstyle::Style::new().bold();
    let mut text = String::new();
    for (n, line) in table.lines().enumerate() {
        let line = line.trim_end();
        match n {
            0 => text.push_str(&format!("{bold}{line}{bold:#}\n")),
            _ => text.push_str(&format!("{line}\n")),
        }
    }
    text
}

/// Escapes control characters and the characters that change the text direction.
pub(crate) fn safe(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' => safe.push_str("\\n"),
            c if steers(c) => safe.extend(c.escape_unicode()),
            c => safe.push(c),
        }
    }
    safe
}

/// Like [`safe`], but uses JSON escapes, so that valid JSON keeps its meaning.
pub(crate) fn safe_json(json: &str) -> String {
    if serde_json::from_str::<serde::de::IgnoredAny>(json).is_err() {
        return safe(json);
    }
    let mut safe = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            // This is whitespace between tokens: inside JSON strings, these characters are already escaped.
            '\n' | '\t' => safe.push(c),
            '\r' => {}
            // All of these code points fit in four hex digits.
            c if steers(c) => safe.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => safe.push(c),
        }
    }
    safe
}

pub(crate) fn steers(c: char) -> bool {
    let turns =
        matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || turns
}

/// Prints a result as JSON.
pub(crate) fn print_json(value: &serde_json::Value) -> Result<(), Failure> {
    print(&safe_json(&value.to_string()))
}

/// Quotes a word for the shell if needed. Valid topics never need it, but plain SQL can insert any topic.
pub(crate) fn word(word: &str) -> String {
    match cfg!(windows) {
        true => windows_word(word),
        false => unix_word(word),
    }
}

/// Double quotes are the only kind that cmd.exe and PowerShell share. They have no escape in common, so a word that one of them would
/// expand, or end early, gets a placeholder.
fn windows_word(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "._-@:/\\".contains(c);
    let is_special = |c: char| steers(c) || "\"%$`\u{201c}\u{201d}\u{201e}".contains(c);
    if !word.is_empty() && !word.starts_with(['@', '-']) && word.chars().all(plain) {
        word.to_owned()
    } else if word.contains(is_special) || word.ends_with('\\') {
        "VALUE".to_owned()
    } else {
        format!("\"{word}\"")
    }
}

/// Can show any word, so it also serves for names that are only read.
pub(crate) fn unix_word(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '@');
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    if !word.contains(steers) {
        return format!("'{}'", word.replace('\'', "'\\''"));
    }
    // Only this kind of quotes can express a control character without containing it.
    let escape = |c: char| match steers(c) || matches!(c, '\'' | '\\') {
        true => c
            .to_string()
            .bytes()
            .map(|byte| format!("\\{byte:03o}"))
            .collect(),
        false => c.to_string(),
    };
    format!("$'{}'", word.chars().map(escape).collect::<String>())
}

/// The name under which people know a queue. An unnamed handler has its topic's name, also while it gets copies as `topic@`.
pub(crate) fn handler(queue: &str) -> &str {
    queue.strip_suffix('@').unwrap_or(queue)
}

/// Truncates a text to fit a table cell.
pub(crate) fn short(text: &str) -> String {
    cut(text, 80)
}

/// Truncates a text to `longest` characters, and appends an ellipsis if it was longer.
pub(crate) fn cut(text: &str, longest: usize) -> String {
    match text.char_indices().nth(longest) {
        None => text.to_owned(),
        Some((at, _)) => format!("{}…", &text[..at]),
    }
}

/// Formats a duration in its two largest units.
pub(crate) fn age(age: Duration) -> String {
    const UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];
    let mut left = age.as_secs();
    let mut text = String::new();
    let first = UNITS
        .iter()
        .position(|(_, unit)| left >= *unit)
        .unwrap_or(3);
    for (name, unit) in UNITS.iter().skip(first).take(2) {
        if !text.is_empty() && left < *unit {
            break;
        }
        text.push_str(&format!("{}{name}", left / unit));
        left %= unit;
    }
    text
}

/// Formats the time elapsed since `time`.
pub(crate) fn ago(time: SystemTime) -> String {
    age(SystemTime::now().duration_since(time).unwrap_or_default())
}

/// Formats a time in UTC.
pub(crate) fn time(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

/// Formats a count of messages, such as `1 message` or `2 messages`.
pub(crate) fn messages(count: u64) -> String {
    counted(count, "message")
}

/// Formats a count with a singular or plural noun.
pub(crate) fn counted(count: u64, thing: &str) -> String {
    match count {
        1 => format!("1 {thing}"),
        _ => format!("{} {thing}s", thousands(count)),
    }
}

/// Formats a number with thousands separators.
pub(crate) fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (n, digit) in digits.chars().enumerate() {
        if n > 0 && (digits.len() - n).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_have_their_two_largest_units() {
        let cases = [
            (0, "0s"),
            (59, "59s"),
            (60, "1m"),
            (61, "1m1s"),
            (3_600, "1h"),
            (3_661, "1h1m"),
            (86_400 * 3 + 7_200, "3d2h"),
            (86_400 + 59, "1d"),
        ];
        for (secs, text) in cases {
            assert_eq!(age(Duration::from_secs(secs)), text);
        }
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(safe("a\u{1b}[31mred"), "a\\u{1b}[31mred");
        assert_eq!(safe("two\nlines\r\t"), "two\\nlines\\u{d}\\u{9}");
        assert_eq!(safe("\u{202e}gnp.exe"), "\\u{202e}gnp.exe");
        assert_eq!(safe("grüße, 日本"), "grüße, 日本");
    }

    #[test]
    fn words_are_quoted_for_the_shell() {
        assert_eq!(unix_word("orders.placed"), "orders.placed");
        assert_eq!(unix_word("x; rm -r ~"), "'x; rm -r ~'");
        assert_eq!(unix_word("a'b"), "'a'\\''b'");
        assert_eq!(unix_word("a'b\u{1b}"), "$'a\\047b\\033'");
        assert_eq!(unix_word(""), "''");
    }

    #[test]
    fn words_on_windows_mean_the_same_in_cmd_and_powershell() {
        for plain in [
            "orders.placed@crm",
            "sqlite:shop.db",
            r"sqlite://C:\data/shop.db",
        ] {
            assert_eq!(windows_word(plain), plain);
        }
        for quoted in [
            "Zoë's shop",
            "a&b|c;d,e",
            "sqlite:a.db?mode=rwc",
            "@all",
            "",
        ] {
            assert_eq!(windows_word(quoted), format!("\"{quoted}\""));
        }
        for special in [
            "a\"&b",
            "%PATH%",
            "$(b)",
            "a`n",
            "a\u{201d};b",
            "a b\\",
            "a\nb",
        ] {
            assert_eq!(windows_word(special), "VALUE");
        }
    }

    #[test]
    fn escaping_keeps_the_meaning_of_json() {
        let json = "{\n\t\"a\": \"\u{7f}\u{9b}31m\u{202e}\\n\",\r\n\"ü\": 1.50}";
        let shown = safe_json(json);
        assert_eq!(
            shown,
            "{\n\t\"a\": \"\\u007f\\u009b31m\\u202e\\n\",\n\"ü\": 1.50}"
        );
        let read = |json| serde_json::from_str::<serde_json::Value>(json).expect("JSON");
        assert_eq!(read(&shown), read(json));
        assert_eq!(safe_json("no\njson"), "no\\njson");
    }

    #[test]
    fn numbers_have_thousands_separators() {
        let numbers = [0, 999, 1_000, 1_234_567].map(thousands);
        assert_eq!(numbers, ["0", "999", "1,000", "1,234,567"]);
    }
}
