//! Runs an operation of a session, and repeats it after a failure that had no effect.
//!
//! The relay has dozens of operations. The loop takes them as trait objects, so that it is compiled only once.

use std::marker::PhantomData;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::Connection;
use crate::{Error, store::Session};

/// Runs one operation on a [`Connection`]: `with_session!(connection, "claiming", |session| session.claim(&claim))`.
///
/// The operation may be started several times, so it can change the caller's variables only through a lock.
macro_rules! with_session {
    ($connection:expr, $doing:literal, |$session:ident| async $body:block) => {
        with_session!($connection, $doing, |lent| (async {
            // This moves the reference into the future, which borrows everything else.
            let $session = lent;
            $body
        }))
    };
    ($connection:expr, $doing:literal, |$session:ident| $operation:expr) => {
        $connection
            .call($doing, &|$session, _| Box::pin($operation))
            .await
    };
}
pub(in crate::relay) use with_session;

type Running<'s, T> = BoxFuture<'s, Result<T, sqlx::Error>>;

/// Starts an operation. The second argument proves that `'a` outlives `'s`, so that the future can borrow from the caller.
type Start<'a, T> =
    dyn for<'s> Fn(&'s mut dyn Session, PhantomData<&'s &'a ()>) -> Running<'s, T> + Sync + 'a;

/// An operation that stores its own result.
trait Erased: Send {
    fn start<'s>(&'s mut self, session: &'s mut dyn Session) -> Running<'s, ()>;
}

struct Typed<'a, T> {
    start: &'a Start<'a, T>,
    result: Option<T>,
}

impl<T: Send> Erased for Typed<'_, T> {
    fn start<'s>(&'s mut self, session: &'s mut dyn Session) -> Running<'s, ()> {
        Box::pin(async move {
            self.result = Some((self.start)(session, PhantomData).await?);
            Ok(())
        })
    }
}

impl Connection {
    /// The implementation of [`with_session`].
    pub(in crate::relay) fn call<'a, T: Send>(
        &'a mut self,
        doing: &'static str,
        start: &'a Start<'a, T>,
    ) -> BoxFuture<'a, Result<T, Error>> {
        Box::pin(async move {
            let mut operation = Typed {
                start,
                result: None,
            };
            self.repeat(doing, &mut operation).await?;
            Ok(operation
                .result
                .expect("a successful operation stores its result"))
        })
    }

    async fn repeat(
        &mut self,
        doing: &'static str,
        operation: &mut dyn Erased,
    ) -> Result<(), Error> {
        let began = Instant::now();
        loop {
            let slot = self.borrow_session().await;
            let (result, again) = match self.take().await {
                Err(error) => (Err(error), false),
                Ok(mut session) => {
                    let result = self.finish(doing, operation.start(&mut *session)).await;
                    let again = self.put_back(session, result.as_ref().err()).await;
                    (result, again)
                }
            };
            self.return_session(slot);
            match self.lock_retry(result.as_ref().err(), began) {
                Some(pause) => tokio::time::sleep(pause).await,
                None if again => {}
                None => return result,
            }
        }
    }
}
