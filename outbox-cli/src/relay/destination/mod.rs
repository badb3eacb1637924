//! The destinations that a configuration can define, with one module for each kind.

#[cfg(feature = "sns")]
pub(super) mod aws;
#[cfg(feature = "sns")]
mod aws_http;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "kafka")]
pub(super) mod kafka;
#[cfg(feature = "nats")]
pub(super) mod nats;
#[cfg(feature = "rabbitmq")]
pub(super) mod rabbitmq;
#[cfg(feature = "redis")]
pub(super) mod redis;
#[cfg(any(
    feature = "kafka",
    feature = "nats",
    feature = "rabbitmq",
    feature = "redis",
    feature = "sns"
))]
pub(super) mod template;

use std::{
    collections::HashSet,
    fmt,
    sync::{Arc, OnceLock},
};

use futures_util::future::BoxFuture;
use outbox::{
    HandlerError,
    sink::{Outgoing, Sink},
};
use parking_lot::Mutex;
use toml::{Spanned, de::DeValue};

use super::{config::Wrong, schemas::Schemas};

/// All kinds of destination, including those that this build does not support.
pub(crate) const KINDS: [&str; 7] = ["http", "kafka", "nats", "rabbitmq", "redis", "sns", "sqs"];

/// The topic with which a destination is tried if no real one is known.
pub(super) const PROBE: &str = "outbox-probe";

/// A sink of any kind, with its name in the configuration.
#[derive(Clone)]
pub(crate) struct Destination(Arc<Inner>);

struct Inner {
    name: String,
    sink: Box<dyn AnySink>,
    /// Topics whose destination needs no further check. A replacement relay must not fail to start because the destination of one of
    /// them has since disappeared.
    checked: Mutex<HashSet<String>>,
    schemas: OnceLock<Arc<Schemas>>,
}

/// A type-erased [`Sink`].
trait AnySink: Send + Sync {
    fn batch(&self) -> usize;
    fn check<'s>(&'s self, topic: &'s str) -> BoxFuture<'s, Result<(), HandlerError>>;
    fn deliver(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, ()>;

    /// Tries the connection without a real topic, so an error about a missing topic or queue means nothing.
    fn probe(&self) -> BoxFuture<'_, Result<(), HandlerError>> {
        self.check(PROBE)
    }
}

impl<K: Sink> AnySink for K {
    fn batch(&self) -> usize {
        Sink::batch(self)
    }

    fn check<'s>(&'s self, topic: &'s str) -> BoxFuture<'s, Result<(), HandlerError>> {
        Box::pin(Sink::check(self, topic))
    }

    fn deliver(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, ()> {
        Box::pin(Sink::deliver(self, messages))
    }
}

/// Creates the destination that a table defines. It connects in the background.
pub(crate) async fn open(
    kind: &str,
    name: &str,
    settings: Spanned<DeValue<'_>>,
) -> Result<Destination, Wrong> {
    let at = settings.span();
    let sink: Result<Box<dyn AnySink>, String> = match kind {
        #[cfg(feature = "http")]
        "http" => super::config::settings::<http::Settings>(settings)?.open(),
        #[cfg(feature = "kafka")]
        "kafka" => super::config::settings::<kafka::Settings>(settings)?.open(),
        #[cfg(feature = "nats")]
        "nats" => {
            super::config::settings::<nats::Settings>(settings)?
                .open()
                .await
        }
        #[cfg(feature = "rabbitmq")]
        "rabbitmq" => super::config::settings::<rabbitmq::Settings>(settings)?.open(),
        #[cfg(feature = "redis")]
        "redis" => super::config::settings::<redis::Settings>(settings)?.open(),
        #[cfg(feature = "sns")]
        "sns" => {
            super::config::settings::<aws::Topic>(settings)?
                .open()
                .await
        }
        #[cfg(feature = "sns")]
        "sqs" => {
            super::config::settings::<aws::Queue>(settings)?
                .open()
                .await
        }
        _ => Err(unsupported(kind)),
    };
    Ok(Destination(Arc::new(Inner {
        name: name.to_owned(),
        sink: sink.map_err(|what| Wrong::new(at, what))?,
        checked: Mutex::default(),
        schemas: OnceLock::new(),
    })))
}

/// The error for a kind of destination or source whose feature is not enabled.
pub(super) fn unsupported(kind: &str) -> String {
    let feature = if kind == "sqs" { "sns" } else { kind };
    format!("this build does not support {kind}; reinstall the command with `--features {feature}`")
}

/// The kind in a destination's name, which is one of [`KINDS`].
pub(super) fn kind_of(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

impl Destination {
    /// One of [`KINDS`].
    pub(crate) fn kind(&self) -> &str {
        kind_of(&self.0.name)
    }

    /// Tries the connection for a dry run.
    pub(crate) async fn probe(&self) -> Result<(), HandlerError> {
        self.0.sink.probe().await
    }

    /// Skips the startup check for this topic. If its destination is missing, its messages wait and `/health` reports why.
    pub(crate) fn trust(&self, topic: &str) {
        self.checked().insert(topic.to_owned());
    }

    /// Dead-letters the messages that break these schemas, instead of sending them.
    pub(super) fn validate_with(&self, schemas: Arc<Schemas>) {
        self.0.schemas.get_or_init(|| schemas);
    }

    fn checked(&self) -> parking_lot::MutexGuard<'_, HashSet<String>> {
        self.0.checked.lock()
    }
}

impl Sink for Destination {
    fn name(&self) -> String {
        self.0.name.clone()
    }

    fn batch(&self) -> usize {
        self.0.sink.batch()
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        if self.checked().contains(topic) {
            return Ok(());
        }
        self.0.sink.check(topic).await?;
        self.trust(topic);
        Ok(())
    }

    async fn deliver(&self, mut messages: Vec<Outgoing>) {
        if let Some(schemas) = self.0.schemas.get() {
            messages = messages
                .into_iter()
                .filter_map(|message| schemas.admit(message))
                .collect();
        }
        if !messages.is_empty() {
            self.0.sink.deliver(messages).await;
        }
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.name)
    }
}
