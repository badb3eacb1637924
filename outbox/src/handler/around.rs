//! The application's hooks around each call of a handler.
//!
//! The handler's outcome travels past the hook, through a channel. A hook can therefore add a failure, but can't remove or forge one.

use std::{fmt, sync::Arc};

use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

use super::{Answer, Answering, CallItem, Delivery, Failed, IntoOutcome, Outcome, Outcomes, Reply};

/// A call of a handler, which produces an outcome for each of its messages.
type Running = BoxFuture<'static, Vec<Outcome>>;

/// One call of a handler that has not started yet. See [`RelayBuilder::around`](crate::relay::RelayBuilder::around).
#[must_use = "the attempt fails unless you await `call.run()`"]
pub struct Call {
    handler: &'static str,
    deliveries: Vec<Delivery>,
    running: Running,
    outcomes: oneshot::Sender<Vec<Outcome>>,
}

impl Call {
    /// The name of the handler's function.
    pub fn handler(&self) -> &'static str {
        self.handler
    }

    /// The deliveries of the call's messages. There is exactly one, unless the handler takes batches.
    ///
    /// Only the handler can settle a message, so [`Delivery::settle_in`] does nothing for these.
    pub fn deliveries(&self) -> &[Delivery] {
        &self.deliveries
    }

    /// The value of a header, if all messages of the call have the same one. A batch can mix the messages of several tenants.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut values = self.deliveries.iter().map(|delivery| delivery.header(name));
        values
            .next()?
            .filter(|first| values.all(|other| other == Some(first)))
    }

    /// Runs the handler.
    ///
    /// # Errors
    ///
    /// The text of the handler's error, or of the first error in a batch. The relay acts on the handler's own error, whether or not
    /// you return this one.
    pub async fn run(mut self) -> Result<(), CallError> {
        let outcomes = tokio::select! {
            biased;
            // A hook may have moved the call to another task, where it must not outlive its attempt.
            () = self.outcomes.closed() => return Err(CallError("the attempt has ended".to_owned())),
            outcomes = self.running => outcomes,
        };
        let error = outcomes
            .iter()
            .find_map(|outcome| outcome.0.as_ref().err())
            .map(|failed| CallError(failed.text.clone()));
        // The relay may have stopped waiting.
        let _ = self.outcomes.send(outcomes);
        error.map_or(Ok(()), Err)
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call")
            .field("handler", &self.handler)
            .finish_non_exhaustive()
    }
}

/// The text of a handler's error and of its causes, as [`Call::run`] returns it.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct CallError(String);

type Hook = Arc<dyn Fn(Call) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// The hooks of a relay, from the outermost to the innermost.
#[derive(Clone, Default)]
pub(crate) struct Hooks(Vec<Hook>);

impl Hooks {
    pub(crate) fn push<F>(&mut self, hook: impl Fn(Call) -> F + Send + Sync + 'static)
    where
        F: Future<Output: IntoOutcome> + Send + 'static,
    {
        self.0.push(Arc::new(move |call| {
            let hook = hook(call);
            Box::pin(async { hook.await.into_outcome() })
        }));
    }

    /// Wraps the call of a handler of single messages.
    pub(crate) fn around_one(
        &self,
        handler: &'static str,
        delivery: &Delivery,
        call: BoxFuture<'static, Outcome>,
    ) -> BoxFuture<'static, Outcome> {
        if self.0.is_empty() {
            return call;
        }
        let running = self.around(
            handler,
            std::slice::from_ref(delivery),
            Box::pin(async { vec![call.await] }),
        );
        Box::pin(async { running.await.swap_remove(0) })
    }

    /// Starts the call of a batch handler, and holds its answers back until the hooks have finished.
    pub(crate) fn around_batch(
        &self,
        handler: &'static str,
        mut messages: Vec<CallItem>,
        start: impl FnOnce(Vec<CallItem>) -> Answering,
    ) -> Answering {
        let Some(relay) = messages
            .first()
            .filter(|_| !self.0.is_empty())
            .map(|first| first.answers.clone())
        else {
            return start(messages);
        };
        let (sender, mut answers) = mpsc::unbounded_channel();
        let mut open = Vec::new();
        for message in &mut messages {
            message.answers = sender.clone();
            open.push((message.number, message.delivery.clone()));
        }
        let call = start(messages);
        // These messages could not be decoded, and are not part of the call.
        while let Ok(answer) = answers.try_recv() {
            open.retain(|(number, _)| *number != answer.number);
            let _ = relay.send(answer);
        }
        if open.is_empty() {
            return call;
        }
        let (numbers, deliveries): (Vec<_>, Vec<_>) = open.into_iter().unzip();
        let running = Box::pin(async move {
            call.await;
            Vec::from_iter(std::iter::from_fn(|| {
                match answers.try_recv().ok()?.reply {
                    Reply::Handled(outcome) => Some(outcome),
                    _ => None,
                }
            }))
        });
        let running = self.around(handler, &deliveries, running);
        Box::pin(async move {
            for (number, outcome) in numbers.into_iter().zip(running.await) {
                let _ = relay.send(Answer {
                    number,
                    reply: Reply::Handled(outcome),
                });
            }
        })
    }

    fn around(
        &self,
        handler: &'static str,
        deliveries: &[Delivery],
        innermost: Running,
    ) -> Running {
        self.0.iter().rfold(innermost, |running, hook| {
            let hook = Arc::clone(hook);
            let count = deliveries.len();
            let deliveries = deliveries.iter().map(Delivery::without_settling).collect();
            Box::pin(async move {
                let (outcomes, mut of_handler) = oneshot::channel();
                let Outcome(of_hook) = hook(Call { handler, deliveries, running, outcomes }).await;
                let failed = match (of_handler.try_recv(), of_hook) {
                    (Ok(outcomes), Ok(())) => return outcomes,
                    // The hook has probably passed on the handler's error, which concerns only the messages that failed.
                    (Ok(outcomes), Err(_)) if outcomes.iter().any(|outcome| outcome.0.is_err()) => return outcomes,
                    (_, Err(failed)) => failed,
                    (Err(_), Ok(())) => Failed::retry("the `around` hook returned before the handler had finished; await `call.run()` in it".to_owned()),
                };
                Outcomes::OfAll(Outcome(Err(failed))).of_each(count)
            })
        })
    }
}

impl fmt::Debug for Hooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hooks").field(&self.0.len()).finish()
    }
}
