//! The table `[forward]`, which maps each topic or prefix to its destinations, or to `false`.

use std::{collections::BTreeMap, ops::Range};

use outbox::{
    sink::{Forward, Forwards},
    source::UNROUTED,
};
use serde::Deserialize;
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{
    Wrong, line_at, settings,
    values::{Backoff, Rate, Time},
};
use crate::relay::{destination::Destination, patterns::Patterns};

/// The destinations of an entry in `[forward]`.
pub(crate) struct Target<D = Destination> {
    /// Never empty.
    pub(crate) outputs: Vec<Output<D>>,
    /// Whether to send one message of a key at a time, if the entry says so.
    pub(crate) is_ordered: Option<bool>,
}

/// One destination of an entry.
pub(crate) struct Output<D = Destination> {
    pub(crate) to: D,
    pub(crate) subscriber: Option<String>,
    options: Options,
}

/// The long form of an entry, or of an item in its list.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Options {
    to: String,
    ordered: Option<bool>,
    subscriber: Option<toml::Value>,
    timeout: Option<Time>,
    max_attempts: Option<u32>,
    backoff: Option<Backoff>,
    concurrency: Option<u32>,
    rate: Option<Rate>,
    batch: Option<u32>,
}

/// An opened destination, or only its name if the relay is being described.
pub(super) trait Endpoint: Clone {
    /// Checks the settings of a forward to this destination.
    fn accept(&self, _: Forward) -> Result<(), outbox::Error> {
        Ok(())
    }
}

impl Endpoint for String {}

impl Endpoint for Destination {
    fn accept(&self, forward: Forward) -> Result<(), outbox::Error> {
        Forwards::new().forward(forward, self.clone()).map(drop)
    }
}

impl<D> Output<D> {
    /// The subscriber's name, which is empty for the unnamed one.
    pub(crate) fn name(&self) -> &str {
        self.subscriber.as_deref().unwrap_or_default()
    }

    /// Whether a concurrency or a rate is set.
    pub(crate) fn is_limited(&self) -> bool {
        self.options.concurrency.is_some() || self.options.rate.is_some()
    }

    pub(crate) fn apply(&self, mut forward: Forward) -> Forward {
        let options = &self.options;
        if let Some(name) = &self.subscriber {
            forward = forward.subscriber(name);
        }
        if let Some(Time(timeout)) = options.timeout {
            forward = forward.timeout(timeout);
        }
        if let Some(attempts) = options.max_attempts {
            forward = forward.max_attempts(attempts);
        }
        if let Some(Backoff(base, cap)) = options.backoff {
            forward = forward.backoff(base, cap);
        }
        if let Some(calls) = options.concurrency {
            forward = forward.concurrency(calls);
        }
        if let Some(Rate(messages, per)) = options.rate {
            forward = forward.rate(messages, per);
        }
        if let Some(messages) = options.batch {
            forward = forward.batch(messages);
        }
        forward
    }
}

impl Target {
    /// Whether one of the destinations gets the messages of this subscriber.
    pub(crate) fn serves(&self, subscriber: &str) -> bool {
        self.outputs
            .iter()
            .any(|output| output.name() == subscriber)
    }
}

/// The line number of each entry.
type Lines = BTreeMap<String, usize>;

pub(super) fn missing() -> Wrong {
    Wrong {
        at: None,
        what: "the [forward] table is missing; it maps topics to destinations".to_owned(),
    }
}

/// Returns the entries, and the line number of each. `text` is the whole file.
pub(super) fn parse<D: Endpoint>(
    table: Spanned<DeValue<'_>>,
    destinations: &BTreeMap<String, D>,
    text: &str,
) -> Result<(Patterns<Target<D>>, Lines), Wrong> {
    let at = table.span();
    let DeValue::Table(table) = table.into_inner() else {
        return Err(Wrong::new(
            at,
            "[forward] must be a table with entries of the form \"TOPIC\" = \"DESTINATION\"",
        ));
    };
    let mut patterns = Patterns::default();
    let mut lines = BTreeMap::new();
    for (pattern, value) in table {
        let pattern_at = pattern.span();
        let target = match value.get_ref() {
            DeValue::Boolean(false) => None,
            // Without quotes, TOML reads `orders.placed = ..` as a nested table.
            DeValue::Table(line)
                if !line.contains_key("to") && !text[value.span()].starts_with('{') =>
            {
                let what = "a topic that contains dots must be quoted: \"orders.placed\" = \"kafka.events\"";
                return Err(Wrong::new(pattern_at, what));
            }
            _ => Some(target(value, destinations)?),
        };
        lines.insert(
            pattern.get_ref().to_string(),
            line_at(text, pattern_at.start),
        );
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
    Ok((patterns, lines))
}

fn target<D: Endpoint>(
    value: Spanned<DeValue<'_>>,
    destinations: &BTreeMap<String, D>,
) -> Result<Target<D>, Wrong> {
    let at = value.span();
    let entry = long_form(value)?;
    let mut outputs = Vec::<Output<D>>::new();
    match entry.get("to").map(Spanned::get_ref) {
        Some(DeValue::Array(items)) => {
            for item in items.iter() {
                // The entry's settings are the defaults of its items.
                let mut merged = entry.clone();
                merged.remove("to");
                merged.extend(long_form(item.clone())?);
                let next = output(merged, item.span(), true, destinations)?;
                if outputs
                    .iter()
                    .any(|other| other.subscriber == next.subscriber)
                {
                    let what = "two destinations of this entry are the same subscriber; remove one, or give each its own `subscriber`";
                    return Err(Wrong::new(item.span(), what));
                }
                outputs.push(next);
            }
        }
        _ => outputs.push(output(entry, at.clone(), false, destinations)?),
    }
    if outputs.is_empty() {
        return Err(Wrong::new(
            at,
            "the list of destinations is empty; name a destination, or write false",
        ));
    }
    let has = |ordered| {
        outputs
            .iter()
            .any(|output| output.options.ordered == Some(ordered))
    };
    if has(true) && has(false) {
        let what = "a topic is ordered for all of its destinations or for none; give them the same `ordered`";
        return Err(Wrong::new(at, what));
    }
    Ok(Target {
        is_ordered: outputs.iter().find_map(|output| output.options.ordered),
        outputs,
    })
}

/// Turns a name or a list into `{ to = .. }`.
fn long_form(value: Spanned<DeValue<'_>>) -> Result<DeTable<'_>, Wrong> {
    let at = value.span();
    match value.get_ref() {
        DeValue::Table(table) => Ok(table.clone()),
        DeValue::String(_) | DeValue::Array(_) => {
            Ok(DeTable::from_iter([(Spanned::new(at, "to".into()), value)]))
        }
        _ => {
            let what = "expected the name of a destination such as \"kafka.events\", or false";
            Err(Wrong::new(at, what))
        }
    }
}

fn output<D: Endpoint>(
    table: DeTable<'_>,
    at: Range<usize>,
    is_listed: bool,
    destinations: &BTreeMap<String, D>,
) -> Result<Output<D>, Wrong> {
    let mut options: Options = settings(Spanned::new(at.clone(), DeValue::Table(table)))?;
    let subscriber = match options.subscriber.take() {
        // The name depends neither on the item's position nor on the list's length, so an edit cannot redirect a backlog.
        None => is_listed.then(|| options.to.clone()),
        Some(toml::Value::String(name)) => Some(name),
        Some(toml::Value::Boolean(false)) => None,
        Some(_) => return Err(Wrong::new(at, "`subscriber` must be a name, or false")),
    };
    let to = named(&options.to, at.clone(), destinations)?;
    let output = Output {
        to,
        subscriber,
        options,
    };
    // The settings are checked now, because a prefix may match its first topic long after the start.
    let sample = output.apply(Forward::topic("t", [1]));
    match output.to.accept(sample) {
        Ok(()) => Ok(output),
        Err(error) => Err(Wrong::new(at, error.to_string())),
    }
}

fn named<D: Clone>(
    name: &str,
    at: Range<usize>,
    destinations: &BTreeMap<String, D>,
) -> Result<D, Wrong> {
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
