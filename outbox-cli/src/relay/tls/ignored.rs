//! Finds TLS and login options that have no effect. The clients skip them silently, so a connection would be less protected than it appears.

pub(crate) use outbox::__private::tls_options::ignored as in_database_url;
use outbox::__private::tls_options::{is_about_tls, parameters};
use toml::de::{DeTable, DeValue};

use crate::relay::destination::KINDS;

/// Other parameters in a webhook's URL may be meant for its receiver.
const NOT_FOR_RECEIVERS: [&str; 5] = ["ca_file", "cacert", "cacertfile", "sslmode", "sslrootcert"];

/// Describes the ignored options of all destinations and sources, each with the offset of its table.
pub(crate) fn in_file(file: &DeTable<'_>) -> Vec<(usize, String)> {
    let sections = |name: &str| {
        let table = file.get(name).and_then(|value| value.get_ref().as_table());
        table.into_iter().flat_map(DeTable::values)
    };
    let mut found = Vec::new();
    for kind in KINDS {
        let sources = sections("receive").filter_map(|source| source.get_ref().get(kind));
        for table in sections(kind).chain(sources) {
            let problems = match kind {
                "kafka" => in_kafka(table.get_ref()),
                _ => in_section(kind, table.get_ref()),
            };
            found.extend(problems.into_iter().map(|what| (table.span().start, what)));
        }
    }
    found.sort();
    found
}

fn in_section(kind: &str, table: &DeValue<'_>) -> Vec<String> {
    let url = table.get("endpoint").or_else(|| table.get("url"));
    let url = url
        .and_then(|url| url.get_ref().as_str())
        .unwrap_or_default();
    let names = parameters(url)
        .map(|(name, _)| name)
        .filter(|name| match kind {
            "http" => NOT_FOR_RECEIVERS.contains(name),
            _ => is_about_tls(name),
        });
    let mut found = Vec::from_iter(names.map(|name| {
        format!("`{name}` in the URL is ignored; use the settings `tls.ca_file`, `tls.cert_file` and `tls.key_file`")
    }));
    let scheme = url
        .split(':')
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase();
    if table.get("tls").is_some() && ["amqp", "http", "redis", "valkey"].contains(&&*scheme) {
        found.push(format!(
            "`tls` is ignored, and the connection is not encrypted; start the URL with {scheme}s://"
        ));
    }
    found
}

fn in_kafka(table: &DeValue<'_>) -> Vec<String> {
    let mut settings = Vec::new();
    flatten(String::new(), table, &mut settings);
    let protocol = match settings
        .iter()
        .find(|(name, _)| name == "config.security.protocol")
    {
        Some((_, protocol)) => protocol.to_ascii_lowercase(),
        // The relay then chooses the protocol that the settings need.
        None if table.get("tls").is_some() => return Vec::new(),
        None => "plaintext".to_owned(),
    };
    let problems = settings.iter().filter_map(|(name, _)| {
        let (effect, protocols) = if name.starts_with("config.sasl.")
            && !protocol.starts_with("sasl")
        {
            (
                "the client does not log in",
                r#""sasl_ssl" or "sasl_plaintext""#,
            )
        } else if (name.starts_with("tls.") || name.contains(".ssl.")) && !protocol.ends_with("ssl")
        {
            ("the connection is not encrypted", r#""ssl" or "sasl_ssl""#)
        } else {
            return None;
        };
        Some(format!(
            "`{name}` is ignored, and {effect}; set `config.security.protocol` to {protocols}"
        ))
    });
    problems.collect()
}

/// Lists the settings by their dotted names, which the file may or may not quote.
fn flatten<'t>(name: String, value: &'t DeValue<'_>, settings: &mut Vec<(String, &'t str)>) {
    let Some(table) = value.as_table() else {
        return settings.push((name, value.as_str().unwrap_or_default()));
    };
    let dot = if name.is_empty() { "" } else { "." };
    for (key, value) in table {
        flatten(
            format!("{name}{dot}{}", key.get_ref()),
            value.get_ref(),
            settings,
        );
    }
}
