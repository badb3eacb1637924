//! Reads only the routes of a configuration, for `outbox describe --relay`.
//!
//! The settings of destinations and brokers are skipped, so this needs none of their secrets and opens no connection.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use outbox_contracts::{build::ReadyMadeRelay, service::Entry};
use toml::de::DeTable;

use super::{forward, schedule, unknown_table};
use crate::{
    config::{ConfigFile, Variables, Wrong},
    failure::Failure,
    relay::{destination, source},
};

/// Returns the forwards and sources, and the topics that the relay publishes on a schedule.
pub(crate) fn read_routes(path: &Path) -> Result<(ReadyMadeRelay, BTreeSet<String>), Failure> {
    let file = ConfigFile::read(path)?;
    let mut variables = Variables::default();
    parse(&file.text, &mut variables).map_err(|wrong| file.failure(wrong, &variables))
}

fn parse(
    text: &str,
    variables: &mut Variables,
) -> Result<(ReadyMadeRelay, BTreeSet<String>), Wrong> {
    let mut tables = DeTable::parse(text)?.into_inner();
    let mut destinations = BTreeMap::new();
    for (key, value) in tables.iter_mut() {
        match key.get_ref().as_ref() {
            "forward" | "schedule" => variables.put_into_value(value)?,
            "receive" | "relay" | "web" => {}
            kind if destination::KINDS.contains(&kind) => {
                let names = value
                    .get_ref()
                    .as_table()
                    .into_iter()
                    .flat_map(DeTable::keys);
                let names = names.map(|name| format!("{kind}.{}", name.get_ref()));
                destinations.extend(names.map(|name| (name.clone(), name)));
            }
            other => return Err(unknown_table(other, key.span())),
        }
    }
    let table = tables.remove("forward").ok_or_else(forward::missing)?;
    let (patterns, _) = forward::parse(table, &destinations, text)?;
    let mut relay = ReadyMadeRelay::default();
    for (pattern, target) in patterns.entries() {
        let outputs = target.iter().flat_map(|target| &target.outputs);
        let entries = outputs.map(|output| entry(&output.to, output.subscriber.clone()));
        relay.forwards.insert(pattern, entries.collect());
    }
    if let Some(table) = tables.remove("receive") {
        for (name, topic) in source::topics(table, &patterns, variables)? {
            relay
                .sources
                .entry(topic)
                .or_default()
                .push(entry(&name, None));
        }
    }
    let schedules = tables
        .remove("schedule")
        .map(|tables| schedule::parse(tables, &patterns));
    Ok((relay, schedules.transpose()?.unwrap_or_default().topics))
}

fn entry(name: &str, subscriber: Option<String>) -> Entry {
    Entry {
        name: name.to_owned(),
        subscriber,
        converts: false,
        sends: None,
    }
}
