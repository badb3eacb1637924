//! The client context of all producers and consumers. It wraps the application's context, so that the sink and the source need no type
//! parameter, and remembers why a broker refused a connection, which librdkafka reports only to the context.

use std::{
    error::Error,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use rdkafka::{
    ClientContext,
    client::OAuthToken,
    config::RDKafkaLogLevel,
    consumer::ConsumerContext,
    error::{KafkaError, RDKafkaErrorCode as Code},
};

/// How long a refusal explains other errors. librdkafka repeats a persistent error about every 30 s.
const RECENT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct Context {
    application: Arc<dyn AnyContext>,
    refusal: Arc<Mutex<Option<(Instant, String)>>>,
}

/// A type-erased [`ClientContext`].
trait AnyContext: Send + Sync {
    fn on_log(&self, level: RDKafkaLogLevel, facility: &str, message: &str);
    fn on_stats(&self, statistics: &[u8]);
    fn on_error(&self, error: KafkaError, reason: &str);
    fn token(&self, config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>>;
}

impl<C: ClientContext> AnyContext for C {
    fn on_log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        self.log(level, facility, message);
    }

    fn on_stats(&self, statistics: &[u8]) {
        self.stats_raw(statistics);
    }

    fn on_error(&self, error: KafkaError, reason: &str) {
        self.error(error, reason);
    }

    fn token(&self, config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        if !C::ENABLE_REFRESH_OAUTH_TOKEN {
            return Err("OAUTHBEARER needs tokens; pass a context with `ENABLE_REFRESH_OAUTH_TOKEN` to `with_context`".into());
        }
        self.generate_oauth_token(config)
    }
}

impl Context {
    pub(crate) fn new(application: impl ClientContext + 'static) -> Self {
        // Every client has a context, so this comes before librdkafka's own initialization. With that one, OpenSSL frees its state when the
        // process exits, and crashes the threads of a client that is still closing.
        #[cfg(feature = "ssl")]
        openssl_sys::init();
        Self {
            application: Arc::new(application),
            refusal: Arc::default(),
        }
    }

    fn refused(&self, reason: &str) {
        let mut refusal = self.refusal.lock().unwrap_or_else(PoisonError::into_inner);
        *refusal = Some((Instant::now(), reason.to_owned()));
    }

    /// Describes a recent failure of TLS or of the login.
    pub(crate) fn refusal(&self) -> Option<String> {
        let refusal = self.refusal.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, reason) = refusal.as_ref()?;
        (at.elapsed() < RECENT).then(|| format!("Kafka refused the connection: {reason}"))
    }
}

impl ClientContext for Context {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        // Logs are polled before errors, so a consumer's short poll may never get as far as the error.
        let signs = ["SSL handshake failed", "SSL alert", "SASL"];
        if facility == "FAIL" && signs.iter().any(|sign| message.contains(sign)) {
            self.refused(message);
        }
        self.application.on_log(level, facility, message);
    }

    fn stats_raw(&self, statistics: &[u8]) {
        self.application.on_stats(statistics);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        // TLS 1.3 rejects a client certificate after the handshake, which librdkafka reports as a transport failure.
        if let Some(code) = error.rdkafka_error_code()
            && (matches!(code, Code::Authentication | Code::SSL) || reason.contains("SSL alert"))
        {
            self.refused(reason);
        }
        self.application.on_error(error, reason);
    }

    fn generate_oauth_token(&self, config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        self.application.token(config)
    }
}

impl ConsumerContext for Context {}
