//! Decides which requests of this process may take a connection from the pool.
//!
//! A request holds its connection while its handler runs. If requests held all connections, no handler or extractor that also uses the pool
//! could continue. Copies of one request would fill the pool too, on the databases where they wait for the first one's row.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use sqlx::{Database, Pool};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

use crate::store::Table;

/// The admissions of all pools, by the address of each pool's options, which its clones share.
static POOLS: Mutex<BTreeMap<usize, Weak<Admission>>> = Mutex::new(BTreeMap::new());

/// The outbox's table, the inbox's name, and the row of an idempotency key.
pub(super) type Key = (Table, &'static str, String);

/// What all routes on one pool share.
pub(super) struct Admission {
    connections: Semaphore,
    /// The keys that a request is claiming or has won, and whether it has won.
    keys: Mutex<BTreeMap<Key, watch::Sender<bool>>>,
}

/// The right to take a connection, as the only request of this process with its key.
pub(super) struct Admitted<'a> {
    admission: &'a Admission,
    key: Key,
    _connection: Option<SemaphorePermit<'a>>,
}

impl Admission {
    /// Keep the pool for as long as the result, so that no other pool gets its address.
    pub(super) fn of<DB: Database>(pool: &Pool<DB>) -> Arc<Self> {
        let mut pools = POOLS.lock();
        pools.retain(|_, admission| admission.strong_count() > 0);
        let address = std::ptr::from_ref(pool.options()).addr();
        let of_pool = pools.entry(address).or_default();
        of_pool.upgrade().unwrap_or_else(|| {
            let size = pool.options().get_max_connections() as usize;
            // SQLite has one writer. Further requests would only occupy connections, until their busy timeout.
            let limit = if DB::NAME == "SQLite" {
                1
            } else {
                size.saturating_sub(1).max(1)
            };
            let admission = Arc::new(Self {
                connections: Semaphore::new(limit),
                keys: Mutex::default(),
            });
            *of_pool = Arc::downgrade(&admission);
            admission
        })
    }

    /// Waits until the request may take a connection. Returns `None` if another request has won the key and is running.
    ///
    /// A copy waits while the other request has not won yet, because both may be repeats of a finished request.
    pub(super) async fn admit(&self, key: Key) -> Option<Admitted<'_>> {
        loop {
            let mut other = match self.keys.lock().entry(key.clone()) {
                Entry::Occupied(other) => other.get().subscribe(),
                Entry::Vacant(free) => {
                    free.insert(watch::Sender::new(false));
                    break;
                }
            };
            if other.wait_for(|&has_won| has_won).await.is_ok() {
                return None;
            }
        }
        // This is created first, so that it frees the key if the wait is cancelled.
        let mut admitted = Admitted {
            admission: self,
            key,
            _connection: None,
        };
        admitted._connection = self.connections.acquire().await.ok();
        Some(admitted)
    }
}

impl Admitted<'_> {
    /// Records that the request runs its handler, so that its copies are refused.
    pub(super) fn win(&self) {
        if let Some(has_won) = self.admission.keys.lock().get(&self.key) {
            has_won.send_replace(true);
        }
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.admission.keys.lock().remove(&self.key);
    }
}
