//! Holds a transaction of the application's pool that may be dropped in the middle of a statement.

use std::ops::{Deref, DerefMut};

const PRESENT: &str = "the transaction is taken only with its guard";

/// Passes the transaction to a function when it is dropped.
#[derive(Debug)]
pub(crate) struct Guarded<T> {
    tx: Option<T>,
    abandon: fn(T),
}

impl<T> Guarded<T> {
    pub(crate) fn new(tx: T, abandon: fn(T)) -> Self {
        Self {
            tx: Some(tx),
            abandon,
        }
    }

    pub(crate) fn unguarded(mut self) -> T {
        self.tx.take().expect(PRESENT)
    }
}

impl<T> Deref for Guarded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.tx.as_ref().expect(PRESENT)
    }
}

impl<T> DerefMut for Guarded<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.tx.as_mut().expect(PRESENT)
    }
}

impl<T> Drop for Guarded<T> {
    fn drop(&mut self) {
        if let Some(tx) = self.tx.take() {
            (self.abandon)(tx);
        }
    }
}
