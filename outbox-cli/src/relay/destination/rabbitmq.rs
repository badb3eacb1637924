//! `[rabbitmq.NAME]`.

use outbox_rabbitmq::RabbitMq;
use serde::Deserialize;

use super::{AnySink, template::Template};
use crate::relay::tls::Tls;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    url: String,
    exchange: Option<String>,
    routing_key: Option<Template>,
    /// The largest payload that the server accepts, in bytes.
    max_size: Option<usize>,
    tls: Option<Tls>,
}

impl Settings {
    pub(super) fn open(self) -> Result<Box<dyn AnySink>, String> {
        check_url(&self.url)?;
        let mut rabbitmq = RabbitMq::new(self.url);
        if let Some(tls) = self.tls {
            rabbitmq = rabbitmq.tls(tls.client()?);
        }
        if let Some(exchange) = self.exchange {
            rabbitmq = rabbitmq.exchange(exchange);
        }
        if let Some(key) = self.routing_key {
            rabbitmq = rabbitmq.routing_key(move |topic| key.of(topic));
        }
        if let Some(bytes) = self.max_size {
            rabbitmq = rabbitmq.max_size(bytes);
        }
        Ok(Box::new(rabbitmq))
    }
}

pub(crate) fn check_url(url: &str) -> Result<(), String> {
    if !["amqp://", "amqps://"]
        .iter()
        .any(|scheme| url.starts_with(scheme))
    {
        return Err("`url` must start with amqp:// or amqps://".to_owned());
    }
    Ok(())
}
