//! The configuration file of `outbox relay`. `[forward]` maps topics to destinations, a table such as `[kafka.events]` defines a
//! destination, `[receive.NAME]` defines a source, `[[schedule]]` a recurring message, and `[relay]` holds the other settings.
//! `[web]` turns on the web page. Errors include their line number.

mod forward;
mod relay;
mod routes;
mod schedule;
mod values;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use outbox::__private::Service;
use serde::Deserialize;
use toml::de::{DeTable, DeValue, ValueDeserializer};

pub(crate) use self::{
    forward::{Output, Target},
    relay::Listen,
    routes::read_routes,
    values::Time,
};
use self::{relay::Settings, schedule::Schedules};
use super::{
    destination::{self, Destination},
    patterns::Patterns,
    source::Sources,
    tls::ignored,
};
pub(crate) use crate::config::{Wrong, settings};
#[cfg(feature = "web")]
use crate::web::Page;
use crate::{
    config::{Variables, line_at},
    database::MAX_PAYLOAD,
};

/// The parsed configuration.
pub(crate) struct Config {
    pub(crate) service: Service,
    pub(crate) relay: Settings,
    pub(crate) destinations: BTreeMap<String, Destination>,
    pub(crate) patterns: Patterns<Target>,
    /// The line number of each entry in `[forward]`.
    pub(crate) lines: BTreeMap<String, usize>,
    /// The topics that the files of `--schemas` declare as ordered.
    pub(crate) ordered_by_schema: BTreeSet<String>,
    /// The expiries that `--schemas` declares, which apply to received messages.
    pub(crate) expiries: Vec<(String, outbox::__private::Expires)>,
    pub(crate) sources: Sources,
    pub(crate) schedules: Schedules,
    #[cfg(feature = "web")]
    pub(crate) page: Option<Page>,
    /// Describes each TLS option that has no effect.
    pub(crate) ignored_tls: Vec<String>,
}

impl Config {
    /// Parses a configuration and expands the environment variables in its values.
    pub(crate) async fn parse(text: &str, variables: &mut Variables) -> Result<Self, Wrong> {
        let mut table = DeTable::parse(text)?;
        #[cfg(feature = "web")]
        let page = Page::take(table.get_mut(), variables)?;
        variables.put_into(table.get_mut())?;
        let ignored_tls = ignored::in_file(table.get_ref()).into_iter();
        let mut ignored_tls = Vec::from_iter(
            ignored_tls.map(|(at, what)| format!("line {}: {what}", line_at(text, at))),
        );
        let mut relay = Settings::default();
        let mut forward = None;
        let mut receive = None;
        let mut destinations = BTreeMap::new();
        let mut schedules = None;
        for (key, value) in table.into_inner() {
            match key.get_ref().as_ref() {
                "relay" => relay = Settings::deserialize(ValueDeserializer::from(value))?,
                "forward" => forward = Some(value),
                "receive" => receive = Some(value),
                "schedule" => schedules = Some(value),
                #[cfg(not(feature = "web"))]
                "web" => {
                    let what = "this build has no web interface; remove [web], or reinstall the command with `--features web`";
                    return Err(Wrong::new(key.span(), what));
                }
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
                other => return Err(unknown_table(other, key.span())),
            }
        }
        let forward = forward.ok_or_else(forward::missing)?;
        let (patterns, lines) = forward::parse(forward, &destinations, text)?;
        let schedules = match schedules {
            Some(tables) => schedule::parse(tables, &patterns)?,
            None => Schedules::default(),
        };
        let sources = match receive {
            Some(table) => {
                Sources::parse(
                    table,
                    &patterns,
                    relay.max_payload.map_or(MAX_PAYLOAD, usize::from),
                )
                .await?
            }
            None => Sources::default(),
        };
        if let Some(url) = &relay.listener {
            ignored_tls.extend(ignored::in_database_url(url, "`listener`"));
        }
        #[cfg(feature = "web")]
        if let Some(page) = &page {
            page.refuse_same_port(relay.listen.port(), "/health and /metrics")?;
            #[cfg(feature = "http")]
            for address in sources.webhooks.addresses() {
                page.refuse_same_port(Some(address.port()), "a webhook source")?;
            }
        }
        Ok(Self {
            service: relay.service()?,
            relay,
            destinations,
            patterns,
            lines,
            ordered_by_schema: BTreeSet::new(),
            expiries: Vec::new(),
            sources,
            schedules,
            #[cfg(feature = "web")]
            page,
            ignored_tls,
        })
    }
}

fn unknown_table(name: &str, at: Range<usize>) -> Wrong {
    let kinds = destination::KINDS.join(", ");
    let what = format!(
        "unknown table `{name}`; expected one of forward, receive, relay, schedule, web, {kinds}"
    );
    Wrong::new(at, what)
}
