//! `[receive.NAME.nats]`.

use outbox::source::Options;
use outbox_nats::NatsSource;
use serde::Deserialize;

use super::AnySource;
use crate::relay::destination::nats::Connection;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    url: String,
    stream: String,
    /// The name of the durable consumer.
    consumer: String,
    /// The subject to read, which may contain wildcards.
    filter: Option<String>,
    user: Option<String>,
    password: Option<String>,
    token: Option<String>,
    credentials_file: Option<String>,
}

impl Settings {
    pub(super) async fn open(self, options: Options) -> Result<Box<dyn AnySource>, String> {
        let connection = Connection {
            url: self.url,
            user: self.user,
            password: self.password,
            token: self.token,
            credentials_file: self.credentials_file,
        };
        let client = connection.client().await?;
        let mut source = NatsSource::new(options, client, self.stream, self.consumer);
        if let Some(subject) = self.filter {
            source = source.filter(subject);
        }
        Ok(Box::new(source))
    }
}
