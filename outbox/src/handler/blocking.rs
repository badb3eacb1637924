//! Blocking code in a handler.

use tokio::task::JoinHandle;

use super::Delivery;
use crate::cause;

impl Delivery {
    /// Runs blocking code, such as a transaction of diesel or rusqlite, on tokio's threads for that purpose.
    ///
    /// Unlike with [`tokio::task::spawn_blocking`], the code still counts as part of this handler, and runs in its tracing span. So what it
    /// publishes after settling the message has this message as its [cause](Self::causation_id), publishing under this message's own dedup
    /// key is an error instead of a silent duplicate, and a [chain of reminders](crate::docs::replacing) cancels no other subscriber's copy.
    ///
    /// The function gets a clone of this delivery. A timeout cannot interrupt it, so check [`cancellation`](Self::cancellation) in a
    /// long loop.
    ///
    /// ```no_run
    /// # async fn example(delivery: outbox::Delivery) -> Result<(), outbox::HandlerError> {
    /// let written = delivery.spawn_blocking(|delivery| std::fs::write(delivery.id().to_string(), "done"));
    /// written.await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Panics
    ///
    /// Outside a tokio runtime.
    pub fn spawn_blocking<T: Send + 'static>(
        &self,
        function: impl FnOnce(Self) -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let (delivery, span) = (self.clone(), tracing::Span::current());
        let function = move || span.in_scope(|| function(delivery));
        tokio::task::spawn_blocking(cause::carried(self.message_id(), function))
    }
}
