//! Holds a transaction of the application's pool that may be dropped in the middle of a statement.

use std::ops::{Deref, DerefMut};

use sqlx::{Database, Pool};

const PRESENT: &str = "the transaction is taken only with its guard";

/// Passes the transaction and its pool to a function when it is dropped.
#[derive(Debug)]
pub(crate) struct Guarded<T, DB: Database> {
    tx: Option<T>,
    pool: Pool<DB>,
    abandon: fn(T, Pool<DB>),
}

impl<T, DB: Database> Guarded<T, DB> {
    pub(crate) fn new(tx: T, pool: &Pool<DB>, abandon: fn(T, Pool<DB>)) -> Self {
        Self {
            tx: Some(tx),
            pool: pool.clone(),
            abandon,
        }
    }

    pub(crate) fn unguarded(mut self) -> T {
        self.tx.take().expect(PRESENT)
    }
}

impl<T, DB: Database> Deref for Guarded<T, DB> {
    type Target = T;

    fn deref(&self) -> &T {
        self.tx.as_ref().expect(PRESENT)
    }
}

impl<T, DB: Database> DerefMut for Guarded<T, DB> {
    fn deref_mut(&mut self) -> &mut T {
        self.tx.as_mut().expect(PRESENT)
    }
}

impl<T, DB: Database> Drop for Guarded<T, DB> {
    fn drop(&mut self) {
        if let Some(tx) = self.tx.take() {
            (self.abandon)(tx, self.pool.clone());
        }
    }
}
