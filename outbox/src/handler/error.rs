//! Errors of handlers that say what becomes of the message.

use std::{
    error::Error as StdError,
    fmt, io, iter,
    time::{Duration, SystemTime},
};

use super::Decision;

pub(super) type BoxError = Box<dyn StdError + Send + Sync>;

/// An error with a decision about the message: retry it, or make it a dead letter.
///
/// `?` turns any std error into one that is retried with backoff. For that conversion to be
/// possible, `HandlerError` itself can't implement `std::error::Error`.
///
/// `?` takes std errors only; for a `String`, a boxed error or `anyhow::Error` write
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
///         421 => Err(HandlerError::retry_after(Duration::from_secs(600), "the server is busy")),
///         550 => Err(HandlerError::dead_letter("no such mailbox")),
///         other => Err(HandlerError::retry(format!("status {other}"))),
///     }
/// }
/// # fn main() {}
/// ```
#[must_use = "a decision counts only if the handler returns it: `return Err(..)`"]
pub struct HandlerError(Carrier);

/// The content of a [`HandlerError`]. In a boxed error the relay finds it by downcast, with its
/// decision.
pub(super) struct Carrier {
    pub(super) decision: Decision,
    pub(super) is_unavailable: bool,
    /// When that ends, if it is known.
    pub(super) until: Option<SystemTime>,
    /// See [`HandlerError::detail`]. Neither `Debug` nor `Display` prints it.
    pub(super) detail: Option<String>,
    error: BoxError,
}

impl HandlerError {
    /// Try again after the backoff, while attempts are left.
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
    ///     // `?` alone takes std errors, and this one is a `String`.
    ///     send(order.id).map_err(HandlerError::retry)?;
    ///     Ok(())
    /// }
    /// ```
    pub fn retry(error: impl Into<BoxError>) -> Self {
        Self::new(Decision::Retry, error)
    }

    /// Try again after `delay` instead of the backoff, while attempts are left.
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
    ///         return Err(HandlerError::retry_after(Duration::from_secs(3_600), "the bank is closed"));
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn retry_after(delay: Duration, error: impl Into<BoxError>) -> Self {
        Self::new(Decision::RetryAfter(delay), error)
    }

    /// Don't try again: the message becomes a dead letter with this reason.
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

    /// What the handler needs is unavailable, such as its mail server: that is not the message's fault. It counts no
    /// attempt, so that an outage makes no dead letters however long it lasts.
    ///
    /// All messages of the topic wait for 250 ms, and up to 30 s if that goes on. Then the relay calls the
    /// handler with one of them, and with the others as soon as a call has succeeded or failed in another way.
    /// Meanwhile [`Relay::health`](crate::Relay::health) names the topic and this error. Other topics go on.
    ///
    /// [`decision`](Self::decision) says [`Decision::Retry`] of it.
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
    ///     connect().await.map_err(HandlerError::unavailable)?; // an hour without a mail server costs no message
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

    /// What the handler needs is [unavailable](Self::unavailable) until this time, by this process's clock, such as after a 429
    /// with a `Retry-After`. No relay calls the handler before it. Without this, each relay finds out for itself.
    ///
    /// They wait at most 15 minutes, unless the handler's attribute allows more: `max_unavailable = "2h"`. Statistics show the
    /// handler and this error meanwhile, and [`Outbox::resume`](crate::Outbox::resume) ends it. The relay's role needs the
    /// [right][rights] to tell the others; else it waits alone.
    ///
    /// Errors of other kinds stay as they are. Where the limit is that of one customer, and others may go on, return
    /// [`retry_after`](Self::retry_after) instead.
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
    /// [rights]: crate::docs::migrations
    pub fn until(mut self, time: SystemTime) -> Self {
        self.0.until = self.0.is_unavailable.then_some(time);
        self
    }

    /// Adds text that is stored with the error but never logged, such as the body of a response, which may repeat the payload.
    ///
    /// The detail passes through [`error_text`](crate::RelayBuilder::error_text), is cut to 500 bytes, and is appended to the
    /// error in the message's row. Pass it uncut, so that the mask sees whole values. It does not appear in logs, spans,
    /// [`Relay::failing`](crate::Relay::failing) or [`on_dead_letter`](crate::RelayBuilder::on_dead_letter).
    ///
    /// The detail is discarded if the message is [sealed](crate::docs::sealing), and if the error is
    /// [unavailable](Self::unavailable), since such an error is not stored with the message.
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

    /// Whether what the handler needs is unavailable: it was made by [`unavailable`](Self::unavailable) or
    /// [`unavailable_for`](Self::unavailable_for).
    pub fn is_unavailable(&self) -> bool {
        self.0.is_unavailable
    }

    /// Whether this is a retry because of a failed connection, as `?` makes of a client's error.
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
            until: None,
            detail: None,
            error: error.into(),
        })
    }

    /// The former name of [`dead_letter`](Self::dead_letter).
    #[doc(hidden)]
    pub fn cancel(reason: impl Into<BoxError>) -> Self {
        Self::dead_letter(reason)
    }

    /// The decision about the message.
    ///
    /// ```
    /// use outbox::{Decision, HandlerError};
    ///
    /// assert_eq!(HandlerError::retry("the mail server is down").decision(), Decision::Retry);
    /// ```
    pub fn decision(&self) -> Decision {
        self.0.decision
    }
}

/// An error that `?` turns into a [`HandlerError`]: any std error.
///
/// It exists for its label, the only text that rustc shows at a `?`. `anyhow::Error`, boxed errors and
/// `String` are no std errors.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no std error",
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

/// Adds a decision to an error before `?`.
///
/// ```
/// use std::time::Duration;
///
/// use outbox::{HandlerError, ResultExt};
///
/// # async fn connect() -> std::io::Result<()> { Ok(()) }
/// async fn charge(card: &str) -> Result<(), HandlerError> {
///     let _number: u64 = card.parse().or_dead_letter()?; // it will never be a number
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
    /// On an error: don't try again, the message becomes a dead letter.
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
    // A provided method, so that an implementation in another crate, which has `or_cancel`, compiles.
    fn or_dead_letter(self) -> Result<T, HandlerError>
    where
        Self: Sized,
    {
        self.or_cancel()
    }

    /// The former name of [`or_dead_letter`](Self::or_dead_letter).
    #[doc(hidden)]
    fn or_cancel(self) -> Result<T, HandlerError>;

    /// On an error: try again after `delay` instead of the backoff.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use outbox::{HandlerError, ResultExt as _};
    ///
    /// fn read(path: &str) -> Result<String, HandlerError> {
    ///     std::fs::read_to_string(path).or_retry_after(Duration::from_secs(60))
    /// }
    ///
    /// assert!(read("no such file").is_err());
    /// ```
    fn or_retry_after(self, delay: Duration) -> Result<T, HandlerError>;

    /// On an error: what the handler needs is unavailable, see [`HandlerError::unavailable`].
    ///
    /// ```
    /// use outbox::{HandlerError, ResultExt as _};
    ///
    /// async fn connect(host: &str) -> Result<tokio::net::TcpStream, HandlerError> {
    ///     tokio::net::TcpStream::connect((host, 25)).await.or_unavailable()
    /// }
    /// ```
    // A provided method for the same reason.
    fn or_unavailable(self) -> Result<T, HandlerError>
    where
        Self: Sized,
    {
        self.or_cancel().map_err(|error| {
            let Carrier { error, .. } = error.0;
            HandlerError::unavailable(error)
        })
    }
}

impl<T, E: Into<BoxError>> ResultExt<T> for Result<T, E> {
    fn or_cancel(self) -> Result<T, HandlerError> {
        self.map_err(HandlerError::dead_letter)
    }

    fn or_retry_after(self, delay: Duration) -> Result<T, HandlerError> {
        self.map_err(|error| HandlerError::retry_after(delay, error))
    }
}

#[cfg(test)]
mod tests {
    use super::{Decision, HandlerError, ResultExt as _};

    #[test]
    fn the_former_names_make_dead_letters_too() {
        let refused = || Err::<(), _>("refused");
        for error in [
            HandlerError::dead_letter("refused"),
            HandlerError::cancel("refused"),
            refused().or_dead_letter().unwrap_err(),
            refused().or_cancel().unwrap_err(),
        ] {
            assert_eq!(error.decision(), Decision::Cancel);
            assert_eq!(error.to_string(), "refused");
        }
    }
}
