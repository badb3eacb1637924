//! How publishers and relays signal each other on Postgres: a channel, and advisory locks that say whether a relay
//! waits for a notification.

use crate::{row::fnv::hash_32, store::Table};

const DEFAULT_SCHEMA: &str = "public";

/// The channel and the advisory locks of one outbox. If the hashes of two tables collide, their publishers also notify each other's
/// relays, which then find nothing to claim.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Signals {
    hash: u32,
}

/// The first half of the advisory locks' keys: "outb" and "outc".
const ENABLED: i32 = 0x6f75_7462;
#[cfg(feature = "postgres")]
const LEADER: i32 = 0x6f75_7463;

impl Signals {
    pub(crate) fn of(table: &Table) -> Self {
        let schema = table.schema().unwrap_or(DEFAULT_SCHEMA);
        let name = format!("{schema}.{}", table.name());
        Self {
            hash: hash_32(&name),
        }
    }

    pub(crate) fn channel(self) -> String {
        format!("outbox_{:08x}", self.hash)
    }

    /// The lock that turns notifications on. The notify leader holds it exclusively while a relay is waiting. Transactions that
    /// published without notifying hold it in shared mode.
    pub(crate) fn enabled(self) -> String {
        format!("{ENABLED}, {}", self.hash.cast_signed())
    }

    /// The lock that the notify leader's listener holds.
    #[cfg(feature = "postgres")]
    pub(crate) fn leader(self) -> String {
        format!("{LEADER}, {}", self.hash.cast_signed())
    }

    /// The second half of the lock keys with which relays coordinate their claims from a route. See `sql/claim.sql`.
    #[cfg(feature = "postgres")]
    pub(crate) fn claiming(self, route: crate::row::route::Route) -> i32 {
        let queue = route.queue;
        let variant = route.variant;
        let subscriber = queue.name().map_or(0, |name| hash_32(name).rotate_left(16));
        let variant =
            variant.version ^ (i32::from(variant.share) << 24) ^ (i32::from(variant.sealed) << 30);
        (self.hash ^ hash_32(queue.topic) ^ subscriber).cast_signed() ^ variant
    }

    /// An expression that sends a notification when the transaction commits, if a relay is waiting.
    pub(crate) fn notify(self) -> String {
        self.notify_with("''")
    }

    /// Like `notify`, with the payload that the expression `payload` returns.
    pub(crate) fn notify_with(self, payload: &str) -> String {
        let channel = self.channel();
        let enabled = self.enabled();
        format!(
            "CASE WHEN pg_try_advisory_xact_lock_shared({enabled}) THEN NULL ELSE pg_notify('{channel}', {payload}) END"
        )
    }

    /// Adds a notification to `silent`, a statement that makes rows claimable and returns `column`. At most one notification is sent.
    /// None is sent if no row changed, because the join only evaluates `notified` when there is a row.
    pub(crate) fn notifying(self, column: &str, silent: &str) -> String {
        self.announcing(column, silent, "''")
    }

    /// Like `notifying`, with an SQL expression for the notification's payload.
    pub(crate) fn announcing(self, column: &str, silent: &str, payload: &str) -> String {
        format!(
            "WITH changed AS ({silent}), notified AS (SELECT {}) \
             SELECT changed.{column} FROM changed LEFT JOIN notified ON true",
            self.notify_with(payload)
        )
    }

    /// The `notify` expression as a statement, for a transaction that publishes with plain SQL.
    #[cfg(feature = "postgres")]
    pub(crate) fn plain_sql(self) -> String {
        format!(
            "-- Run this in the same transaction to notify listening relays. Without it, the message waits for their next poll.\n\
             SELECT {};\n",
            self.notify()
        )
    }
}
