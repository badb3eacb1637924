//! A thread that owns a consumer.
//!
//! Most calls of librdkafka block, and dropping a consumer during an outage can take a whole session timeout. Tokio's blocking pool
//! would make the runtime's shutdown wait for that.

use std::{
    pin::Pin,
    sync::mpsc,
    task::{Context, Poll},
    thread,
};

use outbox::source::SourceError;
use tokio::sync::oneshot;

type Call<T> = Box<dyn FnOnce(&mut T) + Send>;

/// Runs calls on a `T`, one at a time. The thread drops the `T` when the worker is stopped or dropped.
pub(super) struct Worker<T> {
    /// `None` stops the thread.
    calls: mpsc::Sender<Option<Call<T>>>,
    /// The thread drops the other end after the `T`.
    running: oneshot::Sender<()>,
}

/// The future result of a call. Dropping it cancels the call.
pub(super) struct Reply<R>(oneshot::Receiver<Result<R, SourceError>>);

impl<T: 'static> Worker<T> {
    pub(super) async fn start(
        create: impl FnOnce() -> Result<T, SourceError> + Send + 'static,
    ) -> Result<Self, SourceError> {
        let (calls, queue) = mpsc::channel::<Option<Call<T>>>();
        let (running, is_running) = oneshot::channel();
        let (created, reply) = oneshot::channel();
        thread::Builder::new()
            .name("outbox-kafka".to_owned())
            .spawn(move || {
                // A reply fails only if the caller has stopped waiting for it.
                match create() {
                    Ok(mut owned) => {
                        let _ = created.send(Ok(()));
                        while let Ok(Some(call)) = queue.recv() {
                            call(&mut owned);
                        }
                    }
                    Err(error) => drop(created.send(Err(error))),
                }
                drop(is_running);
            })?;
        Reply(reply).await?;
        Ok(Self { calls, running })
    }

    /// Starts a call. Its second argument returns whether the call has been cancelled.
    pub(super) fn run<R: Send + 'static>(
        &self,
        call: impl FnOnce(&mut T, &dyn Fn() -> bool) -> Result<R, SourceError> + Send + 'static,
    ) -> Reply<R> {
        let (done, reply) = oneshot::channel();
        // If the thread has ended, the call is dropped, and the reply reports that.
        let _ = self.calls.send(Some(Box::new(move |owned| {
            let result = call(owned, &|| done.is_closed());
            let _ = done.send(result);
        })));
        Reply(reply)
    }

    /// Waits until the thread has dropped the `T`.
    pub(super) async fn stop(&mut self) {
        let _ = self.calls.send(None);
        self.running.closed().await;
    }
}

impl<R> Future for Reply<R> {
    type Output = Result<R, SourceError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = Pin::new(&mut self.0).poll(context);
        reply.map(|reply| reply.unwrap_or_else(|_| Err("the Kafka consumer has stopped".into())))
    }
}
