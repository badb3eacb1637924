//! The catalogue as one HTML page, which has no scripts and loads nothing.

use super::{Catalogue, Topic, diagram::diagram, escape, identifier};
use crate::{
    document::excerpt,
    schema::{Fields, Schema},
    service::Entry,
};

/// A diagram of more topics is unreadable. Each service's section has a diagram of its own.
const MOST_IN_OVERVIEW: usize = 40;
/// The limit on the page. Each field of a shared type is repeated wherever the type is used, so small files can give a huge page.
const LARGEST_MIB: usize = 64;

const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
"#;

const LEGEND: &str = "<p class=\"quiet\">In the diagrams, a dashed arrow leads through a broker, and an orange topic lacks a publisher or a reader.</p>";

impl Catalogue<'_> {
    /// Renders the page, or names the topic at which it becomes too large.
    pub fn page(&self) -> Result<String, String> {
        let title = escape(self.title);
        let topics = Vec::from_iter(self.topics.iter().map(|(name, topic)| (*name, topic)));
        let mut page = format!(
            "{HEAD}<title>{title}</title>\n<style>\n{}</style>\n<main>\n<h1>{title}</h1>\n",
            include_str!("page.css")
        );
        page += &format!(
            "<p>Services: {}</p>\n",
            services(self.services.iter().copied())
        );
        if topics.len() <= MOST_IN_OVERVIEW {
            page += &diagram(&topics);
        }
        let rows = topics.iter().map(|(name, topic)| {
            [
                link("topic", name),
                services(topic.publishers()),
                services(topic.consumers().into_keys()),
            ]
        });
        page += &format!(
            "{LEGEND}\n<h2>Topics</h2>\n{}",
            table(["Topic", "Published by", "Read by"], rows)
        );
        for (name, topic) in &topics {
            let room = (LARGEST_MIB << 20).saturating_sub(page.len());
            let details = details(topic, room).ok_or_else(|| format!(
                "the page grows beyond {LARGEST_MIB} MiB at the topic `{}`; pass fewer service files, or shorten long descriptions and lists", excerpt(name)))?;
            page += &section("topic", name, &details);
        }
        page += "<h2>Services</h2>\n";
        for service in &self.services {
            let uses = |topic: &Topic<'_>| {
                topic.writers.iter().any(|(name, _)| name == service)
                    || topic.readers.iter().any(|(name, _)| name == service)
            };
            page += &section(
                "service",
                service,
                &diagram(&Vec::from_iter(
                    topics.iter().copied().filter(|(_, topic)| uses(topic)),
                )),
            );
        }
        Ok(page + "</main>\n</html>\n")
    }
}

/// Returns `None` if the details have more than `room` bytes.
fn details(topic: &Topic<'_>, room: usize) -> Option<String> {
    let entries = |entries: &[Entry]| {
        let names = entries.iter().map(
            |Entry {
                 name, subscriber, ..
             }| match subscriber {
                Some(subscriber) => format!(
                    "<code>{}</code> (subscriber {})",
                    escape(name),
                    escape(subscriber)
                ),
                None => format!("<code>{}</code>", escape(name)),
            },
        );
        Vec::from_iter(names).join(", ")
    };
    let readers = topic.readers.iter().map(|(service, reader)| {
        [
            link("service", service),
            reader.versions_name(),
            entries(&reader.sources),
            entries(&reader.handlers),
            entries(&reader.forwards),
        ]
    });
    let mut html = table(
        [
            "Service",
            "Reads",
            "Receives from",
            "Handlers",
            "Forwards to",
        ],
        readers,
    );
    for schema in topic.messages() {
        html += &message(topic, schema);
        if html.len() > room {
            return None;
        }
    }
    Some(html)
}

fn message(topic: &Topic<'_>, schema: &Schema) -> String {
    let publishers = topic
        .writers
        .iter()
        .filter(|(_, written)| *written == schema)
        .map(|(service, _)| *service);
    let terms = schema
        .terms()
        .phrases()
        .into_iter()
        .map(|phrase| format!(" · {}", escape(&phrase.replace('`', ""))));
    let mut html = format!(
        "<h4>Version {}: <code>{}</code></h4>\n",
        schema.version,
        escape(schema.title())
    );
    html += &format!(
        "<p class=\"quiet\">Published by {}{}</p>\n",
        services(publishers),
        String::from_iter(terms)
    );
    html.extend(
        schema.writes["description"]
            .as_str()
            .map(|text| format!("<p>{}</p>\n", escape(text))),
    );
    let handlers = topic
        .readers
        .iter()
        .filter(|(_, reader)| !reader.handlers.is_empty());
    let readers: Vec<_> = handlers
        .filter_map(|(service, reader)| {
            Some((*service, Fields::of(&reader.version(schema.version)?.reads)))
        })
        .collect();
    let rows = schema.table().into_iter().map(|row| {
        let mut read_by = Vec::from_iter(
            readers
                .iter()
                .filter(|(_, fields)| fields.includes(&row.path))
                .map(|(service, _)| *service),
        );
        read_by.dedup();
        [
            format!("<code>{}</code>", escape(&row.path)),
            escape(&row.kinds.replace('`', "\"")),
            escape(&row.rules),
            services(read_by),
            escape(&row.description),
        ]
    });
    html + &table(["Field", "Type", "Rules", "Read by", "Description"], rows)
}

fn section(kind: &str, name: &str, html: &str) -> String {
    format!(
        "<section id=\"{kind}-{}\">\n<h3>{}</h3>\n{html}</section>\n",
        identifier(name),
        escape(name)
    )
}

fn link(kind: &str, name: &str) -> String {
    format!(
        "<a href=\"#{kind}-{}\">{}</a>",
        identifier(name),
        escape(name)
    )
}

fn services<'s>(names: impl IntoIterator<Item = &'s str>) -> String {
    match Vec::from_iter(names.into_iter().map(|name| link("service", name))).as_slice() {
        [] => "<span class=\"quiet\">no service</span>".to_owned(),
        links => links.join(", "),
    }
}

/// The cells are HTML. A table without rows is left out.
fn table<const N: usize>(headings: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    match String::from_iter(rows.map(|cells| format!("<tr><td>{}\n", cells.join("<td>")))).as_str()
    {
        "" => String::new(),
        rows => format!(
            "<div class=\"scroll\"><table>\n<tr><th>{}\n{rows}</table></div>\n",
            headings.join("<th>")
        ),
    }
}
