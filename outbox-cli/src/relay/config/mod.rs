//! The configuration file of `outbox relay`. `[forward]` maps topics to destinations, a table such as `[kafka.events]` defines a
//! destination, `[receive.NAME]` defines a source, `[[schedule]]` a recurring message, and `[relay]` holds the other settings.
//! Errors include their line number.

mod forward;
mod relay;
mod schedule;
mod typography;
mod values;

use std::{collections::BTreeMap, ops::Range};

use serde::Deserialize;
use toml::{
    Spanned,
    de::{DeTable, DeValue, ValueDeserializer},
};

pub(crate) use self::{forward::Target, relay::Listen, values::Time};
use self::{relay::Settings, schedule::Schedules};
use super::{
    destination::{self, Destination},
    identity::{Identity, fingerprint},
    patterns::Patterns,
    source::Sources,
    tls::ignored,
    variables::Variables,
};

/// The parsed configuration.
pub(crate) struct Config {
    pub(crate) identity: Identity,
    pub(crate) relay: Settings,
    pub(crate) destinations: BTreeMap<String, Destination>,
    pub(crate) patterns: Patterns<Target>,
    /// The line number of each entry in `[forward]`.
    pub(crate) lines: BTreeMap<String, usize>,
    pub(crate) sources: Sources,
    pub(crate) schedules: Schedules,
    /// Describes each TLS option that has no effect.
    pub(crate) ignored_tls: Vec<String>,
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
        let mut what = error
            .message()
            .replace("expected f64", "expected a number without quotes");
        for rust in ["usize", "u32", "u64"] {
            what = what.replace(
                &format!("expected {rust}"),
                "expected a positive whole number without quotes",
            );
        }
        Self {
            at: error.span(),
            what,
        }
    }
}

impl Config {
    /// Parses a configuration and expands the environment variables in its values. An error starts with its line number, if it has
    /// one.
    pub(crate) async fn read(text: &str, variables: &mut Variables) -> Result<Self, String> {
        let text = &*typography::repaired(text);
        let read = Self::parse(text, variables).await;
        read.map_err(|wrong| {
            let line = wrong.at.map(|at| line_at(text, at.start));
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
        let ignored_tls = ignored::in_file(table.get_ref()).into_iter();
        let mut ignored_tls = Vec::from_iter(
            ignored_tls.map(|(at, what)| format!("line {}: {what}", line_at(text, at))),
        );
        let (mut relay, mut forward, mut receive) = (Settings::default(), None, None);
        let (mut destinations, mut schedules) = (BTreeMap::new(), None);
        let mut fingerprints = Vec::new();
        for (key, value) in table.into_inner() {
            match key.get_ref().as_ref() {
                "relay" => relay = Settings::deserialize(ValueDeserializer::from(value))?,
                "forward" => forward = Some(value),
                "receive" => receive = Some(value),
                "schedule" => schedules = Some(value),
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
                        fingerprints.push(fingerprint(&name, &settings)?);
                        let opened = destination::open(kind, &name, settings).await?;
                        destinations.insert(name, opened);
                    }
                }
                other => {
                    let what = format!(
                        "unknown table `{other}`; expected one of forward, receive, relay, schedule, {}",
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
        fingerprints.push(fingerprint("forward", &forward)?);
        let (patterns, lines) = forward::parse(forward, &destinations, text)?;
        let schedules = match schedules {
            Some(tables) => schedule::parse(tables, &patterns)?,
            None => Schedules::default(),
        };
        let sources = match receive {
            Some(table) => Sources::parse(table, &patterns).await?,
            None => Sources::default(),
        };
        if let Some(url) = &relay.listener {
            ignored_tls.extend(ignored::in_database_url(url, "`listener`"));
        }
        Ok(Self {
            identity: Identity::new(relay.name.clone(), &fingerprints),
            relay,
            destinations,
            patterns,
            lines,
            sources,
            schedules,
            ignored_tls,
        })
    }
}

/// The number of the line that contains this byte.
fn line_at(text: &str, offset: usize) -> usize {
    1 + text.get(..offset).unwrap_or(text).matches('\n').count()
}

/// Reads a table of settings.
pub(crate) fn settings<'de, T: Deserialize<'de>>(table: Spanned<DeValue<'de>>) -> Result<T, Wrong> {
    Ok(T::deserialize(ValueDeserializer::from(table))?)
}
