//! Examines a database's setup. It runs the checks of a relay's start, but continues after a failure, and adds those that a relay
//! cannot act on.

mod finding;
mod privileges;

use std::time::Duration;

use uuid::Uuid;

pub use self::finding::Finding;
use self::privileges::Review;
use crate::{
    Error, Outbox,
    error::{Context as _, ENABLE_TLS, Kind},
    store::{
        self, AlteredTable, Catalog, ConnectionLimit, DatabasePool, Dialect, Exposure, Privilege,
        Purpose, Role, Store, Unrouted, VacuumHolder, Version,
    },
};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A basic relay has two connections of its own, and borrows one from the pool.
const FEWEST_CONNECTIONS: i64 = 3;

/// The default of `max_connections`, one connection that is being replaced, and one from the pool.
const MOST_CONNECTIONS: i64 = 10;

impl Outbox {
    /// Examines whether the database is set up for this outbox, and for the pool's role to act as a role of these kinds. Returns the
    /// errors first, and then the warnings. It changes nothing, needs no privileges of its own, and works on a read-only server.
    ///
    /// [Limits of operations](crate::docs::operating_limits) lists the checks.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// use outbox::{Outbox, operator::Role};
    ///
    /// for finding in Outbox::default().doctor(pool, &[Role::Relay]).await? {
    ///     eprintln!("{}; {} {}", finding.problem, finding.fix, finding.sql.join(" "));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable. [`Error::is_timeout`] if the checks take more than 30 s.
    pub async fn doctor(
        &self,
        pool: &impl DatabasePool,
        roles: &[Role],
    ) -> Result<Vec<Finding>, Error> {
        self.examine(pool, roles, true).await
    }

    async fn examine(
        &self,
        pool: &impl DatabasePool,
        roles: &[Role],
        reads_messages: bool,
    ) -> Result<Vec<Finding>, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let is_pooled = self.prepared().settings().transaction_pooling;
        let examined = tokio::time::timeout(TIMEOUT, async {
            let mut findings = match store.catalog() {
                Some(catalog) => examine_server(&*store, catalog, roles, is_pooled).await?,
                None => examine_file(&*store).await?,
            };
            if reads_messages && !findings.iter().any(|finding| finding.is_error) {
                findings.extend(Box::pin(unrouted(&*store, roles)).await?);
            }
            Ok::<_, Error>(findings)
        });
        let mut findings = examined.await.map_err(|_| {
            Error::new(Kind::Timeout {
                doing: "examining the database",
                after: TIMEOUT,
            })
        })??;
        findings.sort_by_key(|finding| !finding.is_error);
        Ok(findings)
    }

    /// Checks that the tables are not open to everyone, or to a role of a data API, such as `anon`. It accepts the grants of
    /// [`grant_script`](Self::grant_script), and those that row-level security limits. It reads only the server's catalog.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::migrate(pool).await?;
    /// outbox::Outbox::default().check_grants(pool).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the tables are open. The error includes the statements that close them. [`Error::is_connection`] if the
    /// database is unreachable.
    pub async fn check_grants(&self, pool: &impl DatabasePool) -> Result<(), Error> {
        let store = store::reach(self.prepared(), pool)?;
        let Some(catalog) = store.catalog() else {
            return Ok(());
        };
        let mut open = match catalog.exposures().await {
            Err(error) if store::is_forbidden(&error) => return Ok(()),
            exposures => exposures?,
        };
        open.retain(Exposure::is_open);
        if open.is_empty() {
            Ok(())
        } else {
            Err(privileges::refusal(&open))
        }
    }
}

/// [`Outbox::doctor`] without the check that reads messages, for `outbox migrate`.
pub async fn examine_setup(
    outbox: &Outbox,
    pool: &impl DatabasePool,
) -> Result<Vec<Finding>, Error> {
    outbox.examine(pool, &[], false).await
}

async fn examine_server(
    store: &dyn Store,
    catalog: &dyn Catalog,
    roles: &[Role],
    is_pooled: bool,
) -> Result<Vec<Finding>, Error> {
    // A direct connection fails immediately if no server is listening, whereas a pool keeps retrying.
    let refusal = match store.open(TIMEOUT.into()).await {
        Ok(session) => {
            session.close().await;
            None
        }
        Err(error) if error.is_connection() && !error.is_read_only() => return Err(error),
        Err(error) => Some(error),
    };
    let engine = catalog.check_engine().await;
    let mut findings = Vec::new();
    match (refusal, engine) {
        // The other checks mean nothing on another engine.
        (_, Err(error)) if is_verdict(&error) => {
            return Ok(vec![Finding::of(
                "engine",
                &error,
                "use a supported database",
            )]);
        }
        (Some(error), Ok(())) if error.is_read_only() => {
            findings.push(Finding::of("read_only", &error, "connect to the primary"));
        }
        (Some(error), engine) if is_verdict(&error) => {
            findings.push(undeclared_pooler());
            // The pooler may also reject the startup parameters of the pool's connections.
            if engine.is_err() {
                return Ok(findings);
            }
        }
        (None, Err(error)) if error.to_string().contains("startup parameter") => {
            return Ok(vec![Finding::error(
                "pooler",
                "the address leads to a pooler that refuses a startup parameter of the driver",
                "add `extra_float_digits` to PgBouncer's `ignore_startup_parameters`",
            )]);
        }
        (Some(error), _) | (None, Err(error)) => return Err(error),
        (None, Ok(())) => {}
    }
    findings.extend(catalog.read_only_fix().await?.map(|sql| {
        Finding::error(
            "read_only",
            "the database is read-only",
            "have an administrator run",
        )
        .with_sql(vec![sql])
    }));
    // This comes before the doctor's own use of the tables. Behind a pooler, the server sees only the pooler's connections.
    if !is_pooled {
        findings.extend(unencrypted(catalog).await?);
    }
    findings.extend(examine_tables(store, catalog, roles).await?);
    let exposures = catalog.exposures().await?;
    findings.extend(exposures.into_iter().map(privileges::exposed));
    match catalog.vacuum_holders().await {
        Err(error) if store::is_forbidden(&error) => {}
        holders => findings.extend(holders?.iter().map(held_back_vacuum)),
    }
    // Behind a pooler, a relay's connections do not count against the server's limits.
    if roles.contains(&Role::Relay) && !is_pooled {
        let limits = catalog.connection_limits().await?;
        findings.extend(limits.iter().filter_map(too_few_connections));
    }
    Ok(findings)
}

/// Checks the tables, and the connected role's access to them.
async fn examine_tables(
    store: &dyn Store,
    catalog: &dyn Catalog,
    roles: &[Role],
) -> Result<Vec<Finding>, Error> {
    let asked = [Privilege::all(), Privilege::on_columns()].concat();
    let role = catalog.current_role(&asked).await?;
    let purposes = Purpose::of(roles, catalog.dialect());
    let review = Review {
        catalog,
        role: &role,
        purposes,
    };
    let mut findings = review.missing();
    let truncations = match catalog.dialect() {
        Dialect::Postgres => Privilege::truncations("TRUNCATE"),
        Dialect::Mysql => Privilege::truncations("DROP"),
        Dialect::Sqlite => Vec::new(),
    };
    findings.extend(review.excess(&catalog.current_role(&truncations).await?.held));
    if role.lacks_schema {
        return Ok(findings);
    }
    let restrictions = catalog.restrictions(&role.held).await?;
    findings.extend(review.restricted(&restrictions));
    // A history that the role cannot read has been reported above, and must not be mistaken for missing tables.
    let history = Privilege::READ_HISTORY;
    let is_hidden = restrictions
        .iter()
        .any(|restriction| restriction.privilege == history && !restriction.is_partial);
    if !is_hidden && !role.lacking.contains(&history) {
        let versions = if role.held.contains(&history) {
            catalog.applied_migrations().await?
        } else {
            Vec::new()
        };
        findings.extend(damaged(store, &versions).await?);
    }
    findings.extend(converted(catalog.altered_tables().await?));
    match catalog.check_structure().await {
        Err(error) if is_verdict(&error) => {
            findings.push(Finding::of("tables", &error, "use one ordinary table"))
        }
        checked => checked?,
    }
    Ok(findings)
}

async fn examine_file(store: &dyn Store) -> Result<Vec<Finding>, Error> {
    if let Some(finding) = damaged(store, &store.versions().await?).await? {
        return Ok(vec![finding]);
    }
    // SQLite reports a read-only file only to a write. This one matches no row.
    let written = async {
        let mut session = store.open(TIMEOUT.into()).await?;
        let written = session.unregister(Uuid::nil()).await;
        session.close().await;
        written.context("testing whether the file is writable")
    };
    match written.await {
        Ok(()) => Ok(Vec::new()),
        Err(error) if is_verdict(&error) => Ok(vec![Finding::of("engine", &error, "use a file")]),
        Err(error) if error.is_config() || error.is_read_only() => Ok(vec![Finding::error(
            "read_only",
            "the database file is read-only",
            "make the file and its folder writable, and remove `mode=ro` from the URL",
        )]),
        Err(error) => Err(error),
    }
}

async fn unencrypted(catalog: &dyn Catalog) -> Result<Option<Finding>, Error> {
    let clients = match catalog.unencrypted_clients().await {
        Err(error) if store::is_forbidden(&error) => return Ok(None),
        clients => clients?.join(", "),
    };
    let parameter = match catalog.dialect() {
        Dialect::Mysql => "ssl-mode=verify_identity",
        _ => "sslmode=verify-full",
    };
    Ok((!clients.is_empty()).then(|| {
        Finding::warning(
            "unencrypted",
            format!(
                "the server offers TLS, but these clients use the outbox without it: {clients}"
            ),
            format!("{ENABLE_TLS}, and add `{parameter}` to the URL"),
        )
    }))
}

async fn unrouted(store: &dyn Store, roles: &[Role]) -> Result<Vec<Finding>, Error> {
    let mut session = store.open(TIMEOUT.into()).await?;
    let found = session.unrouted_messages(&[], Unrouted::GRACE).await;
    session.close().await;
    let found = match found.context("looking for unrouted messages") {
        // Another kind of role need not be able to read the register.
        Err(error) if store::is_forbidden(&error) && !roles.contains(&Role::Relay) => Vec::new(),
        found => found?,
    };
    Ok(found
        .iter()
        .map(|unrouted| Finding::warning("unrouted", unrouted.to_string(), unrouted.fix("outbox")))
        .collect())
}

/// Whether the error is the result of one of our checks, as opposed to a failure to run it.
fn is_verdict(error: &Error) -> bool {
    matches!(error.kind(), Kind::Config(_))
}

async fn damaged(store: &dyn Store, versions: &[Version]) -> Result<Option<Finding>, Error> {
    let tables = store.tables().await?;
    let checked = store::check_history(store, versions).await;
    if let Err(error) = checked.and_then(|()| super::migrate::none_missing(&tables)) {
        return Ok(Some(Finding::of("tables", &error, "migrate the tables")));
    }
    let fix = "have the owner run these statements one by one; if messages share a dedup key, first set it to NULL in all but one";
    let missing = store.missing_indexes().await?;
    Ok(missing
        .map(|indexes| Finding::error("tables", indexes.problem, fix).with_sql(indexes.repair)))
}

fn converted(tables: Vec<AlteredTable>) -> Option<Finding> {
    let name =
        |altered: &AlteredTable| format!("{} ({})", altered.table, altered.columns.join(", "));
    let columns = tables.iter().map(name).collect::<Vec<_>>().join(", ");
    (!tables.is_empty()).then(|| {
        Finding::error(
            "tables",
            format!("these columns were converted from `ascii_bin`, so relays cannot read them: {columns}"),
            "exclude the outbox's tables from such conversions, and run these statements, during which publishers wait",
        )
        .with_sql(tables.into_iter().flat_map(|altered| altered.repair).collect())
    })
}

fn held_back_vacuum(holder: &VacuumHolder) -> Finding {
    let VacuumHolder {
        name,
        is_slot,
        transactions,
    } = holder;
    let (kind, fix) = if *is_slot {
        (
            "replication slot",
            "start its standby, or end the standby's long query; only if the standby is gone for good, drop the slot with \
             `pg_drop_replication_slot`",
        )
    } else {
        (
            "standby",
            "end the standby's long query, or turn off its `hot_standby_feedback`",
        )
    };
    Finding::warning(
        "held_back_vacuum",
        format!(
            "the {kind} {name:?} has kept vacuum from removing rows for {transactions} transactions, so each claim gets slower"
        ),
        fix,
    )
}

fn undeclared_pooler() -> Finding {
    Finding::error(
        "pooler",
        "the address leads to a pooler that does not keep session settings",
        "use the server's direct address, or declare the pooler with `--pooler` (in Rust, `Outbox::builder().transaction_pooling(true)`)",
    )
}

fn too_few_connections(limit: &ConnectionLimit) -> Option<Finding> {
    let ConnectionLimit {
        setting,
        limit,
        used,
    } = limit;
    // The connections in use may be those of the relay itself, so only the limit can show that no relay could work.
    (limit - used < MOST_CONNECTIONS).then(|| Finding {
        is_error: *limit < FEWEST_CONNECTIONS,
        ..Finding::error(
            "connections",
            format!(
                "{setting} allows {limit} connections, with {used} in use, and each relay needs {FEWEST_CONNECTIONS} to \
                 {MOST_CONNECTIONS}, plus one for each source"
            ),
            format!("raise {setting}, make your pools smaller, or connect through a pooler"),
        )
    })
}
