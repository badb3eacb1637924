//! Cause and correlation: the headers that link a message to the one whose handler published it.
//!
//! A handler publishes on a plain transaction of any driver, which cannot carry the link. So the link is kept with the handler's
//! future instead, from the moment at which the handler settles its message in a transaction. The ids of the handler's messages are
//! kept there from its start, so that a publish can tell that it duplicates one of them.

use std::{cell::Cell, collections::BTreeMap};

use uuid::Uuid;

/// The header with the id of the message whose handler published this one.
pub(crate) const CAUSATION_ID: &str = "outbox-causation-id";

/// The header that all messages of a chain share.
pub(crate) const CORRELATION_ID: &str = "outbox-correlation-id";

/// The stored header with the id under which a received message was published. It spares every claim the column `source_id`, and
/// reaches no handler or sink.
pub(crate) const SOURCE_ID: &str = "outbox-source-id";

/// The message that a handler is handling.
#[derive(Debug, Clone)]
pub(crate) struct Cause {
    pub(crate) id: String,
    pub(crate) correlation_id: String,
}

/// The published ids of the messages that a handler was called with.
#[derive(Clone)]
enum Handled {
    One(Uuid),
    Batch(Vec<Uuid>),
}

tokio::task_local! {
    static CURRENT: Cell<Option<Box<Cause>>>;
    static HANDLED: Handled;
}

/// Runs the future of the handler of this message, in which [`set`] can then be called.
pub(crate) fn scope<F: Future>(message: Uuid, handler: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(
        Cell::new(None),
        HANDLED.scope(Handled::One(message), handler),
    )
}

/// Runs the future of a call with these messages. A batch is not the cause of what the call publishes.
pub(crate) fn batch_scope<F: Future>(
    messages: Vec<Uuid>,
    call: F,
) -> impl Future<Output = F::Output> {
    HANDLED.scope(Handled::Batch(messages), call)
}

/// Wraps a function, so that it runs as part of the current handler's call on any thread. Outside a call, it runs as the handler of
/// `message`. A cause that the function sets ends with it.
pub(crate) fn carried<T>(message: Uuid, function: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let handled = HANDLED
        .try_with(Handled::clone)
        .unwrap_or(Handled::One(message));
    let is_batch = matches!(handled, Handled::Batch(_));
    let cause = CURRENT.try_with(|current| {
        let cause = current.take();
        current.set(cause.clone());
        cause
    });
    move || {
        HANDLED.sync_scope(handled, || {
            if is_batch {
                return function();
            }
            CURRENT.sync_scope(Cell::new(cause.unwrap_or_default()), function)
        })
    }
}

/// The published ids of the messages with which the running handler was called.
pub(crate) fn handled() -> Vec<Uuid> {
    let handled = HANDLED.try_with(|handled| match handled {
        Handled::One(id) => vec![*id],
        Handled::Batch(ids) => ids.clone(),
    });
    handled.unwrap_or_default()
}

/// Makes this the cause of all messages that the running handler publishes from now on. Does nothing outside a [`scope`].
pub(crate) fn set(cause: Cause) {
    let _ = CURRENT.try_with(|current| current.set(Some(Box::new(cause))));
}

/// Adds the headers of the current cause, if there is one.
pub(crate) fn inject(headers: &mut BTreeMap<String, String>) {
    let _ = CURRENT.try_with(|current| {
        let cause = current.take();
        if let Some(cause) = &cause {
            // A handler that passes on its own headers also passes on the cause of the message that it received.
            headers.insert(CAUSATION_ID.to_owned(), cause.id.clone());
            let correlation_id = headers.entry(CORRELATION_ID.to_owned());
            correlation_id.or_insert_with(|| cause.correlation_id.clone());
        }
        current.set(cause);
    });
}
