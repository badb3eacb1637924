//! The application's list of the outboxes that one relay serves.

use std::{collections::BTreeMap, fmt, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::BoxFuture};

use crate::{
    Error,
    relay::RelayBuilder,
    store::{Table, connect_briefly},
};

/// Selects one or more outboxes in a database, for [`RelayBuilder::outboxes`]. See [Many outboxes](crate::docs::many_outboxes).
///
/// ```
/// use outbox::relay::Outboxes;
///
/// let all = [
///     Outboxes::schemas("customer_"),
///     Outboxes::table("outbox").in_database("eu", "postgres://relay@eu.internal/shop"),
/// ];
/// ```
#[derive(Clone)]
#[must_use = "pass it to `RelayBuilder::outboxes`"]
pub struct Outboxes {
    tables: Tables,
    database: Option<OtherDatabase>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::relay) enum Tables {
    Named(String),
    InSchemas { prefix: String },
}

/// Does not implement `Debug`, because the URL may contain a password.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::relay) struct OtherDatabase {
    pub(in crate::relay) name: String,
    pub(in crate::relay) url: String,
}

/// The listed tables, grouped by database. The key `None` is the database of the relay's pool.
pub(in crate::relay) type ByDatabase = BTreeMap<Option<OtherDatabase>, Vec<Tables>>;

impl Outboxes {
    /// Selects the outbox in the given table. The name has the same form as for [`OutboxBuilder::table`](crate::OutboxBuilder::table).
    pub fn table(name: impl Into<String>) -> Self {
        Self {
            tables: Tables::Named(name.into()),
            database: None,
        }
    }

    /// Selects the outbox in each schema whose name begins with `prefix`, including schemas that are created while the relay runs.
    ///
    /// In each schema, the table must have the same name as that of the relay's [outbox](RelayBuilder::outbox). On MySQL and
    /// MariaDB, a schema is a database.
    pub fn schemas(prefix: impl Into<String>) -> Self {
        let prefix = prefix.into();
        Self {
            tables: Tables::InSchemas { prefix },
            database: None,
        }
    }

    /// Sets the database that contains these outboxes. Default: the database of the relay's pool.
    ///
    /// `url` has the same form as for [`connect`](crate::connect()). `name` identifies the database to handlers, and in health
    /// reports and logs.
    pub fn in_database(mut self, name: impl Into<String>, url: impl Into<String>) -> Self {
        let name = name.into();
        let url = url.into();
        self.database = Some(OtherDatabase { name, url });
        self
    }
}

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Serves [many outboxes](crate::docs::many_outboxes) in turns, instead of a single one. Calling this again adds to the list.
    /// Default: the relay serves only its own outbox.
    ///
    /// Apart from the table, all of them use the settings of the relay's [outbox](Self::outbox).
    ///
    /// `build` fails if the list is empty and `find_outboxes` is not set, if a table name or URL is invalid, or if the relay also
    /// has a listener or a schedule.
    ///
    /// ```no_run
    /// use outbox::{Relay, relay::Outboxes};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = Relay::builder("shop", pool, router).outboxes([Outboxes::schemas("customer_")]).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn outboxes(mut self, outboxes: impl IntoIterator<Item = Outboxes>) -> Self {
        self.config
            .outboxes
            .get_or_insert_default()
            .fixed
            .extend(outboxes);
        self
    }

    /// Serves the outboxes that `find` returns, in addition to those passed to [`outboxes`](Self::outboxes).
    ///
    /// The relay calls `find` when it starts, and then every ten poll intervals. If `find` fails or takes longer than the store
    /// timeout, the relay keeps using the last successful result, and reports the failure in its health.
    pub fn find_outboxes<F, E>(mut self, find: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Vec<Outboxes>, E>> + Send + 'static,
        E: fmt::Display,
    {
        let find = move || {
            let found = find();
            async move { found.await.map_err(|error| error.to_string()) }.boxed()
        };
        self.config.outboxes.get_or_insert_default().find = Some(Arc::new(find));
        self
    }

    /// Sets how many [outboxes](Self::outboxes) per database may have a turn at once, from 1 to 100,000. Each uses one
    /// connection. Default: 8.
    pub fn outboxes_at_once(mut self, outboxes: usize) -> Self {
        self.config.outboxes_at_once = outboxes;
        self
    }
}

type Find = dyn Fn() -> BoxFuture<'static, Result<Vec<Outboxes>, String>> + Send + Sync;

/// The outboxes that were configured on the builder.
#[derive(Clone, Default)]
pub(in crate::relay) struct List {
    fixed: Vec<Outboxes>,
    find: Option<Arc<Find>>,
}

impl List {
    /// Checks everything about the list that can be checked without a database.
    pub(in crate::relay) fn check(&self, has_listener_or_schedule: bool) -> Result<(), Error> {
        if has_listener_or_schedule {
            return Err(Error::config(
                "a relay that serves many outboxes cannot have a listener or a schedule; use a separate relay for those",
            ));
        }
        if self.fixed.is_empty() && self.find.is_none() {
            return Err(Error::config(
                "the list of outboxes is empty; add at least one, such as `Outboxes::table(\"outbox\")`",
            ));
        }
        for Outboxes { tables, database } in &self.fixed {
            if let Tables::Named(name) = tables {
                Table::parse(name)?;
            }
            if let Some(OtherDatabase { name, url }) = database {
                connect_briefly(url)
                    .map_err(|error| Error::config(format!("database {name:?}: {error}")))?;
            }
        }
        Ok(())
    }

    /// Calls the application's function, if there is one.
    pub(in crate::relay) async fn find(&self, timeout: Duration) -> Result<Vec<Outboxes>, String> {
        let Some(find) = &self.find else {
            return Ok(Vec::new());
        };
        let found = AssertUnwindSafe(async { find().await }).catch_unwind();
        match tokio::time::timeout(timeout, found).await {
            Ok(Ok(found)) => found,
            Ok(Err(_)) => Err("it panicked".to_owned()),
            Err(_) => Err(format!("no answer within {timeout:?}")),
        }
    }

    /// Combines the fixed outboxes with those that were found, and groups them by database.
    pub(in crate::relay) fn with(&self, found: &[Outboxes]) -> ByDatabase {
        let mut all = ByDatabase::new();
        for Outboxes { tables, database } in self.fixed.iter().chain(found).cloned() {
            all.entry(database).or_default().push(tables);
        }
        all
    }
}

impl fmt::Debug for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fixed.fmt(f)
    }
}

impl fmt::Debug for Outboxes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let database = self.database.as_ref().map(|database| &database.name);
        f.debug_struct("Outboxes")
            .field("tables", &self.tables)
            .field("database", &database)
            .finish()
    }
}
