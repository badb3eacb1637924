//! The builder's settings for connections to the database and to sinks.

use std::time::Duration;

use super::RelayBuilder;
use crate::store::ListenerAddress;

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Listens for commits with Postgres's LISTEN, so that messages are handled within milliseconds instead of at the next poll.
    /// Default: none, so the relay only polls.
    ///
    /// `address` is a URL such as `postgres://user@host/database`, a `PgConnectOptions` or a `&PgPool`. It must not point to a
    /// pooler in transaction mode. The relay detects and logs a listener that receives no notifications.
    ///
    /// The listener needs one additional connection. One of the listening relays, the notify leader, needs a second one, which it
    /// uses to signal to publishers whether a relay is waiting. This keeps NOTIFY out of most transactions. If either connection
    /// fails, messages wait no longer than one poll interval.
    ///
    /// The relay pings the listener at intervals of a third of the lease, and at least every 10 s. It replaces a listener that
    /// does not answer within `store_timeout`.
    ///
    /// Only Postgres supports a listener. On SQLite the relay detects commits without one, and MySQL and MariaDB have no
    /// equivalent of LISTEN. `build` fails if you set a listener for these databases, or if the address is invalid.
    ///
    /// ```no_run
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let builder = outbox::Relay::builder("shop", pool, router);
    /// let relay = builder.listener("postgres://relay@db.example.com/shop").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn listener(mut self, address: impl Into<ListenerAddress>) -> Self {
        self.listener = Some(address.into());
        self
    }

    /// Sets how long the relay waits for the database to answer a claim, settle or renewal before it drops the connection, from
    /// 10 ms to 30 days. On Postgres and MariaDB, the server also aborts the transaction after this time. Default: 10 s.
    ///
    /// Keep this well below the lease. Otherwise, when the response to a claim or settle is lost, the leases of its messages
    /// expire before the relay can try again.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).store_timeout(Duration::from_secs(5)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn store_timeout(mut self, timeout: Duration) -> Self {
        self.config.store_timeout = timeout;
        self
    }

    /// Limits the connections that the relay keeps open. At least 2, or 4 with a [listener](Self::listener). Default: 8.
    ///
    /// A relay normally uses no more than that minimum. It opens further connections while it works through a backlog, or while a
    /// statement is slow, and closes them a few seconds later. At the minimum, claims and outcomes wait for such a statement, but
    /// messages' leases are still renewed.
    ///
    /// `build` fails if the limit is below the minimum.
    ///
    /// Each source has one further connection, and so, for a moment, does a relay that [replaces](Self::max_connection_age) an old one.
    /// Above the minimum, so does a relay that waits for a message which other transactions keep locked.
    /// The limit does not apply to SQLite or to [many outboxes](crate::docs::many_outboxes).
    pub fn max_connections(mut self, connections: usize) -> Self {
        self.config.max_connections = connections;
        self
    }

    /// Sets how often the relay replaces its connections, from 1 s to 30 days. Default: 10 min.
    ///
    /// This bounds the time for which a relay stays on a server that still accepts writes although its address leads elsewhere. If a
    /// new connection fails, the relay keeps the old one. A relay leaves a read-only server within seconds, regardless of this setting.
    pub fn max_connection_age(mut self, age: Duration) -> Self {
        self.config.max_connection_age = age;
        self
    }

    /// Sets whether the relay writes to a server or a database that is set read-only, as far as its role can. Default: false, so the
    /// relay waits, and reports the setting in its health.
    ///
    /// A read-only database is often a copy, or is being moved, and a relay that writes to it delivers messages twice. See
    /// [Managed databases](crate::docs::managed_databases).
    pub fn ignore_read_only(mut self, ignore: bool) -> Self {
        self.config.ignore_read_only = ignore;
        self
    }

    /// Sets how long [`build`](Self::build) waits for sinks to [check](crate::sink::Sink::check) their destinations, from 1 ms to 30
    /// days. Default: 5 s, or the [`store_timeout`](Self::store_timeout) if that is shorter.
    ///
    /// All checks run concurrently. If a check does not finish in time, the relay logs a warning and starts anyway. If that
    /// destination turns out to be missing, the topic's messages wait, and [`Relay::health`](crate::Relay::health) reports why.
    ///
    /// Raise the timeout if your broker is slow to answer and a missing destination must prevent the relay from starting.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router).sink_check_timeout(Duration::from_secs(20)).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn sink_check_timeout(mut self, timeout: Duration) -> Self {
        self.config.sink_check_timeout = Some(timeout);
        self
    }
}
