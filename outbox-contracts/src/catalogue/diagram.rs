//! Draws publishers, topics and readers as three columns of an SVG image.

use std::collections::BTreeMap;

use super::{Topic, escape, identifier};

/// The height of a row and of a box, in pixels.
const ROW: usize = 44;
const BOX: usize = 30;
/// The left edge and the width of each column.
const COLUMNS: [(usize, usize); 3] = [(1, 170), (281, 280), (671, 170)];
const CHARACTER: usize = 8;

/// Draws these topics with all their publishers and readers. Each box links to its section of the page.
pub(super) fn diagram(topics: &[(&str, &Topic<'_>)]) -> String {
    let mut publishers = BTreeMap::<_, Vec<_>>::new();
    let mut readers = BTreeMap::<_, Vec<_>>::new();
    for (row, (_, topic)) in topics.iter().enumerate() {
        topic
            .publishers()
            .into_iter()
            .for_each(|service| publishers.entry(service).or_default().push((row, false)));
        topic
            .consumers()
            .into_iter()
            .for_each(|(service, is_remote)| {
                readers.entry(service).or_default().push((row, is_remote))
            });
    }
    let height = ROW * topics.len().max(publishers.len()).max(readers.len());
    let middle = |row: usize, rows: usize| BOX + height * (2 * row + 1) / (2 * rows);
    let mut shapes = String::new();
    for ((left, width), heading) in COLUMNS.into_iter().zip(["Publishers", "Topics", "Readers"]) {
        shapes += &format!(
            r#"<text class="heading" x="{}" y="14">{heading}</text>"#,
            left + width / 2
        );
    }
    for (column, services) in [(0, publishers), (2, readers)] {
        // Services lie level with their topics, so that few arrows cross.
        let mut services = Vec::from_iter(services);
        services.sort_by_key(|(_, arrows)| {
            100 * arrows.iter().map(|(row, _)| row).sum::<usize>() / arrows.len()
        });
        for (row, (service, arrows)) in services.iter().enumerate() {
            let y = middle(row, services.len());
            for &(topic, is_remote) in arrows {
                let topic = middle(topic, topics.len());
                shapes += &if column == 0 {
                    arrow(0, y, topic, is_remote)
                } else {
                    arrow(1, topic, y, is_remote)
                };
            }
            shapes += &node(column, y, "service", service, false);
        }
    }
    for (row, (name, topic)) in topics.iter().enumerate() {
        shapes += &node(
            1,
            middle(row, topics.len()),
            "topic",
            name,
            topic.writers.is_empty() || topic.consumers().is_empty(),
        );
    }
    let label = "Diagram of publishers and readers. The table of topics has the same information.";
    format!(
        r#"<div class="scroll"><svg role="group" aria-label="{label}" viewBox="0 0 842 {}">{shapes}</svg></div>"#,
        height + BOX
    )
}

fn node(column: usize, y: usize, kind: &str, name: &str, is_loose: bool) -> String {
    let (left, width) = COLUMNS[column];
    let room = width / CHARACTER - 2;
    let shown = if name.chars().count() > room {
        String::from_iter(name.chars().take(room - 1)) + "…"
    } else {
        name.to_owned()
    };
    let id = identifier(name);
    let name = escape(name);
    let shown = escape(&shown);
    let loose = if is_loose { " loose" } else { "" };
    let shape = format!(
        r#"<rect x="{left}" y="{}" width="{width}" height="{BOX}" rx="6"/>"#,
        y - BOX / 2
    );
    format!(
        r##"<a class="{kind}{loose}" href="#{kind}-{id}"><title>{name}</title>{shape}<text x="{}" y="{y}">{shown}</text></a>"##,
        left + width / 2
    )
}

/// An arrow from a column to the next one.
fn arrow(column: usize, from: usize, to: usize, is_remote: bool) -> String {
    let left = COLUMNS[column].0 + COLUMNS[column].1;
    let right = COLUMNS[column + 1].0 - 7;
    let bend = left.midpoint(right);
    let class = if is_remote { "line remote" } else { "line" };
    format!(
        r#"<path class="{class}" d="M{left} {from}C{bend} {from} {bend} {to} {right} {to}"/><path class="head" d="M{right} {to}v-4l7 4l-7 4z"/>"#
    )
}
