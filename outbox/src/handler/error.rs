//! Handler errors that carry a decision about the message.

use std::{
    error::Error as StdError,
    fmt, io, iter,
    time::{Duration, SystemTime},
};

use super::Decision;

pub(super) type BoxError = Box<dyn StdError + Send + Sync>;

/// No attempt limits postponements, so shorter ones could keep the relay and the database busy forever.
const SHORTEST_POSTPONEMENT: Duration = Duration::from_secs(1);

/// A handler's error, with a decision about the message: retry it or dead-letter it.
///
/// `?` converts any `std::error::Error` into a `HandlerError` that is retried with backoff. To make that conversion possible,
/// `HandlerError` itself does not implement `std::error::Error`.
///
/// A `String`, a boxed error and `anyhow::Error` do not implement that trait, so `?` alone does not convert them. Write
/// `.map_err(HandlerError::retry)?`, or let the handler return `Result<(), anyhow::Error>`.
///
/// ```
/// use std::time::Duration;
///
/// use outbox::HandlerError;
///
/// #[outbox::message(topic = "mails.requested")]
/// pub struct MailRequested {
///     pub to: String,
/// }
///
/// # async fn send(_: &str) -> std::io::Result<u16> { Ok(250) }
/// #[outbox::handler]
/// async fn send_mail(mail: MailRequested) -> Result<(), HandlerError> {
///     let status = send(&mail.to).await?; // an I/O error is retried with backoff
///     match status {
///         250 => Ok(()),
///         421 => Err(HandlerError::retry_after(Duration::from_mins(10), "the server is busy")),
///         550 => Err(HandlerError::dead_letter("no such mailbox")),
///         other => Err(HandlerError::retry(format!("status {other}"))),
///     }
/// }
/// # fn main() {}
/// ```
#[must_use = "a decision counts only if the handler returns it: `return Err(..)`"]
pub struct HandlerError(Carrier);

/// The content of a [`HandlerError`]. It implements `std::error::Error`, so the relay can recover the decision from a boxed error
/// by downcasting.
pub(super) struct Carrier {
    pub(super) decision: Decision,
    pub(super) is_unavailable: bool,
    /// See [`HandlerError::postpone`].
    pub(super) postponed_by: Option<Duration>,
    /// When the outage ends, if that is known.
    pub(super) until: Option<SystemTime>,
    /// See [`HandlerError::detail`]. Neither `Debug` nor `Display` prints it.
    pub(super) detail: Option<String>,
    error: BoxError,
}

impl HandlerError {
    /// Retries the message after the backoff, if it has attempts left.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use outbox::HandlerError;
    ///
    /// # fn send(_: i64) -> Result<(), String> { Ok(()) }
    /// #[outbox::handler]
    /// async fn confirm(order: OrderPlaced) -> Result<(), HandlerError> {
    ///     // This error is a `String`, which `?` alone does not convert.
    ///     send(order.id).map_err(HandlerError::retry)?;
    ///     Ok(())
    /// }
    /// ```
    pub fn retry(error: impl Into<BoxError>) -> Self {
        Self::new(Decision::Retry, error)
    }

    /// Retries the message after `delay` instead of the backoff, if it has attempts left.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use std::time::Duration;
    ///
    /// use outbox::HandlerError;
    ///
    /// # fn is_open() -> bool { false }
    /// #[outbox::handler]
    /// async fn confirm(order: OrderPlaced) -> Result<(), HandlerError> {
    ///     if !is_open() {
    ///         return Err(HandlerError::retry_after(Duration::from_hours(1), "the bank is closed"));
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn retry_after(delay: Duration, error: impl Into<BoxError>) -> Self {
        Self::new(Decision::RetryAfter(delay), error)
    }

    /// Postpones the message by `delay`, or by 1 s if that is shorter, without using an attempt. Use it when this message can't be
    /// handled yet, although nothing has failed.
    ///
    /// Other messages continue, apart from the later ones of an ordered key. The message can still expire. Without an expiry, it can be
    /// postponed forever, which the statistics show. Only the latest reason is stored.
    ///
    /// For this error, [`decision`](Self::decision) returns [`Decision::RetryAfter`]. An `on_error` function keeps the postponement by
    /// returning that decision or [`Decision::Retry`].
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let error = outbox::HandlerError::postpone(Duration::from_mins(1), "the export is still running");
    /// assert!(error.is_postponement());
    /// ```
    #[doc(alias = "snooze")]
    pub fn postpone(delay: Duration, reason: impl Into<BoxError>) -> Self {
        let delay = delay.max(SHORTEST_POSTPONEMENT);
        let mut postponed = Self::new(Decision::RetryAfter(delay), reason);
        postponed.0.postponed_by = Some(delay);
        postponed
    }

    /// Dead-letters the message with this reason, without further attempts.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use outbox::HandlerError;
    ///
    /// #[outbox::handler]
    /// async fn confirm(order: OrderPlaced) -> Result<(), HandlerError> {
    ///     if order.id < 0 {
    ///         return Err(HandlerError::dead_letter("no such order"));
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn dead_letter(reason: impl Into<BoxError>) -> Self {
        Self::new(Decision::Cancel, reason)
    }

    /// Reports that a dependency of the handler, such as its mail server, is unavailable. The message is not at fault, so the
    /// call does not count as an attempt, and an outage of any length produces no dead letters.
    ///
    /// The relay stops delivering the topic for 250 ms, and then calls the handler with one message as a trial. While the outage
    /// lasts, the wait between trials doubles, up to 30 s. As soon as a call succeeds or fails with another kind of error, the
    /// relay delivers the remaining messages. During the outage, [`Relay::health`](crate::Relay::health) reports the topic and
    /// this error. Other topics are not affected.
    ///
    /// For this error, [`decision`](Self::decision) returns [`Decision::Retry`].
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use outbox::HandlerError;
    ///
    /// # async fn connect() -> std::io::Result<()> { Ok(()) }
    /// #[outbox::handler]
    /// async fn confirm(order: OrderPlaced) -> Result<(), HandlerError> {
    ///     connect().await.map_err(HandlerError::unavailable)?; // an outage of the mail server uses up no attempts
    ///     println!("order {} is confirmed", order.id);
    ///     Ok(())
    /// }
    /// ```
    pub fn unavailable(error: impl Into<BoxError>) -> Self {
        let mut unavailable = Self::new(Decision::Retry, error);
        unavailable.0.is_unavailable = true;
        unavailable
    }

    /// Like [`unavailable`](Self::unavailable), with a known duration. This relay stops delivering the topic for that long, up
    /// to an hour. Other relays are not informed, and [`Outbox::resume`](crate::Outbox::resume) does not end the wait. For a
    /// `Retry-After`, which applies to all relays, use [`until`](Self::until).
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use outbox::HandlerError;
    ///
    /// let error = HandlerError::unavailable_for(Duration::from_secs(30), "the local proxy is restarting");
    /// assert!(error.is_unavailable());
    /// ```
    pub fn unavailable_for(delay: Duration, error: impl Into<BoxError>) -> Self {
        let mut unavailable = Self::new(Decision::RetryAfter(delay), error);
        unavailable.0.is_unavailable = true;
        unavailable
    }

    /// Sets the time until which the dependency is [unavailable](Self::unavailable), by this process's clock. Use it after a 429
    /// response with a `Retry-After` header, for example. No relay calls the handler before that time. Without `until`, each
    /// relay detects the outage on its own.
    ///
    /// Relays wait at most 15 minutes, unless the handler's attribute raises the limit, as in `max_unavailable = "2h"`. During
    /// the wait, the statistics show the handler and this error, and [`Outbox::resume`](crate::Outbox::resume) ends the wait
    /// early. To inform the other relays, the relay's database role needs the corresponding [privilege][privileges]. Without it, only
    /// this relay waits.
    ///
    /// This method has no effect on other kinds of error. If a rate limit applies to only one customer, and messages for other
    /// customers can continue, return [`postpone`](Self::postpone) instead.
    ///
    /// ```
    /// use std::time::{Duration, SystemTime};
    ///
    /// use outbox::HandlerError;
    ///
    /// fn too_many(retry_after: u64) -> HandlerError {
    ///     let until = SystemTime::now() + Duration::from_secs(retry_after);
    ///     HandlerError::unavailable("too many requests").until(until)
    /// }
    /// assert!(too_many(30).is_unavailable());
    /// ```
    ///
    /// [privileges]: crate::docs::privileges
    pub fn until(mut self, time: SystemTime) -> Self {
        self.0.until = self.0.is_unavailable.then_some(time);
        self
    }

    /// Adds text that is stored with the error but never logged, such as the body of a response, which may repeat the payload.
    ///
    /// The detail passes through [`error_text`](crate::relay::RelayBuilder::error_text), is truncated to 500 bytes, and is appended to
    /// the error in the message's row. Do not truncate it yourself, so that your `error_text` function sees whole values. The
    /// detail does not appear in logs, spans, [`Relay::failing`](crate::Relay::failing) or
    /// [`on_dead_letter`](crate::relay::RelayBuilder::on_dead_letter). The [web page](crate::docs::web) shows it only to people who
    /// may see payloads.
    ///
    /// The detail is discarded if the message is [sealed](crate::docs::sealing) (encrypted). It is also discarded for an
    /// [unavailable](Self::unavailable) error, because such an error is not stored with the message.
    ///
    /// ```
    /// use outbox::HandlerError;
    ///
    /// let error = HandlerError::dead_letter("the bank answered 422").detail("unknown currency XBT");
    /// assert_eq!(error.to_string(), "the bank answered 422");
    /// ```
    pub fn detail(mut self, text: impl Into<String>) -> Self {
        self.0.detail = Some(text.into()).filter(|text| !text.is_empty());
        self
    }

    /// Whether this error reports an unavailable dependency, that is, whether it was created by
    /// [`unavailable`](Self::unavailable) or [`unavailable_for`](Self::unavailable_for).
    pub fn is_unavailable(&self) -> bool {
        self.0.is_unavailable
    }

    /// Whether this error was created by [`postpone`](Self::postpone).
    pub fn is_postponement(&self) -> bool {
        self.0.postponed_by.is_some()
    }

    /// Whether this is a retry caused by a network failure, such as a client's connection error that `?` converted.
    pub(crate) fn is_network_failure(&self) -> bool {
        use io::ErrorKind::{
            BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset, HostUnreachable,
            NetworkDown, NetworkUnreachable, NotConnected, TimedOut,
        };
        let error: &(dyn StdError + 'static) = &*self.0.error;
        let causes = iter::successors(Some(error), |&cause| cause.source());
        let mut kinds = causes.filter_map(|cause| Some(cause.downcast_ref::<io::Error>()?.kind()));
        self.0.decision != Decision::Cancel
            && kinds.any(|kind| {
                matches!(
                    kind,
                    BrokenPipe
                        | ConnectionAborted
                        | ConnectionRefused
                        | ConnectionReset
                        | HostUnreachable
                        | NetworkDown
                        | NetworkUnreachable
                        | NotConnected
                        | TimedOut
                )
            })
    }

    fn new(decision: Decision, error: impl Into<BoxError>) -> Self {
        Self(Carrier {
            decision,
            is_unavailable: false,
            postponed_by: None,
            until: None,
            detail: None,
            error: error.into(),
        })
    }

    /// Returns the decision: whether the message is retried or dead-lettered.
    ///
    /// ```
    /// use outbox::{HandlerError, handle::Decision};
    ///
    /// assert_eq!(HandlerError::retry("the mail server is down").decision(), Decision::Retry);
    /// ```
    pub fn decision(&self) -> Decision {
        self.0.decision
    }
}

/// An error that `?` converts into a [`HandlerError`]: any `std::error::Error`.
///
/// This trait exists for its diagnostic label, which is the only custom text that rustc shows at a `?`. `anyhow::Error`, boxed
/// errors and `String` do not implement `std::error::Error`.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a std error",
    label = "not a std error; write `.map_err(HandlerError::retry)?`"
)]
pub trait StandardError: StdError + Send + Sync + 'static {}

#[diagnostic::do_not_recommend]
impl<E: StdError + Send + Sync + 'static> StandardError for E {}

impl<E: StandardError> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self::retry(error)
    }
}

impl From<HandlerError> for BoxError {
    fn from(error: HandlerError) -> Self {
        Box::new(error.0)
    }
}

impl fmt::Debug for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HandlerError")
            .field("decision", &self.0.decision)
            .field("is_unavailable", &self.0.is_unavailable)
            .field("error", &self.0.error)
            .finish()
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.error.fmt(f)
    }
}

impl fmt::Debug for Carrier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl fmt::Display for Carrier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl StdError for Carrier {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.error.source()
    }
}

/// Attaches a decision to the error of a `Result`, before you propagate it with `?`.
///
/// ```
/// use std::time::Duration;
///
/// use outbox::{HandlerError, ResultExt};
///
/// # async fn connect() -> std::io::Result<()> { Ok(()) }
/// async fn charge(card: &str) -> Result<(), HandlerError> {
///     let _number: u64 = card.parse().or_dead_letter()?; // a retry would not make it a number
///     connect().await.or_retry_after(Duration::from_secs(30))?;
///     Ok(())
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a `Result` whose error a handler could return",
    label = "expected `Result<T, E>` of an error",
    note = "`E` may be a std error, `anyhow::Error`, a boxed error, a `String` or `outbox::HandlerError`"
)]
pub trait ResultExt<T> {
    /// Converts the error into one that dead-letters the message, without further attempts.
    ///
    /// ```
    /// use outbox::{HandlerError, ResultExt as _};
    ///
    /// fn quantity(text: &str) -> Result<u32, HandlerError> {
    ///     text.parse::<u32>().or_dead_letter() // another attempt would read the same text
    /// }
    ///
    /// assert!(quantity("three").is_err());
    /// ```
    fn or_dead_letter(self) -> Result<T, HandlerError>;

    /// Converts the error into one that retries the message after `delay` instead of the backoff.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use outbox::{HandlerError, ResultExt as _};
    ///
    /// fn read(path: &str) -> Result<String, HandlerError> {
    ///     std::fs::read_to_string(path).or_retry_after(Duration::from_mins(1))
    /// }
    ///
    /// assert!(read("no such file").is_err());
    /// ```
    fn or_retry_after(self, delay: Duration) -> Result<T, HandlerError>;

    /// Converts the error into one that reports an unavailable dependency. See [`HandlerError::unavailable`].
    ///
    /// ```
    /// use outbox::{HandlerError, ResultExt as _};
    ///
    /// async fn connect(host: &str) -> Result<tokio::net::TcpStream, HandlerError> {
    ///     tokio::net::TcpStream::connect((host, 25)).await.or_unavailable()
    /// }
    /// ```
    fn or_unavailable(self) -> Result<T, HandlerError>;
}

impl<T, E: Into<BoxError>> ResultExt<T> for Result<T, E> {
    fn or_dead_letter(self) -> Result<T, HandlerError> {
        self.map_err(HandlerError::dead_letter)
    }

    fn or_retry_after(self, delay: Duration) -> Result<T, HandlerError> {
        self.map_err(|error| HandlerError::retry_after(delay, error))
    }

    fn or_unavailable(self) -> Result<T, HandlerError> {
        self.map_err(HandlerError::unavailable)
    }
}
