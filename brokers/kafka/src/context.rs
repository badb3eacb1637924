//! The client context of all producers and consumers. It wraps the application's context, so that the sink and the source need no type
//! parameter. It also remembers why a connection failed, which librdkafka reports only to the context, and limits how often it passes that on.

use std::{
    collections::HashMap,
    error::Error,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use rdkafka::{
    ClientContext,
    client::OAuthToken,
    config::RDKafkaLogLevel,
    consumer::ConsumerContext,
    error::{KafkaError, RDKafkaErrorCode as Code},
};

/// How long a failed connection explains other errors. librdkafka repeats a persistent error about every 30 s.
const RECENT: Duration = Duration::from_mins(1);

/// The minimum time between two reports of one kind about connections. While Kafka is down, librdkafka makes up to 20 a second.
const REPORT_PAUSE: Duration = Duration::from_mins(1);

#[derive(Clone)]
pub(crate) struct Context {
    application: Arc<dyn AnyContext>,
    failures: Arc<Mutex<Failures>>,
}

#[derive(Default)]
struct Failures {
    /// The last failure of TLS or of the login.
    refusal: Option<(Instant, String)>,
    /// The last connection that was lost or could not be opened.
    disconnection: Option<(Instant, String)>,
    /// When the application last got a report of each kind.
    reported: HashMap<String, Instant>,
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
            failures: Arc::default(),
        }
    }

    /// Describes a recent failure of TLS or of the login.
    pub(crate) fn refusal(&self) -> Option<String> {
        let reason = recent(self.failures().refusal.as_ref())?;
        Some(format!("Kafka refused the connection: {reason}"))
    }

    /// Describes a connection that has recently failed for another reason.
    pub(crate) fn disconnection(&self) -> Option<String> {
        recent(self.failures().disconnection.as_ref())
    }

    /// Whether to pass on a report of this kind.
    fn is_due(&self, kind: &str) -> bool {
        let reported = &mut self.failures().reported;
        let is_due = reported
            .get(kind)
            .is_none_or(|at| at.elapsed() >= REPORT_PAUSE);
        if is_due {
            reported.insert(kind.to_owned(), Instant::now());
        }
        is_due
    }

    /// No code panics while holding this lock.
    fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock()
    }
}

fn just_now(reason: &str) -> Option<(Instant, String)> {
    Some((Instant::now(), reason.to_owned()))
}

fn recent(failure: Option<&(Instant, String)>) -> Option<String> {
    let (at, reason) = failure?;
    (at.elapsed() < RECENT).then(|| reason.clone())
}

impl ClientContext for Context {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        // Logs are polled before errors, so a consumer's short poll may never get as far as the error.
        let signs = ["SSL handshake failed", "SSL alert", "SASL"];
        if facility == "FAIL" && signs.iter().any(|sign| message.contains(sign)) {
            self.failures().refusal = just_now(message);
        }
        let is_limited =
            ["FAIL", "REQTMOUT"].contains(&facility) && !matches!(level, RDKafkaLogLevel::Debug);
        if !is_limited || self.is_due(facility) {
            self.application.on_log(level, facility, message);
        }
    }

    fn stats_raw(&self, statistics: &[u8]) {
        self.application.on_stats(statistics);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let code = error.rdkafka_error_code();
        match code {
            Some(Code::Authentication | Code::SSL) => self.failures().refusal = just_now(reason),
            // TLS 1.3 rejects a client certificate after the handshake, which librdkafka reports as a transport failure.
            Some(_) if reason.contains("SSL alert") => self.failures().refusal = just_now(reason),
            Some(Code::BrokerTransportFailure | Code::Resolve) => {
                self.failures().disconnection = just_now(reason);
            }
            Some(Code::AllBrokersDown | Code::OperationTimedOut) => {}
            _ => return self.application.on_error(error, reason),
        }
        if self.is_due(&format!("{code:?}")) {
            self.application.on_error(error, reason);
        }
    }

    fn generate_oauth_token(&self, config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        self.application.token(config)
    }
}

impl ConsumerContext for Context {}
