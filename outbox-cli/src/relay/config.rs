//! The file that `outbox relay` reads: `[forward]` says which topics go where, a table such as `[kafka.events]` describes a
//! destination, and `[relay]` has the rest. What is wrong in it is told with its line.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use serde::Deserialize;
use toml::{
    Spanned,
    de::{DeTable, DeValue, ValueDeserializer},
};

use super::{
    destination::{self, Destination},
    patterns::Patterns,
    variables::Variables,
};

/// What the file says.
pub(crate) struct Config {
    /// Relays of one name are copies of each other: by default those of the same file.
    pub(crate) name: String,
    pub(crate) relay: Settings,
    pub(crate) patterns: Patterns<Target>,
}

/// Where a line sends its topics.
pub(crate) struct Target {
    pub(crate) to: Destination,
    /// One message of a key at a time.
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
            sink_check_timeout: None,
            keep_delivered: None,
            keep_dead: None,
        }
    }
}

/// An address, or nowhere by `false`.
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

/// A time such as `10s` or `2 min`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Time(pub(crate) Duration);

impl TryFrom<String> for Time {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let time = humantime::parse_duration(&text);
        time.map(Self)
            .map_err(|_| "expected a time such as \"10s\"".to_owned())
    }
}

/// What is wrong, and where in the text.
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
    /// Without the line itself, which may hold a password.
    fn from(error: toml::de::Error) -> Self {
        Self {
            at: error.span(),
            what: error.message().to_owned(),
        }
    }
}

impl Config {
    /// Reads the text of a file, and puts variables of the environment into its values. An error begins with the number of
    /// its line.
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
        let (mut relay, mut forward) = (Settings::default(), None);
        let mut destinations = BTreeMap::new();
        for (key, value) in table.into_inner() {
            match key.get_ref().as_ref() {
                "relay" => relay = Settings::deserialize(ValueDeserializer::from(value))?,
                "forward" => forward = Some(value),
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
                        "unknown table `{other}`; there are forward, relay, {}",
                        destination::KINDS.join(", ")
                    );
                    return Err(Wrong::new(key.span(), what));
                }
            }
        }
        let forward = forward.ok_or_else(|| Wrong {
            at: None,
            what: "there is no table [forward], which says what goes where".to_owned(),
        })?;
        Ok(Self {
            name: relay.name.clone().unwrap_or_else(|| text.to_owned()),
            relay,
            patterns: patterns(forward, &destinations)?,
        })
    }
}

/// The table `[forward]`: topics or beginnings of topics, each with the name of its destination, or `false`.
/// `{ to = .., ordered = true }` keeps the order of keys.
fn patterns(
    table: Spanned<DeValue<'_>>,
    destinations: &BTreeMap<String, Destination>,
) -> Result<Patterns<Target>, Wrong> {
    let at = table.span();
    let DeValue::Table(table) = table.into_inner() else {
        return Err(Wrong::new(
            at,
            "[forward] has lines of \"TOPIC\" = \"DESTINATION\"",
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
            // `orders.placed = ..` without quotes is a table in a table.
            DeValue::Table(_) => {
                let what =
                    "a topic with dots stands in quotes: \"orders.placed\" = \"kafka.events\"";
                return Err(Wrong::new(pattern_at, what));
            }
            _ => {
                let what = "expected the name of a destination such as \"kafka.events\", or false";
                return Err(Wrong::new(target_at, what));
            }
        };
        let added = patterns.add(pattern.get_ref(), target);
        added.map_err(|what| Wrong::new(pattern_at, what))?;
    }
    if patterns.is_empty() {
        return Err(Wrong::new(at, "[forward] sends nothing anywhere"));
    }
    Ok(patterns)
}

/// A line of `[forward]` that says more than a name.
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
            format!(
                "there is no destination {name:?}: no table such as [kafka.events] describes one"
            )
        } else {
            format!("there is no destination {name:?}; there are {known}")
        };
        Wrong::new(at, what)
    })
}

/// Reads a table of settings.
pub(crate) fn settings<'de, T: Deserialize<'de>>(table: Spanned<DeValue<'de>>) -> Result<T, Wrong> {
    Ok(T::deserialize(ValueDeserializer::from(table))?)
}
