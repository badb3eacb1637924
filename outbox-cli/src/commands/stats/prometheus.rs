//! The library's gauges of the table, in Prometheus text format.

use outbox::{__private::GAUGES, operator::Stats};

use crate::show::safe_metrics;

pub(super) fn text(stats: &Stats) -> String {
    let mut page = String::new();
    for gauge in GAUGES {
        let name = gauge.name;
        page += &format!("# HELP {name} {}\n# TYPE {name} gauge\n", gauge.help);
        for (labels, value) in gauge.samples(stats) {
            let labels = labels.iter().map(|(name, value)| label(name, value));
            page += &match Vec::from_iter(labels).join(",").as_str() {
                "" => format!("{name} {value}\n"),
                labels => format!("{name}{{{labels}}} {value}\n"),
            };
        }
    }
    safe_metrics(&page)
}

fn label(name: &str, value: &str) -> String {
    let value = value
        .replace('\\', r"\\")
        .replace('"', r#"\""#)
        .replace('\n', r"\n");
    format!("{name}=\"{value}\"")
}

#[cfg(test)]
mod tests {
    use super::{label, safe_metrics};

    #[test]
    fn label_values_are_escaped() {
        let shown = |value| safe_metrics(&label("topic", value));
        assert_eq!(shown("orders.placed"), r#"topic="orders.placed""#);
        assert_eq!(shown("a\"b\\c\nd"), r#"topic="a\"b\\c\nd""#);
        assert_eq!(shown("\u{1b}[31m"), r#"topic="\\u{1b}[31m""#);
    }
}
