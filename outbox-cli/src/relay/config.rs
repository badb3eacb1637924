//! The configuration file of `outbox relay`. `[forward]` maps topics to destinations, a table such as `[kafka.events]` defines a
//! destination, `[receive.NAME]` defines a source, and `[relay]` holds the other settings. Errors include their
//! line number.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use outbox::source::UNROUTED;
use serde::Deserialize;
use toml::{
    Spanned,
    de::{DeTable, DeValue, ValueDeserializer},
};

use super::{
    destination::{self, Destination},
    patterns::Patterns,
    source::Sources,
    variables::Variables,
};

/// The parsed configuration.
pub(crate) struct Config {
    /// Relays with the same name are replicas of each other. The default is the file's text, so identical files share a name.
    pub(crate) name: String,
    pub(crate) relay: Settings,
    pub(crate) patterns: Patterns<Target>,
    pub(crate) sources: Sources,
}

/// The destination of an entry in `[forward]`.
pub(crate) struct Target {
    pub(crate) to: Destination,
    /// Whether to send one message of a key at a time.
    pub(crate) is_ordered: bool,
}

/// The table `[relay]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Settings {
    pub(crate) name: Option<String>,
    /// Where health and metrics are served.
    pub(crate) listen: Listen,
    /// Where to listen for commits; Postgres only.
    pub(crate) listener: Option<String>,
    pub(crate) concurrency: Option<usize>,
    pub(crate) max_attempts: Option<u32>,
    pub(crate) timeout: Option<Time>,
    pub(crate) lease: Option<Time>,
    pub(crate) grace: Option<Time>,
    pub(crate) poll_interval: Option<Time>,
    pub(crate) max_delay: Option<Time>,
    pub(crate) sink_check_timeout: Option<Time>,
    pub(crate) keep_delivered: Option<Time>,
    pub(crate) keep_dead: Option<Time>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            name: None,
            listen: Listen(Some("127.0.0.1:9464".to_owned())),
            listener: None,
            concurrency: None,
            max_attempts: None,
            timeout: None,
            lease: None,
            grace: None,
            poll_interval: None,
            max_delay: None,
            sink_check_timeout: None,
            keep_delivered: None,
            keep_dead: None,
        }
    }
}

/// A listen address, or `false` to disable the server.
#[derive(Debug, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(crate) struct Listen(pub(crate) Option<String>);

impl TryFrom<toml::Value> for Listen {
    type Error = &'static str;

    fn try_from(value: toml::Value) -> Result<Self, &'static str> {
        match value {
            toml::Value::String(address) => Ok(Self(Some(address))),
            toml::Value::Boolean(false) => Ok(Self(None)),
            _ => Err("expected an address such as \"127.0.0.1:9464\", or false"),
        }
    }
}

/// A duration such as `10s` or `2 min`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Time(pub(crate) Duration);

impl TryFrom<String> for Time {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let time = humantime::parse_duration(&text);
        time.map(Self)
            .map_err(|_| "expected a duration such as \"10s\"".to_owned())
    }
}

/// A configuration error and its position in the file.
#[derive(Debug)]
pub(crate) struct Wrong {
    pub(crate) at: Option<Range<usize>>,
    pub(crate) what: String,
}

impl Wrong {
    pub(crate) fn new(at: Range<usize>, what: impl Into<String>) -> Self {
        Self {
            at: Some(at),
            what: what.into(),
        }
    }
}

impl From<toml::de::Error> for Wrong {
    /// Omits the offending line, which may contain a password.
    fn from(error: toml::de::Error) -> Self {
        Self {
            at: error.span(),
            what: error.message().to_owned(),
        }
    }
}

impl Config {
    /// Parses a configuration and expands the environment variables in its values. An error starts with its line number, if it has
    /// one.
    pub(crate) async fn read(text: &str, variables: &mut Variables) -> Result<Self, String> {
        let read = Self::parse(text, variables).await;
        read.map_err(|wrong| {
            let line = wrong.at.map(|at| {
                let before = text.get(..at.start).unwrap_or(text);
                1 + before.matches('\n').count()
            });
            let what = variables.hidden_in(&wrong.what);
            match line {
                Some(line) => format!("line {line}: {what}"),
                None => what,
            }
        })
    }

    async fn parse(text: &str, variables: &mut Variables) -> Result<Self, Wrong> {
        let mut table = DeTable::parse(text)?;
        variables.put_into(table.get_mut())?;
        let (mut relay, mut forward, mut receive) = (Settings::default(), None, None);
        let mut destinations = BTreeMap::new();
        for (key, value) in table.into_inner() {
            match key.get_ref().as_ref() {
                "relay" => relay = Settings::deserialize(ValueDeserializer::from(value))?,
                "forward" => forward = Some(value),
                "receive" => receive = Some(value),
                kind if destination::KINDS.contains(&kind) => {
                    let at = value.span();
                    let DeValue::Table(named) = value.into_inner() else {
                        let what = format!("give the destination a name: [{kind}.NAME]");
                        return Err(Wrong::new(at, what));
                    };
                    for (name, settings) in named {
                        let name = format!("{kind}.{}", name.get_ref());
                        let at = settings.span();
                        if !matches!(settings.get_ref(), DeValue::Table(_)) {
                            let what = format!("give the destination a name: [{kind}.NAME]");
                            return Err(Wrong::new(at, what));
                        }
                        let opened = destination::open(kind, &name, settings).await?;
                        destinations.insert(name, opened);
                    }
                }
                other => {
                    let what = format!(
                        "unknown table `{other}`; expected one of forward, receive, relay, {}",
                        destination::KINDS.join(", ")
                    );
                    return Err(Wrong::new(key.span(), what));
                }
            }
        }
        let forward = forward.ok_or_else(|| Wrong {
            at: None,
            what: "the [forward] table is missing; it maps topics to destinations".to_owned(),
        })?;
        let patterns = patterns(forward, &destinations)?;
        let sources = match receive {
            Some(table) => Sources::parse(table, &patterns).await?,
            None => Sources::default(),
        };
        Ok(Self {
            name: relay.name.clone().unwrap_or_else(|| text.to_owned()),
            relay,
            patterns,
            sources,
        })
    }
}

/// Parses `[forward]`, which maps each topic or prefix to a destination's name or to `false`. `{ to = .., ordered = true }` keeps the
/// messages of each key in order.
fn patterns(
    table: Spanned<DeValue<'_>>,
    destinations: &BTreeMap<String, Destination>,
) -> Result<Patterns<Target>, Wrong> {
    let at = table.span();
    let DeValue::Table(table) = table.into_inner() else {
        return Err(Wrong::new(
            at,
            "[forward] must be a table with entries of the form \"TOPIC\" = \"DESTINATION\"",
        ));
    };
    let mut patterns = Patterns::default();
    for (pattern, target) in table {
        let (pattern_at, target_at) = (pattern.span(), target.span());
        let target = match target.into_inner() {
            DeValue::Boolean(false) => None,
            DeValue::String(name) => Some(Target {
                to: named(&name, target_at, destinations)?,
                is_ordered: false,
            }),
            DeValue::Table(line) if line.contains_key("to") => {
                let line = Spanned::new(target_at.clone(), DeValue::Table(line));
                let Line { to, ordered } = settings(line)?;
                Some(Target {
                    to: named(&to, target_at, destinations)?,
                    is_ordered: ordered,
                })
            }
            // Without quotes, TOML reads `orders.placed = ..` as a nested table.
            DeValue::Table(_) => {
                let what = "a topic that contains dots must be quoted: \"orders.placed\" = \"kafka.events\"";
                return Err(Wrong::new(pattern_at, what));
            }
            _ => {
                let what = "expected the name of a destination such as \"kafka.events\", or false";
                return Err(Wrong::new(target_at, what));
            }
        };
        if pattern.get_ref() == UNROUTED && target.is_some() {
            let what = format!(
                "{UNROUTED} holds raw records and cannot be forwarded; add their topics to the `topics` of their source"
            );
            return Err(Wrong::new(pattern_at, what));
        }
        let added = patterns.add(pattern.get_ref(), target);
        added.map_err(|what| Wrong::new(pattern_at, what))?;
    }
    if patterns.is_empty() {
        return Err(Wrong::new(at, "[forward] has no entry with a destination"));
    }
    Ok(patterns)
}

/// The long form of an entry in `[forward]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    to: String,
    #[serde(default)]
    ordered: bool,
}

fn named(
    name: &str,
    at: Range<usize>,
    destinations: &BTreeMap<String, Destination>,
) -> Result<Destination, Wrong> {
    destinations.get(name).cloned().ok_or_else(|| {
        let known = destinations.keys().map(String::as_str);
        let known = known.collect::<Vec<_>>().join(", ");
        let what = if known.is_empty() {
            format!("unknown destination {name:?}; define it in a table such as [kafka.events]")
        } else {
            format!("unknown destination {name:?}; expected one of {known}")
        };
        Wrong::new(at, what)
    })
}

/// Reads a table of settings.
pub(crate) fn settings<'de, T: Deserialize<'de>>(table: Spanned<DeValue<'de>>) -> Result<T, Wrong> {
    Ok(T::deserialize(ValueDeserializer::from(table))?)
}
