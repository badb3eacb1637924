//! The sources that a configuration can define. A table `[receive.NAME]` has the settings that all sources share, and one subtable that
//! is named after the kind of source.

mod common;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "redis")]
mod redis;
#[cfg(feature = "sns")]
mod sqs;

use std::ops::Range;

use futures_util::future::BoxFuture;
use outbox::source::{Options, Source, SourceError};
use toml::{Spanned, de::DeValue};

use self::common::Common;
use super::{
    assemble::Builder,
    config::{Target, Wrong, settings},
    destination::unsupported,
    patterns::Patterns,
};
use crate::{config::Variables, show::table};

/// All kinds of source, including those that this build does not support.
const KINDS: [&str; 6] = ["http", "kafka", "nats", "rabbitmq", "redis", "sqs"];

const UNNAMED: &str = "give the source a name: [receive.NAME]";

/// The table `[receive]`.
#[derive(Default)]
pub(crate) struct Sources {
    entries: Vec<Entry>,
    #[cfg_attr(
        not(feature = "http"),
        expect(dead_code, reason = "only webhooks have a size limit of their own")
    )]
    max_payload: usize,
    /// Describes settings that disagree.
    pub(crate) warnings: Vec<String>,
    #[cfg(feature = "http")]
    pub(crate) webhooks: http::Webhooks,
}

struct Entry {
    name: String,
    kind: &'static str,
    topics: Vec<String>,
    source: Box<dyn AnySource>,
}

/// A type-erased [`Source`].
trait AnySource: Send + Sync {
    fn add_to(&self, builder: Builder, topics: &[String]) -> Builder;
    fn check(&self) -> BoxFuture<'_, Result<(), SourceError>>;
}

impl<S: Source> AnySource for S {
    fn add_to(&self, builder: Builder, topics: &[String]) -> Builder {
        builder.receive(self.clone(), topics)
    }

    fn check(&self) -> BoxFuture<'_, Result<(), SourceError>> {
        Box::pin(self.check_connection())
    }
}

impl Sources {
    /// Creates the sources. They read nothing until a relay runs.
    pub(crate) async fn parse(
        table: Spanned<DeValue<'_>>,
        patterns: &Patterns<Target>,
        max_payload: usize,
    ) -> Result<Self, Wrong> {
        let mut sources = Self {
            max_payload,
            ..Self::default()
        };
        for source in split(table)? {
            let Tables {
                name,
                at,
                kind,
                common,
                of_kind,
            } = source?;
            let common: Common = settings(common)?;
            let topics = common.topics(kind, patterns)?;
            let options = common.options(&name);
            options
                .check()
                .map_err(|error| Wrong::new(at, error.to_string()))?;
            let source = sources.open(kind, of_kind, options, &topics).await?;
            sources.entries.push(Entry {
                name,
                kind,
                topics,
                source,
            });
        }
        Ok(sources)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The topics of all sources.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &String> {
        self.entries.iter().flat_map(|entry| &entry.topics)
    }

    /// Makes a relay receive from all sources.
    pub(crate) fn add_to(&self, builder: Builder) -> Builder {
        let entries = self.entries.iter();
        entries.fold(builder, |builder, entry| {
            entry.source.add_to(builder, &entry.topics)
        })
    }

    /// Tries the login of each source, for a dry run.
    pub(crate) fn checks(
        &self,
    ) -> impl Iterator<Item = (&str, BoxFuture<'_, Result<(), SourceError>>)> {
        self.entries
            .iter()
            .map(|entry| (&*entry.name, entry.source.check()))
    }

    /// Lists the sources for a dry run.
    pub(crate) fn table(&self) -> String {
        let rows = self.entries.iter().map(|entry| {
            vec![
                entry.name.clone(),
                entry.kind.to_owned(),
                entry.topics.join(", "),
            ]
        });
        table(&["SOURCE", "KIND", "TOPICS"], rows)
    }

    #[cfg_attr(
        not(feature = "http"),
        expect(unused_variables, reason = "only webhooks need the topics")
    )]
    async fn open(
        &mut self,
        kind: &str,
        table: Spanned<DeValue<'_>>,
        options: Options,
        topics: &[String],
    ) -> Result<Box<dyn AnySource>, Wrong> {
        let at = table.span();
        let source = match kind {
            #[cfg(feature = "http")]
            "http" => settings::<http::Settings>(table)?.open(options, topics, self),
            #[cfg(feature = "kafka")]
            "kafka" => settings::<kafka::Settings>(table)?.open(options),
            #[cfg(feature = "nats")]
            "nats" => settings::<nats::Settings>(table)?.open(options).await,
            #[cfg(feature = "rabbitmq")]
            "rabbitmq" => settings::<rabbitmq::Settings>(table)?.open(options),
            #[cfg(feature = "redis")]
            "redis" => settings::<redis::Settings>(table)?.open(options),
            #[cfg(feature = "sns")]
            "sqs" => settings::<sqs::Settings>(table)?.open(options).await,
            _ => Err(unsupported(kind)),
        };
        source.map_err(|what| Wrong::new(at, what))
    }
}

/// Returns each source's name with each of its topics, without reading the settings of its broker.
pub(super) fn topics(
    table: Spanned<DeValue<'_>>,
    patterns: &Patterns<Target<String>>,
    variables: &mut Variables,
) -> Result<Vec<(String, String)>, Wrong> {
    let mut all = Vec::new();
    for source in split(table)? {
        let mut source = source?;
        variables.put_into_value(&mut source.common)?;
        let topics = settings::<Common>(source.common)?.topics(source.kind, patterns)?;
        all.extend(topics.into_iter().map(|topic| (source.name.clone(), topic)));
    }
    Ok(all)
}

/// The unparsed settings of one source.
struct Tables<'t> {
    name: String,
    at: Range<usize>,
    kind: &'static str,
    common: Spanned<DeValue<'t>>,
    of_kind: Spanned<DeValue<'t>>,
}

/// Splits `[receive]` into its sources.
fn split(
    table: Spanned<DeValue<'_>>,
) -> Result<impl Iterator<Item = Result<Tables<'_>, Wrong>>, Wrong> {
    let at = table.span();
    let DeValue::Table(named) = table.into_inner() else {
        return Err(Wrong::new(at, UNNAMED));
    };
    // Checked first, because `nats.url = ..` directly under `[receive]` looks like a source named `nats`.
    if let Some(setting) = named.values().find(|value| !value.get_ref().is_table()) {
        return Err(Wrong::new(setting.span(), UNNAMED));
    }
    Ok(named.into_iter().map(|(name, mut common)| {
        let at = name.span();
        let name = name.into_inner().into_owned();
        let Some((kind, of_kind)) = take_kind(common.get_mut()) else {
            let kinds = KINDS.join(", ");
            let what = format!(
                "source {name:?} needs the settings of exactly one of {kinds}, such as `nats.url`"
            );
            return Err(Wrong::new(at, what));
        };
        Ok(Tables {
            name,
            at,
            kind,
            common,
            of_kind,
        })
    }))
}

/// Removes the subtable of a source's kind. Returns `None` unless there is exactly one.
fn take_kind<'t>(source: &mut DeValue<'t>) -> Option<(&'static str, Spanned<DeValue<'t>>)> {
    let DeValue::Table(source) = source else {
        return None;
    };
    let mut kinds = KINDS
        .into_iter()
        .filter_map(|kind| Some((kind, source.remove(kind)?)));
    kinds
        .next()
        .filter(|(_, table)| table.get_ref().is_table() && kinds.next().is_none())
}
