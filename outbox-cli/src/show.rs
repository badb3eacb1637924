//! Output formatting: tables, durations, times, and the escaping of terminal control characters.

use std::{
    io::{self, Write as _},
    time::SystemTime,
};

use comfy_table::{ColumnConstraint, ContentArrangement, Table, presets};
use outbox_text::{abridged, needs_escape, with_ambiguity};
pub(crate) use outbox_text::{age, counted, thousands};
use shell_quote::{Bash, Quote as _};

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
    let unbreakable = |part: &str| {
        if part.starts_with("outbox ") {
            part.replace(' ', UNBREAKABLE)
        } else {
            part.to_owned()
        }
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
    table.load_style(presets::NOTHING).set_header(header);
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

/// Escapes control characters, invisible characters and those that change the text direction.
pub(crate) fn safe(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' => safe.push_str("\\n"),
            c if needs_escape(c) => safe.extend(c.escape_unicode()),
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
            c if needs_escape(c) => safe.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => safe.push(c),
        }
    }
    safe
}

/// Like [`safe`], for Prometheus text, whose label values have any topic that plain SQL has inserted.
pub(crate) fn safe_metrics(page: &str) -> String {
    let mut safe = String::with_capacity(page.len());
    for c in page.chars() {
        if c != '\n' && needs_escape(c) {
            safe += &format!("\\{}", c.escape_unicode())
        } else {
            safe.push(c)
        }
    }
    safe
}

/// Prints a result as JSON.
pub(crate) fn print_json(value: &serde_json::Value) -> Result<(), Failure> {
    print(&safe_json(&value.to_string()))
}

/// Quotes a word for the shell if needed. Valid topics never need it, but plain SQL can insert any topic.
pub(crate) fn word(word: &str) -> String {
    if cfg!(windows) {
        windows_word(word)
    } else {
        unix_word(word)
    }
}

/// Double quotes are the only kind that cmd.exe and PowerShell share. They have no escape in common, so a word that one of them would
/// expand, or end early, gets a placeholder.
fn windows_word(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "._-@:/\\".contains(c);
    let is_special = |c: char| needs_escape(c) || "\"%$`\u{201c}\u{201d}\u{201e}".contains(c);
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
    match shlex::try_quote(word) {
        Ok(quoted) if !word.contains(needs_escape) => quoted.into_owned(),
        // Only `$'…'` can express such a character without containing it. Given bytes, `Bash` escapes all but printable ASCII.
        _ => Bash::quote(word.as_bytes()),
    }
}

/// The name under which people know a queue. An unnamed handler has its topic's name, also while it gets copies as `topic@`.
pub(crate) fn handler(queue: &str) -> &str {
    queue.trim_suffix('@')
}

/// Formats a key of about `longest` characters at most, or `-` for none. It is quoted if it could otherwise be taken for another key.
pub(crate) fn exact_key(key: Option<&str>, longest: usize) -> String {
    let Some(key) = key.map(|key| abridged(key, longest)) else {
        return "-".to_owned();
    };
    let is_clear = with_ambiguity(&key).all(|(_, is_ambiguous)| !is_ambiguous);
    if is_clear && !matches!(&*key, "" | "-") && !key.starts_with('"') {
        return key;
    }
    let escaped = with_ambiguity(&key).map(|(c, is_ambiguous)| match c {
        '"' | '\\' | '\n' => c.escape_default().to_string(),
        _ if is_ambiguous && c != ' ' => c.escape_unicode().to_string(),
        _ => c.to_string(),
    });
    format!("\"{}\"", String::from_iter(escaped))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(safe("a\u{1b}[31mred"), "a\\u{1b}[31mred");
        assert_eq!(safe("two\nlines\r\t"), "two\\nlines\\u{d}\\u{9}");
        assert_eq!(safe("\u{202e}gnp.exe"), "\\u{202e}gnp.exe");
        assert_eq!(safe("grüße, 日本"), "grüße, 日本");
    }

    #[test]
    fn keys_are_quoted_if_they_could_be_mistaken() {
        assert_eq!(exact_key(None, 80), "-");
        for (key, shown) in [
            ("Zoë's shop", "Zoë's shop"),
            ("-", r#""-""#),
            ("", r#""""#),
            (" a", r#"" a""#),
            ("\" a\"", r#""\" a\"""#),
            ("a\u{a0}b\n", r#""a\u{a0}b\n""#),
        ] {
            assert_eq!(exact_key(Some(key), 80), shown);
        }
        let long = |end: &str| exact_key(Some(&("x".repeat(80) + end)), 80);
        assert_ne!(long("1"), long("2"));
    }

    #[test]
    fn words_are_quoted_for_the_shell() {
        assert_eq!(unix_word("orders.placed"), "orders.placed");
        assert_eq!(unix_word("x; rm -r ~"), "'x; rm -r ~'");
        assert_eq!(unix_word("a'b"), "\"a'b\"");
        assert_eq!(unix_word("a'b\u{1b}"), r"$'a\'b\e'");
        assert_eq!(unix_word("a\u{202e}"), r"$'a\xE2\x80\xAE'");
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
}
