//! Calls a batch handler, and reports a result for each message.

use std::panic::AssertUnwindSafe;

use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use super::{
    Batch, FromRef, Item, Outcomes, State,
    call_item::{Answer, CallItem, Reply},
};
use crate::event::{OwnedMessages, Stored};

/// The first argument of a handler with `batch`, converted from a [`Batch`].
#[diagnostic::on_unimplemented(
    message = "a handler with `batch` can't take `{Self}`",
    label = "neither `Vec<M>` nor `outbox::handle::Batch<M>`",
    note = "take `Vec<M>`, or `outbox::handle::Batch<M>` for the delivery of each message; or remove `batch`"
)]
pub trait Batched: From<Batch<Self::Message>> {
    /// The message type.
    type Message: OwnedMessages;
}

impl<M: OwnedMessages> Batched for Batch<M> {
    type Message = M;
}

impl<M: OwnedMessages> Batched for Vec<M> {
    type Message = M;
}

/// An argument that a handler with `batch` can take after its messages.
#[diagnostic::on_unimplemented(
    message = "a handler with `batch` can't take `{Self}` as an argument",
    label = "belongs to one message, and there are many",
    note = "take `outbox::handle::Batch<M>` in place of `Vec<M>`: each of its items has the message and its `delivery`",
    note = "after its messages such a handler takes `outbox::State<T>` only"
)]
pub trait FromState<S>: Send {
    /// Extracts the value from the relay's state.
    fn from_state(state: &S) -> Self;
}

impl<S, T: FromRef<S> + Send> FromState<S> for State<T> {
    fn from_state(state: &S) -> Self {
        Self(T::from_ref(state))
    }
}

/// A running call of a batch handler or a sink. It reports the result of each message separately.
pub type Answering = BoxFuture<'static, ()>;

/// Sends the outcomes of a batch handler's call to the relay.
#[derive(Debug)]
pub struct Answers {
    /// The indexes, within the call, of the messages that the handler receives.
    numbers: Vec<usize>,
    /// `None` if the call has no messages.
    to: Option<mpsc::UnboundedSender<Answer>>,
}

impl Answers {
    /// Runs the handler and reports its outcomes. Skips the handler if no message could be decoded.
    pub fn of(self, handler: impl Future<Output = Outcomes> + Send + 'static) -> Answering {
        Box::pin(async move {
            let (false, Some(to)) = (self.numbers.is_empty(), self.to) else {
                return;
            };
            let outcomes = handler.await.of_each(self.numbers.len());
            for (number, outcome) in self.numbers.into_iter().zip(outcomes) {
                let reply = Reply::Handled(outcome);
                // The relay may have stopped waiting.
                let _ = to.send(Answer { number, reply });
            }
        })
    }
}

/// Decodes the messages of a call. A message that can't be decoded is reported to the relay at once and left out of the batch.
pub(crate) fn decoded<M: OwnedMessages>(messages: Vec<CallItem>) -> (Batch<M>, Answers) {
    let mut numbers = Vec::with_capacity(messages.len());
    let to = messages.first().map(|message| message.answers.clone());
    let items = messages.into_iter().filter_map(|call_item| {
        // Decoding can panic, because it runs the user's code: `Deserialize` and the validation rules.
        let decoding = || {
            M::outbox_decode(Stored {
                topic: call_item.delivery.topic(),
                version: call_item.version,
                payload: &call_item.payload,
            })
        };
        let why = match std::panic::catch_unwind(AssertUnwindSafe(decoding)) {
            Ok(Ok(message)) => {
                numbers.push(call_item.number);
                let delivery = call_item.delivery;
                return Some(Item { message, delivery });
            }
            Ok(Err(undecodable)) => Reply::Undecodable(undecodable),
            Err(panic) => Reply::Panicked(panic),
        };
        call_item.answer(why);
        None
    });
    let batch = items.collect();
    (batch, Answers { numbers, to })
}
