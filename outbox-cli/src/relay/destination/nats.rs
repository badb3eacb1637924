//! `[nats.NAME]`.

use std::{
    collections::HashMap,
    pin::pin,
    time::{Duration, Instant},
};

use async_nats::{
    Client, ConnectErrorKind, ConnectOptions, Event, ServerAddr, ServerError, connection::State,
};
use outbox::{
    HandlerError,
    sink::{Outgoing, Sink},
};
use outbox_contracts::file;
use outbox_nats::Nats;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use tokio::sync::watch;

use super::{AnySink, template::Template};
use crate::relay::tls::{self, Tls};

/// The minimum time between two connections that only look for the cause of a failure.
const DIAGNOSIS_PAUSE: Duration = Duration::from_secs(5);

/// How long a denied publish explains the timeouts of its subject. That is a little more than the sink's timeout.
const DENIAL_EXPLAINS: Duration = Duration::from_secs(15);

/// The client subscribes to its inbox once for each connection, so a permission that is granted later has no effect on it.
const INBOX_DENIED: &str = "the user has no permission to subscribe to `_INBOX.>`, where NATS sends its replies; grant it, and \
                            restart the relay";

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
    /// Whether to send to a stream with interest retention that has no consumer for the subject.
    #[serde(default)]
    allow_loss: bool,
    tls: Option<Tls>,
    /// Whether the server has `handshake_first`, and so expects TLS before its greeting.
    #[serde(default)]
    tls_first: bool,
}

impl Settings {
    pub(super) async fn open(self) -> Result<Box<dyn AnySink>, String> {
        let connection = Connection {
            url: self.url,
            user: self.user,
            password: self.password,
            token: self.token,
            credentials_file: self.credentials_file,
            tls: self.tls,
            tls_first: self.tls_first,
        };
        let link = connection.open().await?;
        let denials = link.denials.clone();
        let mut nats = Nats::new(link.client.clone()).denials(move |subject| {
            let denied_at = denials.borrow().get(subject).copied();
            denied_at.is_some_and(|at| at.elapsed() < DENIAL_EXPLAINS)
        });
        if let Some(subject) = self.subject {
            nats = nats.subject(move |topic| subject.of(topic));
        }
        if let Some(check) = self.check_stream {
            nats = nats.check_stream(check);
        }
        Ok(Box::new(Explained(nats.allow_loss(self.allow_loss), link)))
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
    pub(crate) tls: Option<Tls>,
    pub(crate) tls_first: bool,
}

impl Connection {
    /// Creates a client, which connects in the background.
    pub(crate) async fn open(mut self) -> Result<Link, String> {
        // Drop the client's errors: they may quote the URL, which may contain a password.
        const INVALID: &str =
            "`url` is invalid; expected an address such as \"nats://nats.example:4222\"";
        let servers = self.url.split(',').map(|url| url.trim().parse());
        let servers: Vec<ServerAddr> = servers.collect::<Result<_, _>>().map_err(|_| INVALID)?;
        self.take_login(&servers)?;
        let mut options = ConnectOptions::new().name("outbox relay");
        if let Some(tls) = self.tls {
            options = options.require_tls(true).tls_client_config(tls.client()?);
        }
        if self.tls_first {
            options = options.tls_first();
        }
        match (self.user, self.password) {
            (Some(user), Some(password)) => options = options.user_and_password(user, password),
            (None, None) => {}
            _ => return Err("`user` and `password` must be set together".to_owned()),
        }
        if let Some(token) = self.token {
            options = options.token(token);
        }
        if let Some(path) = self.credentials_file {
            let read = file::read(&path).and_then(|text| options.credentials(&text));
            options =
                read.map_err(|error| format!("cannot use the credentials file {path:?}: {error}"))?;
        }
        let (failed, failures) = watch::channel(());
        let (report, failure) = watch::channel(None);
        let (denied, denials) = watch::channel(HashMap::new());
        let (deny_inbox, is_inbox_denied) = watch::channel(false);
        tokio::spawn(diagnose(
            options.clone(),
            servers.clone(),
            failures,
            report.clone(),
        ));
        let options = options
            .retry_on_initial_connect()
            .max_reconnects(None)
            .event_callback(move |event| {
                match event {
                    Event::ClientError(_) => failed.send_replace(()),
                    Event::Connected => {
                        report.send_replace(None);
                        deny_inbox.send_replace(false);
                    }
                    Event::ServerError(ServerError::Other(text))
                        if text.contains("Violation for Subscription to \"_INBOX.") =>
                    {
                        deny_inbox.send_replace(true);
                    }
                    Event::ServerError(ServerError::Other(text)) => {
                        denied.send_modify(|denials| {
                            denials.retain(|_, at: &mut Instant| at.elapsed() < DENIAL_EXPLAINS);
                            denials.extend(
                                denied_subject(&text).map(|subject| (subject, Instant::now())),
                            );
                        });
                    }
                    _ => {}
                }
                async {}
            });
        let client = options.connect(servers).await.map_err(|_| INVALID)?;
        Ok(Link {
            client,
            failure,
            denials,
            is_inbox_denied,
        })
    }

    /// Uses `user:password@` or `token@` from the URL, which the client would ignore, unless the settings have a login.
    fn take_login(&mut self, servers: &[ServerAddr]) -> Result<(), String> {
        if self.user.is_some() || self.token.is_some() || self.credentials_file.is_some() {
            return Ok(());
        }
        let mut logins = servers
            .iter()
            .filter_map(|server| Some((server.username()?, server.password())));
        let Some((user, password)) = logins.next() else {
            return Ok(());
        };
        if logins.any(|other| other != (user, password)) {
            return Err(
                "the addresses in `url` have different logins; use one login for the cluster"
                    .to_owned(),
            );
        }
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        self.password = self.password.take().or(password.map(decoded));
        match self.password {
            Some(_) => self.user = Some(decoded(user)),
            None => self.token = Some(decoded(user)),
        }
        Ok(())
    }
}

/// Reads the subject from `Permissions Violation for Publish to "orders.placed"`.
fn denied_subject(error: &str) -> Option<String> {
    let (_, quoted) = error.split_once("Violation for Publish to \"")?;
    Some(quoted.split_once('"')?.0.to_owned())
}

/// Repeats a failed connection to get its error. A client that reconnects by itself reports a rejected certificate as just "IO error".
async fn diagnose(
    options: ConnectOptions,
    servers: Vec<ServerAddr>,
    mut failures: watch::Receiver<()>,
    report: watch::Sender<Option<String>>,
) {
    while failures.changed().await.is_ok() {
        let error = options.clone().connect(servers.clone()).await.err();
        // The texts of other errors can quote whatever the server sent.
        report.send_replace(error.map(|error| match error.kind() {
            ConnectErrorKind::Tls => error.to_string(),
            ConnectErrorKind::Io if error.to_string().contains("expected INFO") => {
                "the server sent no greeting; if it has `handshake_first`, set `tls_first = true`".to_owned()
            }
            kind => tls::explained(&error.to_string()).unwrap_or_else(|| kind.to_string()),
        }));
        tokio::time::sleep(DIAGNOSIS_PAUSE).await;
    }
}

/// A client, and why it cannot connect or get replies. Its requests would only time out.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) client: Client,
    failure: watch::Receiver<Option<String>>,
    /// When the server last denied a publish to each subject.
    denials: watch::Receiver<HashMap<String, Instant>>,
    is_inbox_denied: watch::Receiver<bool>,
}

impl Link {
    pub(crate) fn failure(&self) -> Option<String> {
        if self.client.connection_state() == State::Connected {
            let is_denied = *self.is_inbox_denied.borrow();
            return is_denied.then(|| INBOX_DENIED.to_owned());
        }
        let why = self.failure.borrow().clone()?;
        Some(format!("cannot connect to NATS: {why}"))
    }
}

/// A sink that reports the failure of its connection.
#[derive(Clone)]
struct Explained(Nats, Link);

impl Sink for Explained {
    fn batch(&self) -> usize {
        Sink::batch(&self.0)
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        let mut check = pin!(Sink::check(&self.0, topic));
        let mut failures = self.1.failure.clone();
        let mut denials = self.1.is_inbox_denied.clone();
        loop {
            if let Some(why) = self.1.failure() {
                return Err(HandlerError::unavailable(why));
            }
            tokio::select! {
                checked = &mut check => return checked,
                Ok(()) = failures.changed() => {}
                Ok(()) = denials.changed() => {}
            }
        }
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        match self.1.failure() {
            Some(why) => messages
                .into_iter()
                .for_each(|message| message.unavailable(&why)),
            None => Sink::deliver(&self.0, messages).await,
        }
    }
}
