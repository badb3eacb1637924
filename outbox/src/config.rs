//! The configuration of one outbox: its table and its limits.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use crate::{
    Error,
    seal::{Seal, Sealer, ShortForm},
    store::{Prepared, Settings, Signature, Table},
};

/// The configuration of one outbox: its table, limits and modes. It is cheap to clone and holds no connection.
///
/// Short forms such as `message.publish(tx)` use `Outbox::default()`. Unless you [set another one](Self::set_default), its table is
/// `public.outbox` on Postgres and `outbox` on other databases.
#[derive(Debug, Clone)]
pub struct Outbox {
    prepared: Prepared,
    /// Identifies the operator on whose behalf the outbox is used, if any.
    signature: Option<Arc<Signature>>,
}

/// Set by the first use of the default outbox, or before it by [`Outbox::set_default`].
static DEFAULT: OnceLock<Outbox> = OnceLock::new();

impl Default for Outbox {
    fn default() -> Self {
        DEFAULT
            .get_or_init(|| Self::with(Settings::default()))
            .clone()
    }
}

impl Outbox {
    /// Returns a builder that configures an outbox.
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
            is_default: false,
        }
    }

    /// Makes this the default outbox of the process. `message.publish(tx)`, [`migrate`](crate::migrate()), relays, inboxes and the test
    /// kit then use it, unless you give them another one. An operator's name is not part of the default.
    ///
    /// Call it at the start of `main`. Setting an equal outbox again succeeds, so the setup of each test can call it too. Two seals count
    /// as equal if each decrypts what the other encrypts. The first one stays in use, so this cannot rotate keys.
    ///
    /// ```no_run
    /// outbox::Outbox::builder().table("messaging.outbox").build()?.set_default()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if a default with other settings has already been set or used.
    pub fn set_default(&self) -> Result<(), Error> {
        let default = DEFAULT.get_or_init(|| Self {
            prepared: self.prepared.clone(),
            signature: None,
        });
        match default.settings().difference(self.settings()) {
            None => Ok(()),
            Some(setting) => Err(Error::config(format!(
                "a default outbox with a different `{setting}` has already been set or used, and a process has only one; call \
                 `set_default`, or build the outbox with `ShortForm::Sealed`, before the first publish, migration or relay, and \
                 pass any other outbox explicitly"
            ))),
        }
    }

    fn with(settings: Settings) -> Self {
        Self {
            prepared: Prepared::new(settings),
            signature: None,
        }
    }

    /// Returns an outbox with the same settings and another table.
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
    is_default: bool,
}

impl OutboxBuilder {
    /// Sets the table, as `table` or `schema.table`. Default: `public.outbox` on Postgres, `outbox` on other databases.
    ///
    /// Each name may contain letters of any script, digits, `_` and `-`, and must not start with a digit. Names are quoted in all SQL.
    /// The table name is limited to 50 bytes, because indexes and control tables are named after it.
    ///
    /// On MySQL and MariaDB, the schema is a database. On SQLite, any schema other than `main` causes an error when you use the
    /// outbox.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn table(mut self, name: impl Into<String>) -> Self {
        self.table = Some(name.into());
        self
    }

    /// Sets the maximum size of a payload, in bytes of JSON. Default: 1 MiB.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().max_payload(64 * 1024).build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn max_payload(mut self, bytes: usize) -> Self {
        self.settings.max_payload = bytes;
        self
    }

    /// Sets the maximum total size of a message's headers, in bytes of JSON. Headers that the library adds, such as the trace context,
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

    /// Sets how long a publish waits for the database. Default: 30 s.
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

    /// Enable this if you connect to Postgres through a pooler in transaction mode, such as PgBouncer. No prepared statement then
    /// outlives its transaction. It has no effect on other databases. Default: false.
    ///
    /// ```no_run
    /// use outbox::{Outbox, Relay};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// // The relay and the publishers must use the same outbox.
    /// let outbox = Outbox::builder().transaction_pooling(true).build()?;
    /// let relay = Relay::builder("shop", pool, router).outbox(&outbox).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn transaction_pooling(mut self, pooling: bool) -> Self {
        self.settings.transaction_pooling = pooling;
        self
    }

    /// Sets whether relays can notice a commit before their next poll. Default: true.
    ///
    /// * On Postgres, a publishing transaction uses an advisory lock to check whether a relay with a
    ///   [listener](crate::relay::RelayBuilder::listener) is waiting, and notifies the relay if so. This affects two-phase commit: a
    ///   transaction that has sent a notification can't be prepared, and a prepared transaction keeps the lock.
    /// * On MySQL, MariaDB and SQLite, a relay polls for each published message until it has claimed it, for up to a second. This works
    ///   only if the publisher uses a clone of the same [`Outbox`] in the same process.
    /// * On SQLite, a relay also checks whether the file has changed: every 250 ms, or every 20 ms while another process is publishing.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().wake(false).build()?; // transactions can be prepared
    /// # Ok::<(), outbox::Error>(())
    /// ```
    #[doc(alias = "notify")]
    pub fn wake(mut self, wake: bool) -> Self {
        self.settings.wake = wake;
        self
    }

    /// Asks the database at each publish whether a transaction is open. Enable this if your code ends transactions with plain SQL, which
    /// sqlx does not notice.
    ///
    /// The check costs a round trip, except for most single messages on MariaDB.
    ///
    /// Default: false on Postgres. True on MySQL and MariaDB, where every `CREATE`, `ALTER` or `TRUNCATE` ends the current
    /// transaction, and on SQLite, where some errors do.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().strict(true).build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn strict(mut self, strict: bool) -> Self {
        self.settings.strict = Some(strict);
        self
    }

    /// Enable this if a change data capture tool, such as Debezium, delivers the messages instead of a relay. Default: false.
    ///
    /// Messages are inserted in the `delivered` state, so no relay claims them and only their INSERT appears in the change stream.
    /// They can't be delayed, and they send no notification. Remove them with a [retention](crate::relay::Retention) setting or with
    /// [`Outbox::purge`]. See [`change_data_capture`](crate::docs::change_data_capture).
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::builder().captured(true).build()?;
    /// outbox.publish(&OrderPlaced { id: 42 }, tx).await?; // Debezium delivers it
    /// # Ok(())
    /// # }
    /// ```
    pub fn captured(mut self, captured: bool) -> Self {
        self.settings.captured = captured;
        self
    }

    /// Names the environment in which this outbox's relays run, such as `prod`.
    ///
    /// The tables store the first name that they are given, and a relay with a different name does not deliver their messages. This
    /// prevents a restored copy of the database from sending messages. See [After a restore](crate::docs::after_a_restore).
    ///
    /// Default: the variable `OUTBOX_ENVIRONMENT` of the relay's process. If that is not set either, nothing is checked.
    ///
    /// ```
    /// let outbox = outbox::Outbox::builder().environment("prod").build()?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    pub fn environment(mut self, name: impl Into<String>) -> Self {
        self.settings.environment = Some(name.into());
        self
    }

    /// Seals (encrypts) the payload of every message that is published to this outbox. The outbox's relays decrypt it. Default: no
    /// seal.
    ///
    /// `short_form` says whether `message.publish(tx)` seals too, which makes this the default outbox.
    /// See [Sealed payloads](crate::docs::sealing).
    ///
    /// ```
    /// # fn example(keys: impl outbox::seal::Seal) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::builder().seal(keys, outbox::seal::ShortForm::Sealed).build()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn seal(mut self, seal: impl Seal, short_form: ShortForm) -> Self {
        self.is_default = short_form == ShortForm::Sealed;
        self.settings.seal = Some(Sealer::new(seal));
        self
    }

    /// Validates the settings and returns the outbox.
    ///
    /// ```
    /// let refused = outbox::Outbox::builder().table("drop table").build();
    /// assert!(refused.is_err_and(|error| error.is_config()));
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the table name is not a valid identifier, a limit is zero, the environment's name is empty or contains
    /// control characters, or a seal is combined with `captured(true)`. With [`ShortForm::Sealed`], also the errors of
    /// [`set_default`](Outbox::set_default).
    pub fn build(mut self) -> Result<Outbox, Error> {
        if let Some(name) = &self.table {
            self.settings.table = Table::parse(name)?;
        }
        if self.settings.max_payload == 0 {
            return Err(Error::config(
                "`max_payload` is 0 bytes, so no message would fit; set it to at least 2",
            ));
        }
        if self.settings.max_headers == 0 {
            return Err(Error::config(
                "`max_headers` is 0 bytes, so no header would fit; set a larger limit, or `usize::MAX` for no limit",
            ));
        }
        if self.settings.publish_timeout.is_zero() {
            return Err(Error::config(
                "`publish_timeout` is zero, so no publish could succeed; set it to at least 1 ms",
            ));
        }
        if let Some(name) = &self.settings.environment {
            check_environment(name)?;
        }
        if self.settings.captured && self.settings.seal.is_some() {
            return Err(Error::config(
                "an outbox with `captured(true)` can't have a seal, because no relay would decrypt its payloads; remove \
                 one of the two settings",
            ));
        }
        if self.settings.captured {
            // No relay waits for captured messages.
            self.settings.wake = false;
        }
        let outbox = Outbox::with(self.settings);
        if self.is_default {
            outbox.set_default()?;
        }
        Ok(outbox)
    }
}

/// Checks that `name` is a valid environment name.
pub(crate) fn check_environment(name: &str) -> Result<(), Error> {
    if name.trim().is_empty() || name.contains(char::is_control) {
        Err(Error::config(format!(
            "{name:?} is not a valid environment name; use a word such as `prod`"
        )))
    } else {
        Ok(())
    }
}
