//! Formatting for display: durations, times, counts and untrusted text.

use std::time::{Duration, SystemTime};

use maud::{Html, html};
use outbox_text::{abridged, needs_escape, with_ambiguity};
pub(crate) use outbox_text::{spaced_age as age, thousands};

/// The limit at which message counts stop.
pub(crate) const COUNTED: u64 = 10_000;

/// Renders untrusted text from a publisher, handler or operator. Html is escaped, invisible characters such as bidirectional
/// overrides are shown as escape sequences, and the text's direction cannot affect the text around it.
pub(crate) fn foreign(text: &str) -> Html {
    html! { bdi { (visible(text)) } }
}

/// Like [`foreign`], but truncates the text to `longest` characters.
pub(crate) fn beginning(text: &str, longest: usize) -> Html {
    match text.char_indices().nth(longest) {
        None => foreign(text),
        Some((at, _)) => html! { bdi { (visible(&text[..at])) "…" } },
    }
}

/// Like [`foreign`], for a key or a filter. It also marks the spaces and other characters that could be overlooked.
pub(crate) fn exact(text: &str) -> Html {
    const SPACE: char = '␣';
    html! {
        bdi {
            @if text.is_empty() { span.code { "empty" } }
            @for (c, is_ambiguous) in with_ambiguity(text) {
                @if c == ' ' && is_ambiguous {
                    span.code title="a space" { (SPACE) }
                } @else if is_ambiguous || c == SPACE {
                    span.code { (c.escape_unicode().to_string()) }
                } @else { (c) }
            }
        }
    }
}

/// Renders a key in a table, or says that there is none.
pub(crate) fn short_key(key: Option<&str>) -> Html {
    match key {
        Some(key) => exact(&abridged(key, 80)),
        None => html! { em { "no key" } },
    }
}

/// Renders a topic name, allowing a line break after each dot. Plain SQL can insert any text as a topic, so one that is longer than
/// any valid topic is truncated.
pub(crate) fn name(topic: &str) -> Html {
    // An unnamed handler has its topic's name, also while it gets copies.
    let topic = topic.trim_suffix('@');
    if topic.len() > 255 {
        return beginning(topic, 255);
    }
    html! { bdi { @for part in topic.split_inclusive('.') { (visible(part)) wbr; } } }
}

fn visible(text: &str) -> Html {
    let parts = text.split_inclusive(is_escaped).map(|part| {
        let last = part.chars().next_back().filter(|c| is_escaped(*c));
        let plain = &part[..part.len() - last.map_or(0, char::len_utf8)];
        (plain, last)
    });
    html! {
        @for (plain, last) in parts {
            (plain)
            @if let Some(c) = last { span.code { (c.escape_unicode().to_string()) } }
        }
    }
}

/// A page can show line breaks and tabs as they are.
pub(crate) fn is_escaped(c: char) -> bool {
    needs_escape(c) && !matches!(c, '\n' | '\t')
}

/// Formats a count, with a `+` if it reached the limit.
pub(crate) fn count(number: u64) -> String {
    match number {
        COUNTED.. => format!("{}+", thousands(COUNTED)),
        _ => thousands(number),
    }
}

/// Formats a count for a table column. Zeros are dimmed, so that other values are easy to spot.
pub(crate) fn number(number: u64) -> Html {
    html! {
        @match number {
            0 => span.none { "0" },
            _ => (count(number)),
        }
    }
}

/// Formats a count with a noun in the singular or plural, and with a `+` if it reached the limit.
pub(crate) fn counted(number: u64, thing: &str) -> String {
    match number {
        COUNTED.. => format!("{} {thing}s", count(number)),
        _ => outbox_text::counted(number, thing),
    }
}

/// Like [`age`], but also precise for short durations.
pub(crate) fn duration(duration: Duration) -> String {
    match duration.as_millis() {
        millis @ ..1_000 => format!("{millis} ms"),
        1_000..10_000 => format!("{:.1} s", duration.as_secs_f64()),
        _ => age(duration),
    }
}

/// Formats a rate per minute, or per second if it is high enough.
pub(crate) fn rate(per_hour: u64) -> String {
    match per_hour {
        0 => "0".to_owned(),
        1..3_600 => format!("{}/min", ((per_hour + 30) / 60).max(1)),
        3_600..36_000 => format!("{:.1}/s", per_hour as f64 / 3_600.0),
        _ => format!("{}/s", thousands(per_hour.saturating_add(1_800) / 3_600)),
    }
}

/// Formats the hour and minute of a time, in UTC.
pub(crate) fn clock(time: SystemTime) -> String {
    stamp(time)[11..16].to_owned()
}

/// The time elapsed since `time`.
pub(crate) fn since(time: SystemTime) -> Duration {
    SystemTime::now().duration_since(time).unwrap_or_default()
}

/// Renders the time elapsed since `time`, with the exact time as a tooltip.
pub(crate) fn ago(time: SystemTime) -> Html {
    html! { time datetime=(stamp(time)) title=(written(time)) { (age(since(time))) } }
}

/// Formats the time remaining until `time`.
pub(crate) fn ahead(time: SystemTime) -> String {
    age(time.duration_since(SystemTime::now()).unwrap_or_default())
}

/// Renders an absolute date and time.
pub(crate) fn moment(time: SystemTime) -> Html {
    let text = written(time);
    let (day, hour) = text.split_once(' ').unwrap_or_default();
    html! { time datetime=(stamp(time)) { span { (day) } " " span { (hour) } } }
}

fn stamp(time: SystemTime) -> String {
    // Formatting fails only for years after 9999.
    let time = time.min(SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799));
    humantime::format_rfc3339_seconds(time).to_string()
}

fn written(time: SystemTime) -> String {
    stamp(time).replace('T', " ").replace('Z', " UTC")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_at_the_limit_get_a_plus() {
        assert_eq!(count(9_999), "9,999");
        assert_eq!(count(10_000), "10,000+");
        assert_eq!(counted(1, "message"), "1 message");
        assert_eq!(counted(123_456, "message"), "10,000+ messages");
    }

    #[test]
    fn untrusted_text_escapes_markup_and_invisible_characters() {
        let shown = |text| foreign(text).into_string();
        assert_eq!(shown("<b>&\"'"), "<bdi>&lt;b&gt;&amp;&quot;'</bdi>");
        assert_eq!(
            shown("a\u{202e}gnp\u{0}.exe"),
            "<bdi>a<span class=\"code\">\\u{202e}</span>gnp<span class=\"code\">\\u{0}</span>.exe</bdi>"
        );
        assert_eq!(shown("two\nlines, 日本"), "<bdi>two\nlines, 日本</bdi>");
        assert_eq!(beginning("grüße", 3).into_string(), "<bdi>grü…</bdi>");
    }
}
