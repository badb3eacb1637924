//! `[nats.NAME]`.

use async_nats::{Client, ConnectOptions};
use outbox_nats::Nats;
use serde::Deserialize;

use super::{AnySink, template::Template};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// One address, or a comma-separated list of addresses in one cluster.
    url: String,
    subject: Option<Template>,
    user: Option<String>,
    password: Option<String>,
    token: Option<String>,
    /// The path of a file with a JWT and its key.
    credentials_file: Option<String>,
    /// Whether to check at startup that a stream stores each subject.
    check_stream: Option<bool>,
}

impl Settings {
    pub(super) async fn open(self) -> Result<Box<dyn AnySink>, String> {
        let connection = Connection {
            url: self.url,
            user: self.user,
            password: self.password,
            token: self.token,
            credentials_file: self.credentials_file,
        };
        let mut nats = Nats::new(connection.client().await?);
        if let Some(subject) = self.subject {
            nats = nats.subject(move |topic| subject.of(topic));
        }
        if let Some(check) = self.check_stream {
            nats = nats.check_stream(check);
        }
        Ok(Box::new(nats))
    }
}

/// The settings that destinations and sources share. They repeat the fields, because serde cannot report unknown fields together with
/// `flatten`.
pub(crate) struct Connection {
    pub(crate) url: String,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) token: Option<String>,
    pub(crate) credentials_file: Option<String>,
}

impl Connection {
    /// Creates a client, which connects in the background.
    pub(crate) async fn client(self) -> Result<Client, String> {
        let mut options = ConnectOptions::new()
            .name("outbox relay")
            .retry_on_initial_connect()
            .max_reconnects(None);
        match (self.user, self.password) {
            (Some(user), Some(password)) => options = options.user_and_password(user, password),
            (None, None) => {}
            _ => return Err("`user` and `password` must be set together".to_owned()),
        }
        if let Some(token) = self.token {
            options = options.token(token);
        }
        if let Some(path) = self.credentials_file {
            let read = options.credentials_file(&path).await;
            options =
                read.map_err(|error| format!("cannot use the credentials file {path:?}: {error}"))?;
        }
        let servers: Vec<_> = self.url.split(',').map(str::trim).collect();
        let client = options.connect(servers).await;
        // Drop the client's error: it may quote the URL, which may contain a password.
        client.map_err(|_| {
            "`url` is invalid; expected an address such as \"nats://nats.example:4222\"".to_owned()
        })
    }
}
