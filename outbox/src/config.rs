//! The configured handle of one outbox: where its table is and within which limits it is used.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use crate::{
    Error, Seal,
    seal::Sealer,
    store::{Prepared, Settings, Signature, Table},
};

/// One outbox: its table, limits and modes. Cheap to clone; holds no connection.
///
/// `Outbox::default()` is what the short forms use: table `public.outbox` on Postgres, `outbox`
/// elsewhere.
#[derive(Debug, Clone)]
pub struct Outbox {
    prepared: Prepared,
    /// Of the person on whose behalf it is used, if there is one.
    signature: Option<Arc<Signature>>,
}

impl Default for Outbox {
    fn default() -> Self {
        // Rendering the statements costs a few microseconds; the default's never change.
        static DEFAULT: LazyLock<Outbox> = LazyLock::new(|| Outbox::with(Settings::default()));
        DEFAULT.clone()
    }
}

impl Outbox {
    /// Configures an outbox.
    ///
    /// ```
    /// use outbox::Outbox;
    ///
    /// let billing = Outbox::builder().table("billing.outbox").max_payload(64 * 1024).build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn builder() -> OutboxBuilder {
        OutboxBuilder {
            settings: Settings::default(),
            table: None,
        }
    }

    fn with(settings: Settings) -> Self {
        Self {
            prepared: Prepared::new(settings),
            signature: None,
        }
    }

    /// An outbox with the same settings in another table.
    pub(crate) fn in_table(&self, table: Table) -> Self {
        Self::with(Settings {
            table,
            ..self.settings().clone()
        })
    }

    pub(crate) fn signed(&self, signature: Signature) -> Self {
        Self {
            prepared: self.prepared.clone(),
            signature: Some(Arc::new(signature)),
        }
    }

    pub(crate) fn signature(&self) -> Signature {
        self.signature.as_deref().cloned().unwrap_or_default()
    }

    pub(crate) fn settings(&self) -> &Settings {
        self.prepared.settings()
    }

    pub(crate) fn prepared(&self) -> &Prepared {
        &self.prepared
    }
}

/// Configures an [`Outbox`].
#[derive(Debug, Clone)]
#[must_use = "call `.build()`"]
pub struct OutboxBuilder {
    settings: Settings,
    table: Option<String>,
}

impl OutboxBuilder {
    /// The table, as `table` or `schema.table`. Each name: letters of any script, digits, `_` and `-`, not starting
    /// with a digit; it is quoted in all SQL. The table's name has at most 50 bytes, since indexes
    /// and control tables are named after it. On MySQL and MariaDB a schema is a database. On SQLite a schema other
    /// than `main` is refused when the outbox is used. Default: `public.outbox` on Postgres, `outbox` elsewhere.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn table(mut self, name: impl Into<String>) -> Self {
        self.table = Some(name.into());
        self
    }

    /// The largest payload in bytes of JSON. Default: 1 MiB.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().max_payload(64 * 1024).build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn max_payload(mut self, bytes: usize) -> Self {
        self.settings.max_payload = bytes;
        self
    }

    /// The limit on all headers of one message together, in bytes of JSON. Headers that outbox adds, such as the trace context,
    /// count too. Default: 1 MiB.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().max_headers(8 * 1024).build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn max_headers(mut self, bytes: usize) -> Self {
        self.settings.max_headers = bytes;
        self
    }

    /// How long a publish waits for the database. Default: 30 s.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let outbox = outbox::Outbox::builder().publish_timeout(Duration::from_secs(5)).build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn publish_timeout(mut self, timeout: Duration) -> Self {
        self.settings.publish_timeout = timeout;
        self
    }

    /// Postgres only. For connections through a pooler in transaction mode, such as PgBouncer: no
    /// prepared statement outlives its transaction. Default: false.
    ///
    /// ```no_run
    /// use outbox::{Outbox, Relay};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// // The relay and the publishers use the same one.
    /// let outbox = Outbox::builder().transaction_pooling(true).build()?;
    /// let relay = Relay::builder(pool, router).outbox(&outbox).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn transaction_pooling(mut self, pooling: bool) -> Self {
        self.settings.transaction_pooling = pooling;
        self
    }

    /// The name of [`transaction_pooling`](Self::transaction_pooling) in the first version.
    #[doc(hidden)]
    pub fn pooler(self, pooler: bool) -> Self {
        self.transaction_pooling(pooler)
    }

    /// Whether relays may notice a commit before their next poll. On MySQL and MariaDB an idle one looks a few times in
    /// the second after each publish, if that was to a clone of the same [`Outbox`] in the same process: it sees the
    /// publish, though not the commit. On SQLite it looks every 20 ms whether the file has changed. On Postgres a
    /// publishing transaction asks by an advisory lock whether a relay that
    /// [listens](crate::RelayBuilder::listener) waits to be woken, and notifies it then.
    /// A transaction that has notified can't be prepared (two-phase commit), and one that is prepared
    /// keeps the lock. Default: true.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().wake(false).build()?; // transactions can be prepared
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn wake(mut self, wake: bool) -> Self {
        self.settings.wake = wake;
        self
    }

    /// Asks the server at each publish whether a transaction is open, for code that ends
    /// transactions by plain SQL behind sqlx's back. It costs a round trip, but for most single messages on MariaDB.
    /// SQLite has no such question.
    /// Default: false on Postgres; true on MySQL and MariaDB, where each `CREATE`, `ALTER` or `TRUNCATE` ends the
    /// transaction that it stands in.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().strict(true).build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn strict(mut self, strict: bool) -> Self {
        self.settings.strict = Some(strict);
        self
    }

    /// For messages that a reader of the database's stream of changes delivers, such as Debezium, and no relay: they
    /// are written as delivered, so that no relay claims them and nothing but their INSERT stands in the
    /// stream. A [retention](crate::Retention), or [`Outbox::purge`], removes them. They can't be delayed, and
    /// wake nobody. Default: false. The page [`change_data_capture`](crate::change_data_capture) has the rest.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::builder().captured(true).build()?;
    /// outbox.publish(&OrderPlaced { id: 42 }, tx).await?; // Debezium delivers it
    /// # Ok(())
    /// # }
    /// ```
    pub fn captured(mut self, captured: bool) -> Self {
        self.settings.captured = captured;
        self
    }

    /// Where the relays of this outbox run, such as `prod`. The tables keep the name that they get first, and relays with another
    /// one leave their messages alone: a restored copy does not send. Default: the variable `OUTBOX_ENVIRONMENT` of the relay's
    /// process, or no name and no check. The page [After a restore](crate::docs::after_a_restore) has the rest.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().environment("prod").build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn environment(mut self, name: impl Into<String>) -> Self {
        self.settings.environment = Some(name.into());
        self
    }

    /// Encrypts the payload of each message that is published to this outbox; its relays decrypt it. `message.publish(tx)` goes to
    /// the default outbox, which has no seal. Default: none. The page [Sealed payloads](crate::docs::sealing) has the rest.
    ///
    /// ```
    /// # fn example(keys: impl outbox::Seal) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::builder().seal(keys).build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn seal(mut self, seal: impl Seal) -> Self {
        self.settings.seal = Some(Sealer::new(seal));
        self
    }

    /// The outbox.
    ///
    /// ```
    /// let refused = outbox::Outbox::builder().table("drop table").build();
    /// assert!(refused.is_err_and(|error| error.is_config()));
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] for a table name that is no identifier, for limits of zero, for the name of an environment that is empty,
    /// and for a seal with `captured(true)`.
    pub fn build(mut self) -> Result<Outbox, Error> {
        if let Some(name) = &self.table {
            self.settings.table = Table::parse(name)?;
        }
        if self.settings.max_payload == 0 {
            return Err(Error::config(
                "`max_payload` is 0 bytes: no message fits; give at least 2",
            ));
        }
        if self.settings.max_headers == 0 {
            return Err(Error::config(
                "`max_headers` is 0 bytes: no header would fit; give a larger limit, or `usize::MAX` for none",
            ));
        }
        if self.settings.publish_timeout.is_zero() {
            return Err(Error::config(
                "`publish_timeout` is zero: no publish could succeed; give at least 1 ms",
            ));
        }
        if let Some(name) = &self.settings.environment {
            check_environment(name)?;
        }
        if self.settings.captured && self.settings.seal.is_some() {
            return Err(Error::config(
                "an outbox with `captured(true)` can't have a seal: no relay would open its payloads; remove one of the two",
            ));
        }
        if self.settings.captured {
            // No relay waits for them.
            self.settings.wake = false;
        }
        Ok(Outbox::with(self.settings))
    }
}

/// Refuses what can't be the name of an environment.
pub(crate) fn check_environment(name: &str) -> Result<(), Error> {
    match name.trim().is_empty() || name.contains(char::is_control) {
        true => Err(Error::config(format!(
            "{name:?} can't be the name of an environment; give a word, such as `prod`"
        ))),
        false => Ok(()),
    }
}
