//! The configuration: where messages go, and what goes with them.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use reqwest::{
    ClientBuilder, Url,
    header::{HeaderMap, HeaderName, HeaderValue},
    redirect::Policy,
};

use crate::{
    Http, Inner, StatusAction,
    body::Discarder,
    headers::{Encoding, encoded},
    signature::Key,
    status::Statuses,
};

/// How long one request may take. Standard Webhooks recommends 15 to 30 s.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Web application firewalls block requests without a `User-Agent`.
const USER_AGENT: &str = concat!("outbox/", env!("CARGO_PKG_VERSION"));

/// Why a configuration can't be used. It quotes no secret, and of a URL only the host.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidConfig(String);

/// The URL of each topic.
#[derive(Default)]
pub(crate) struct Destinations {
    default: Option<Url>,
    topics: BTreeMap<String, Url>,
}

impl Destinations {
    pub(crate) fn of(&self, topic: &str) -> Option<&Url> {
        self.topics.get(topic).or(self.default.as_ref())
    }
}

/// Builds an [`Http`]; made by [`Http::builder`].
#[must_use = "it does nothing until `build`"]
pub struct HttpBuilder {
    client: ClientBuilder,
    has_client: bool,
    default: Option<String>,
    topics: Vec<(String, String)>,
    secrets: Vec<String>,
    headers: Vec<(String, String)>,
    source: Option<String>,
    timeout: Duration,
    plain_http: bool,
    statuses: Statuses,
    keeps_error_body: bool,
}

impl HttpBuilder {
    pub(crate) fn new() -> Self {
        Self {
            client: ClientBuilder::new().user_agent(USER_AGENT),
            has_client: false,
            default: None,
            topics: Vec::new(),
            secrets: Vec::new(),
            headers: Vec::new(),
            source: None,
            timeout: TIMEOUT,
            plain_http: false,
            statuses: Statuses::default(),
            keeps_error_body: false,
        }
    }

    /// Where messages go whose topic has no URL of its own.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// let http = outbox_http::Http::builder().url("https://shop.example/hooks").build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.default = Some(url.into());
        self
    }

    /// Where the messages of this topic go.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// let http = outbox_http::Http::builder()
    ///     .topic("payments.settled", "https://ledger.example/payments")
    ///     .topic("orders.placed", "https://shop.example/orders")
    ///     .build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn topic(mut self, topic: impl Into<String>, url: impl Into<String>) -> Self {
        self.topics.push((topic.into(), url.into()));
        self
    }

    /// Signs each request, as [Standard Webhooks](https://www.standardwebhooks.com) has it: HMAC-SHA256 over the id, the
    /// time and the exact body. The secret is `whsec_` and 24 to 64 bytes in base64.
    ///
    /// Given twice, each request has a signature by both. So a secret can be replaced: add the new one here, then at the
    /// receiver, then remove the old one.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// let http = outbox_http::Http::builder()
    ///     .url("https://shop.example/hooks")
    ///     .secret("whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD")
    ///     .build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn secret(mut self, secret: impl Into<String>) -> Self {
        self.secrets.push(secret.into());
        self
    }

    /// A header of each request, such as `authorization`. No message can replace it.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// let http = outbox_http::Http::builder()
    ///     .url("https://shop.example/hooks")
    ///     .header("authorization", "Bearer 1234")
    ///     .build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Sends messages as CloudEvents 1.0, in the binary mode: `ce-id`, `ce-source` with this URI, `ce-type` with the
    /// topic, `ce-time`, `ce-partitionkey` with the key and `ce-dataversion`.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// let http = outbox_http::Http::builder()
    ///     .url("https://events.example/ingest")
    ///     .cloud_events("https://shop.example/payments")
    ///     .build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn cloud_events(mut self, source: impl Into<String>) -> Self {
        self.source = Some(source.into());
        self
    }

    /// How long one request may take. Default: 15 s. The forward's own `timeout` in the router should be longer.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// use std::time::Duration;
    ///
    /// let builder = outbox_http::Http::builder().url("https://shop.example/hooks");
    /// let http = builder.timeout(Duration::from_secs(3)).build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Changes what a status, from 200 to 599, means for the message. The [crate's page](crate) lists the defaults.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// use outbox_http::{Http, StatusAction};
    ///
    /// let http = Http::builder()
    ///     .url("https://shop.example/hooks")
    ///     .on_status(404, StatusAction::DeadLetter) // this receiver does not know the order
    ///     .on_status(409, StatusAction::Delivered) // it has the message already
    ///     .build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn on_status(mut self, status: u16, action: StatusAction) -> Self {
        self.statuses.0.insert(status, action);
        self
    }

    /// Stores the first 500 bytes of an error response's body with the message's error, so that you can tell dead letters
    /// apart. The sink waits up to 1 s for such a body. Default: off.
    ///
    /// Receivers often repeat the payload in their errors. The text is therefore a [detail](outbox::HandlerError::detail): it
    /// passes through the relay's `error_text`, is never logged, and is not stored for a sealed message. Nothing is stored for
    /// a status that means [`Unavailable`](StatusAction::Unavailable).
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// let http = outbox_http::Http::builder().url("https://shop.example/hooks").keep_error_body().build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn keep_error_body(mut self) -> Self {
        self.keeps_error_body = true;
        self
    }

    /// Allows URLs of `http://`, by which payloads and signatures can be read on their way. For a service on the same
    /// machine or in a mesh that encrypts.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// let builder = outbox_http::Http::builder().url("http://127.0.0.1:8080/hooks");
    /// let http = builder.allow_plain_http().build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn allow_plain_http(mut self) -> Self {
        self.plain_http = true;
        self
    }

    /// Uses your own settings for the client, such as certificates or a proxy. The sink still sets the timeout and turns
    /// redirects off. Give your client a `user_agent`: it replaces the sink's, and some firewalls block requests without one.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_http::InvalidConfig> {
    /// let client = reqwest::Client::builder().user_agent("shop/1.0").pool_max_idle_per_host(4);
    /// let builder = outbox_http::Http::builder().client(client);
    /// let http = builder.url("http://127.0.0.1:8080/hooks").allow_plain_http().build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn client(mut self, client: ClientBuilder) -> Self {
        (self.client, self.has_client) = (client, true);
        self
    }

    /// The sink.
    ///
    /// # Errors
    ///
    /// For a URL that is none or has another scheme than `https`, a secret or a header that can't be used, a status outside
    /// 200 to 599, a timeout of zero, and where the system has no certificates.
    pub fn build(self) -> Result<Http, InvalidConfig> {
        let url = |text: &String| address(text, self.plain_http);
        let destinations = Destinations {
            default: self.default.as_ref().map(url).transpose()?,
            topics: self
                .topics
                .iter()
                .map(|(topic, text)| Ok((topic.clone(), url(text)?)))
                .collect::<Result<_, _>>()?,
        };
        let urls = destinations.topics.values().chain(&destinations.default);
        let is_encrypted = urls.clone().any(|url| url.scheme() == "https");
        if urls.count() == 0 {
            return Err(InvalidConfig(
                "there is no URL to send to; give one by `url` or `topic`".to_owned(),
            ));
        }
        if self.timeout.is_zero() {
            return Err(InvalidConfig(
                "the timeout is zero, so every request would fail; give a time such as 15 s"
                    .to_owned(),
            ));
        }
        if let Some(status) = self
            .statuses
            .0
            .keys()
            .find(|status| !(200..600).contains(*status))
        {
            return Err(InvalidConfig(format!(
                "{status} is not the status of a final HTTP response; give one from 200 to 599"
            )));
        }
        let keys = self.secrets.iter().map(|secret| {
            Key::parse(secret).ok_or_else(|| {
                InvalidConfig("a secret is `whsec_` and 24 to 64 bytes in base64".to_owned())
            })
        });
        let keys = keys.collect::<Result<_, _>>()?;
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            let (name, value) = header(name, value)?;
            headers.insert(name, value);
        }
        let source = self.source.as_deref().map(|source| {
            let value = encoded(source, Encoding::CloudEvents);
            value.ok_or_else(|| InvalidConfig("the source of CloudEvents is empty".to_owned()))
        });
        let source = source.transpose()?;
        let client = with_tls(self.client, self.has_client, is_encrypted)?
            .redirect(Policy::none())
            .referer(false)
            .timeout(self.timeout)
            .build()
            .map_err(|error| InvalidConfig(format!("the client can't be made: {error}")))?;
        Ok(Http(Arc::new(Inner {
            client,
            destinations,
            keys,
            headers,
            source,
            statuses: self.statuses,
            keeps_error_body: self.keeps_error_body,
            discarder: Discarder::new(),
        })))
    }
}

fn address(text: &str, plain_http: bool) -> Result<Url, InvalidConfig> {
    // The text itself may hold a password.
    let url = Url::parse(text)
        .map_err(|error| InvalidConfig(format!("a URL to send to can't be read: {error}")))?;
    let host = url.host_str().unwrap_or_default();
    match url.scheme() {
        "https" => Ok(url),
        "http" if plain_http => Ok(url),
        "http" => Err(InvalidConfig(format!(
            "messages to `{host}` would not be encrypted; write `https://`, or allow it by `allow_plain_http`"
        ))),
        scheme => Err(InvalidConfig(format!(
            "a webhook has a URL of `https://`, not `{scheme}:`"
        ))),
    }
}

fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), InvalidConfig> {
    let parsed = HeaderName::from_bytes(name.as_bytes());
    let parsed = parsed
        .map_err(|_| InvalidConfig(format!("{name:?} can't be the name of a header of HTTP")))?;
    if crate::headers::is_reserved(&parsed) && !crate::headers::is_login(&parsed) {
        return Err(InvalidConfig(format!(
            "the header `{parsed}` is set by the connection or by this sink"
        )));
    }
    let mut value = HeaderValue::from_str(value).map_err(|_| {
        InvalidConfig(format!(
            "the value of the header `{parsed}` is not printable ASCII"
        ))
    })?;
    value.set_sensitive(true);
    Ok((parsed, value))
}

/// What the client encrypts by. The application's own client keeps its certificates.
#[cfg(feature = "tls-rustls")]
fn with_tls(
    client: ClientBuilder,
    is_own: bool,
    is_encrypted: bool,
) -> Result<ClientBuilder, InvalidConfig> {
    use rustls::{ClientConfig, RootCertStore, crypto::ring};
    use rustls_platform_verifier::BuilderVerifierExt as _;
    if is_own {
        // It may have none, and would panic then. An application that has chosen one keeps it.
        let _ = ring::default_provider().install_default();
        return Ok(client);
    }
    let failed = |error: rustls::Error| InvalidConfig(format!("TLS can't be used: {error}"));
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let config = config
        .with_safe_default_protocol_versions()
        .map_err(failed)?;
    let config = if is_encrypted {
        config.with_platform_verifier().map_err(failed)?
    } else {
        // A system without certificates can send by plain HTTP.
        config.with_root_certificates(RootCertStore::empty())
    };
    Ok(client.tls_backend_preconfigured(config.with_no_client_auth()))
}

#[cfg(not(feature = "tls-rustls"))]
fn with_tls(
    client: ClientBuilder,
    is_own: bool,
    is_encrypted: bool,
) -> Result<ClientBuilder, InvalidConfig> {
    if is_own || !is_encrypted {
        return Ok(client);
    }
    let text =
        "a URL of `https://` needs the feature `tls-rustls`, or a `client` with TLS of its own";
    Err(InvalidConfig(text.to_owned()))
}

impl fmt::Debug for HttpBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpBuilder").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_is_said_without_a_secret() {
        let http = Http::builder;
        for (builder, expected) in [
            (http(), "no URL"),
            (
                http().url("http://user:pa55@shop.example/?key=pa55"),
                "`shop.example` would not be encrypted",
            ),
            (http().url("ftp://pa55.example"), "not `ftp:`"),
            (http().url("pa55"), "can't be read"),
            (
                http().url("https://shop.example").secret("pa55"),
                "`whsec_`",
            ),
            (
                http()
                    .url("https://shop.example")
                    .header("authorization", "pa55\n"),
                "`authorization`",
            ),
            (
                http().url("https://shop.example").header("Host", "pa55"),
                "`host`",
            ),
            (
                http().url("https://shop.example").header("a b", "pa55"),
                "\"a b\"",
            ),
        ] {
            let error = builder.build().expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains("pa55"), "{error}");
        }
    }
}
