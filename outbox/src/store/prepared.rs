//! An outbox's settings, and the SQL that is rendered from them.

use std::{sync::Arc, time::Duration};

use tokio::sync::broadcast;

use super::{Table, Written, by_text};
use crate::seal::Sealer;

/// The settings of an outbox. [`OutboxBuilder`](crate::OutboxBuilder) documents each of them.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) table: Table,
    pub(crate) max_payload: usize,
    pub(crate) max_headers: usize,
    pub(crate) publish_timeout: Duration,
    pub(crate) transaction_pooling: bool,
    pub(crate) wake: bool,
    /// `None` uses the default for the database.
    pub(crate) strict: Option<bool>,
    pub(crate) captured: bool,
    /// The environment that the tables must belong to. If it is `None`, relays read it from the process's environment variables.
    pub(crate) environment: Option<String>,
    pub(crate) seal: Option<Sealer>,
}

impl Settings {
    /// The name of the first setting that differs.
    pub(crate) fn difference(&self, other: &Self) -> Option<&'static str> {
        let Self {
            table,
            max_payload,
            max_headers,
            publish_timeout,
            transaction_pooling,
            wake,
            strict,
            captured,
            environment,
            seal: _,
        } = self;
        let compared = [
            ("table", *table == other.table),
            ("max_payload", *max_payload == other.max_payload),
            ("max_headers", *max_headers == other.max_headers),
            ("publish_timeout", *publish_timeout == other.publish_timeout),
            (
                "transaction_pooling",
                *transaction_pooling == other.transaction_pooling,
            ),
            ("captured", *captured == other.captured),
            ("wake", *wake == other.wake),
            ("strict", *strict == other.strict),
            ("environment", *environment == other.environment),
            ("seal", self.has_seal_of(other)),
        ];
        compared
            .into_iter()
            .find_map(|(name, is_equal)| (!is_equal).then_some(name))
    }

    /// Whether neither has a seal, or each seal opens the other's payloads.
    pub(crate) fn has_seal_of(&self, other: &Self) -> bool {
        match (&self.seal, &other.seal) {
            (Some(seal), Some(other)) => {
                seal.opens_payloads_of(other) && other.opens_payloads_of(seal)
            }
            (seal, other) => seal.is_none() && other.is_none(),
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            table: Table::default(),
            max_payload: 1024 * 1024,
            max_headers: 1024 * 1024,
            publish_timeout: Duration::from_secs(30),
            transaction_pooling: false,
            wake: true,
            strict: None,
            captured: false,
            environment: None,
            seal: None,
        }
    }
}

/// An outbox that is ready for use in any database. It is cheap to clone, and holds no connection.
#[derive(Debug, Clone)]
pub(crate) struct Prepared(Arc<Inner>);

/// A relay that misses more writes than this looks at all of its topics.
const UNREAD_WRITES: usize = 32;

#[derive(Debug)]
struct Inner {
    settings: Settings,
    by_text: by_text::Statements,
    #[cfg(feature = "mysql")]
    mysql: super::mysql::Statements,
    #[cfg(feature = "postgres")]
    postgres: super::postgres::Statements,
    #[cfg(feature = "sqlite")]
    sqlite: super::sqlite::Statements,
    /// Signals each publish in this process, for databases without notifications.
    published: broadcast::Sender<Written>,
}

impl Prepared {
    pub(crate) fn new(settings: Settings) -> Self {
        Self(Arc::new(Inner {
            #[cfg(feature = "mysql")]
            mysql: super::mysql::Statements::new(&settings),
            #[cfg(feature = "postgres")]
            postgres: super::postgres::Statements::new(&settings),
            #[cfg(feature = "sqlite")]
            sqlite: super::sqlite::Statements::new(&settings),
            by_text: by_text::Statements::new(&settings),
            published: broadcast::Sender::new(UNREAD_WRITES),
            settings,
        }))
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    #[cfg(feature = "mysql")]
    pub(super) fn mysql(&self) -> &super::mysql::Statements {
        &self.0.mysql
    }

    #[cfg(feature = "postgres")]
    pub(super) fn postgres(&self) -> &super::postgres::Statements {
        &self.0.postgres
    }

    #[cfg(feature = "sqlite")]
    pub(super) fn sqlite(&self) -> &super::sqlite::Statements {
        &self.0.sqlite
    }

    pub(super) fn by_text(&self) -> &by_text::Statements {
        &self.0.by_text
    }

    /// Subscribes to the writes of this process, unless the application has turned `wake` off.
    #[cfg(any(feature = "mysql", feature = "sqlite"))]
    pub(super) fn published(&self) -> Option<broadcast::Receiver<Written>> {
        self.settings().wake.then(|| self.0.published.subscribe())
    }

    pub(super) fn tell_relays(&self, written: Written) {
        // This fails only if no relay in this process has subscribed.
        let _ = self.0.published.send(written);
    }
}
