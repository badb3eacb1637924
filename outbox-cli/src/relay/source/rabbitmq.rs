//! `[receive.NAME.rabbitmq]`.

use outbox::source::Options;
use outbox_rabbitmq::RabbitMqSource;
use serde::Deserialize;

use super::AnySource;
use crate::relay::{destination::rabbitmq::check_url, tls::Tls};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    url: String,
    queue: String,
    /// The maximum number of unacknowledged records.
    prefetch: Option<std::num::NonZeroU16>,
    tls: Option<Tls>,
}

impl Settings {
    pub(super) fn open(self, options: Options) -> Result<Box<dyn AnySource>, String> {
        check_url(&self.url)?;
        let mut source = RabbitMqSource::new(options, self.url, self.queue);
        if let Some(tls) = self.tls {
            source = source.tls(tls.client()?);
        }
        if let Some(records) = self.prefetch {
            source = source.prefetch(records.get());
        }
        Ok(Box::new(source))
    }
}
