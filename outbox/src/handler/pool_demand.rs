//! Warns when handlers that hold a transaction can take every connection of the application's pool.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use sqlx::Pool;

/// The handlers of one relay that have called [`Delivery::begin`](super::Delivery::begin).
///
/// The relay can't check this when it is built, because the pool is somewhere in the application's state. Only a call to `begin`
/// reveals which handler uses which pool.
#[derive(Debug, Default)]
pub(crate) struct PoolDemand {
    /// For each pool, the concurrency of each handler that uses it.
    pools: Mutex<HashMap<usize, HashMap<usize, usize>>>,
    has_warned: AtomicBool,
}

/// One handler's contribution to its relay's [`PoolDemand`].
#[derive(Debug)]
pub(crate) struct PoolUser {
    pub(crate) demand: Arc<PoolDemand>,
    /// The topic, with the subscriber's name if there is one.
    pub(crate) topic: &'static str,
    /// The handler's number in its relay. The variants of an enum have one handler, and share its limit.
    pub(crate) handler: usize,
    pub(crate) handler_concurrency: Option<usize>,
    pub(crate) relay_concurrency: usize,
}

impl PoolUser {
    /// Records that the handler takes a connection from `pool`. Warns at most once for each relay.
    pub(super) fn takes_from<DB: sqlx::Database>(&self, pool: &Pool<DB>) {
        let PoolDemand { pools, has_warned } = &*self.demand;
        let max_connections = pool.options().get_max_connections() as usize;
        if self.relay_concurrency < max_connections || has_warned.load(Relaxed) {
            return;
        }
        // Clones of a pool share their options, so the address identifies the pool.
        let address = std::ptr::from_ref(pool.options()).addr();
        let concurrency = {
            let mut pools = pools.lock();
            let handlers = pools.entry(address).or_default();
            handlers.insert(
                self.handler,
                self.handler_concurrency.unwrap_or(self.relay_concurrency),
            );
            handlers.values().copied().fold(0, usize::saturating_add)
        };
        let concurrency = concurrency.min(self.relay_concurrency);
        if concurrency >= max_connections && !has_warned.swap(true, Relaxed) {
            tracing::warn!(
                topic = self.topic,
                "handlers that call `delivery.begin` can take the whole pool: {concurrency} can run at once, and the pool has \
                 {max_connections} connections, so web requests and other users of the pool may have to wait; set \
                 `#[outbox::handler(concurrency = ..)]` below the pool's size, or enlarge the pool"
            );
        }
    }
}
