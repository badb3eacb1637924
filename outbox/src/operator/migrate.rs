//! Creates and updates the tables, and checks that this build can use them.

use crate::{
    Error, Outbox,
    error::Context as _,
    store::{self, DatabasePool, MigrationScript, TableChange, Uses},
};

/// Creates or updates the tables of the default outbox; see [`Outbox::migrate`].
///
/// ```no_run
/// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
/// outbox::migrate(pool).await?; // at every startup, before you build the relay
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// See [`Outbox::migrate`].
pub async fn migrate(pool: &impl DatabasePool) -> Result<(), Error> {
    Outbox::default().migrate(pool).await
}

/// Checks the tables of the default outbox; see [`Outbox::check`].
///
/// ```no_run
/// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
/// if let Err(error) = outbox::check(pool).await {
///     eprintln!("not ready: {error}");
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// See [`Outbox::check`].
pub async fn check(pool: &impl DatabasePool) -> Result<(), Error> {
    Outbox::default().check(pool).await
}

impl Outbox {
    /// Creates or updates this outbox's tables, and creates its schema if that is missing.
    ///
    /// Postgres and SQLite create new tables in one transaction. On MySQL and MariaDB, each statement commits by itself. An upgrade
    /// can take several transactions, and the next call completes an interrupted one. Postgres builds the indexes of a large table
    /// concurrently, and decodes its rows in chunks. Tables that an upgrade adds get the protection of the existing ones.
    ///
    /// Any number of processes can call this at once, and publishers can keep running. If the migration can't get a lock within
    /// 300 ms, it lets them proceed and tries again. The migration history has its own table, separate from your application's
    /// migrations.
    ///
    /// An upgrade from table format 7 or earlier stops the relays of those formats. It starts a transition, during which their
    /// publishers keep working. Call [`end_transition`](Self::end_transition) once you have updated them all.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// outbox.migrate(pool).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// * [`Error::is_schema_mismatch`] if the table format is too new for this build.
    /// * [`Error::is_config`] if one of your own tables has the outbox's name.
    /// * [`Error::is_retryable`] if a lock was not granted within 10 s or, on Postgres, an older transaction stayed open that long.
    /// * [`Error::is_connection`] if the database is unreachable.
    pub async fn migrate(&self, pool: &impl DatabasePool) -> Result<(), Error> {
        let store = store::reach(self.prepared(), pool)?;
        match store.migrate().await {
            // The names may be taken by the outbox's own tables, whose history is empty.
            Err(error)
                if error.is_config()
                    && error.to_string().contains("already exists")
                    && store.versions().await.is_ok_and(|it| it.is_empty()) =>
            {
                let cause = Box::pin(store.admin().empty_history_error()).await;
                Err(cause.unwrap_or(error))
            }
            migrated => migrated,
        }
    }

    /// Returns whether the tables are in the transition that follows an upgrade; see [`end_transition`](Self::end_transition).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// if outbox::Outbox::default().is_in_transition(pool).await? {
    ///     println!("publishers of older releases still work");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_schema_mismatch`] if this build can't use the tables. [`Error::is_connection`] if the database is unreachable.
    pub async fn is_in_transition(&self, pool: &impl DatabasePool) -> Result<bool, Error> {
        let store = store::reach(self.prepared(), pool)?;
        store::check_format(&*store).await?;
        let is_in_transition = store.admin().is_in_transition().await;
        is_in_transition.context("reading the outbox's settings")
    }

    /// Ends the transition that follows an upgrade from table format 7 or earlier. Returns false if no transition was running.
    ///
    /// During the transition, triggers decode the rows that publishers of those formats write, which makes each publish slower.
    /// Afterwards, such a publisher fails or writes rows that no relay delivers. Publishers don't register, so you must make sure that
    /// none is left. Programs that publish with [plain SQL](crate::docs::plain_sql) need no transition.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().end_transition(pool).await?; // once every program is updated
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// * [`Error::is_config`] if a relay of an older format has sent a heartbeat in the last 30 s. Its program may also publish.
    /// * Otherwise the errors of [`is_in_transition`](Self::is_in_transition) and [`migrate`](Self::migrate).
    pub async fn end_transition(&self, pool: &impl DatabasePool) -> Result<bool, Error> {
        if !self.is_in_transition(pool).await? {
            return Ok(false);
        }
        let store = store::reach(self.prepared(), pool)?;
        let older = store.admin().older_relays().await;
        match older.context("looking for relays of older table formats")? {
            0 => store.end_transition().await.map(|()| true),
            older => Err(Error::config(format!(
                "the transition cannot end while programs of an older table format are running: {older} of their relays sent a \
                 heartbeat in the last 30 s; update or stop them first"
            ))),
        }
    }

    /// Checks that change data capture sees each message once. On Postgres, subscribers' copies have the topic of their message, so
    /// a publication of the table needs the row filter `subscriber = ''`. Other databases have nothing to check.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// if let Err(error) = outbox::Outbox::default().check_capture(pool).await {
    ///     eprintln!("{error}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if a topic has subscribers or is received from a source, and a publication does not filter those rows
    /// out. That is harmless if the publication's reader skips them itself, or replicates the whole table.
    pub async fn check_capture(&self, pool: &impl DatabasePool) -> Result<(), Error> {
        store::reach(self.prepared(), pool)?.check_capture().await
    }

    /// Creates the [inbox](crate::inbox::Inbox) table that belongs to this outbox, if it does not exist. The inbox needs no other table, so a
    /// service that only receives messages needs no other migration.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().migrate_inbox(pool).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_retryable`] if another migration is still running after 2 s. [`Error::is_connection`] if the database is
    /// unreachable.
    pub async fn migrate_inbox(&self, pool: &impl DatabasePool) -> Result<(), Error> {
        store::reach(self.prepared(), pool)?.migrate_inbox().await
    }

    /// Checks that the pool's role has the privileges to purge the [inbox](crate::inbox::Inbox), if there is one. A relay that lacks them
    /// keeps running without purging, and the inbox grows.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// if let Err(error) = outbox::Outbox::default().check_inbox(pool).await {
    ///     eprintln!("{error}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// On Postgres, [`Error::is_config`] if a privilege is missing. The error includes the GRANT to run.
    pub async fn check_inbox(&self, pool: &impl DatabasePool) -> Result<(), Error> {
        store::reach(self.prepared(), pool)?.check_inbox().await
    }

    /// Returns the SQL that [`migrate_inbox`](Self::migrate_inbox) runs, so that you can apply it by hand.
    ///
    /// ```no_run
    /// # fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// println!("{}", outbox::Outbox::default().inbox_script(pool)?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the table name includes a schema on SQLite.
    pub fn inbox_script(&self, pool: &impl DatabasePool) -> Result<String, Error> {
        Ok(store::reach(self.prepared(), pool)?.inbox_script())
    }

    /// Returns the SQL of one change to this outbox's tables, for your own migration tool. The database is not contacted.
    ///
    /// Run the script in one transaction, which it leaves to your tool. On MySQL and MariaDB, statements commit by themselves, and you
    /// can run an interrupted script again. On a server, the script waits at most 2 s for each table lock.
    ///
    /// ```no_run
    /// # fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// use outbox::operator::TableChange;
    ///
    /// println!("{}", outbox::Outbox::default().script(pool, TableChange::Install)?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the change names an unknown table format, an invalid table or the outbox's own table, or if a table name
    /// includes a schema on SQLite.
    pub fn script(
        &self,
        pool: &impl DatabasePool,
        change: TableChange<'_>,
    ) -> Result<String, Error> {
        store::reach(self.prepared(), pool)?.script(change)
    }

    /// Returns the SQL of each migration of this outbox's tables, oldest first, in a text that never changes. Run each script in one
    /// transaction, and then that of [`TableChange::Protect`]. Prefer [`script`](Self::script), which also limits the wait for locks.
    ///
    /// This is the SQL with which [`migrate`](Self::migrate) upgrades tables, so `migrate` has nothing to do afterwards. The scripts
    /// are safe for any database, and start a [transition](Self::end_transition). For a new database, you can avoid that with
    /// [`creation_scripts`](Self::creation_scripts). The database is not contacted, and a pool from `connect_lazy` is enough.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # fn example(pool: sqlx::PgPool) -> Result<(), outbox::Error> {
    /// for script in outbox::Outbox::default().migration_scripts(&pool)? {
    ///     println!("-- version {}\n{}", script.version, script.sql);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the table name includes a schema on SQLite.
    pub fn migration_scripts(
        &self,
        pool: &impl DatabasePool,
    ) -> Result<Vec<MigrationScript>, Error> {
        Ok(store::reach(self.prepared(), pool)?.migration_scripts(false))
    }

    /// Like [`migration_scripts`](Self::migration_scripts), for a database that has no tables of this outbox yet. These scripts start
    /// no transition, so run all of them before any program uses the tables. [`TableChange::Install`] creates the same tables directly.
    ///
    /// ```no_run
    /// # fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// for script in outbox::Outbox::default().creation_scripts(pool)? {
    ///     println!("{}", script.sql);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the table name includes a schema on SQLite.
    pub fn creation_scripts(
        &self,
        pool: &impl DatabasePool,
    ) -> Result<Vec<MigrationScript>, Error> {
        Ok(store::reach(self.prepared(), pool)?.migration_scripts(true))
    }

    /// Returns the SQL that [`end_transition`](Self::end_transition) runs, so that you can apply it by hand, in one transaction.
    ///
    /// ```no_run
    /// # fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// println!("{}", outbox::Outbox::default().transition_end_script(pool)?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the table name includes a schema on SQLite.
    pub fn transition_end_script(&self, pool: &impl DatabasePool) -> Result<String, Error> {
        Ok(store::reach(self.prepared(), pool)?.transition_end_script())
    }

    /// Returns the SQL that takes the tables back to format 6, so that older releases can use them again. Stop the programs that use
    /// the current format, and run it in one transaction. If format 6 cannot hold some of the data, the script names it and fails.
    ///
    /// ```no_run
    /// # fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// println!("{}", outbox::Outbox::default().down_script(pool)?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the table name includes a schema on SQLite.
    pub fn down_script(&self, pool: &impl DatabasePool) -> Result<String, Error> {
        Ok(store::reach(self.prepared(), pool)?.down_script())
    }

    /// Returns SQL with which a program in any language can publish a message to this outbox.
    ///
    /// The SQL is an INSERT of the required columns, with an example topic and payload. On Postgres it also notifies listening relays,
    /// unless you set [`wake(false)`](crate::OutboxBuilder::wake), and a comment shows the function that does both. See
    /// [`plain_sql`](crate::docs::plain_sql) for the optional columns. The database is not contacted, and a pool from `connect_lazy` is
    /// enough.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// println!("{}", outbox::Outbox::default().plain_sql(pool)?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the table name includes a schema on SQLite.
    pub fn plain_sql(&self, pool: &impl DatabasePool) -> Result<String, Error> {
        Ok(store::reach(self.prepared(), pool)?.plain_sql())
    }

    /// Checks that this outbox's tables are installed, in a format that this build can use. On Postgres, it also checks that row-level security
    /// does not hide their rows from the pool's role.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// if outbox.check(pool).await.is_err_and(|error| error.is_schema_mismatch()) {
    ///     outbox.migrate(pool).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_schema_mismatch`] or [`Error::is_config`] if the check fails. The error says what to do. [`Error::is_connection`]
    /// if the database is unreachable.
    pub async fn check(&self, pool: &impl DatabasePool) -> Result<(), Error> {
        let store = store::reach(self.prepared(), pool)?;
        store.check_access(Uses::default()).await?;
        store::check_format(&*store).await
    }

    /// Checks that no table has been dropped since its migration, for example by an ORM. [`check`](Self::check) and
    /// [`migrate`](Self::migrate) read only the migration history.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().check_tables(pool).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_schema_mismatch`] if this build can't use the table format, or if a table is missing. MySQL and MariaDB reveal
    /// that only to an account that may read the table.
    pub async fn check_tables(&self, pool: &impl DatabasePool) -> Result<(), Error> {
        let store = store::reach(self.prepared(), pool)?;
        store::check_format(&*store).await?;
        none_missing(&store.tables().await?)?;
        match store.missing_indexes().await? {
            Some(missing) => Err(Error::schema(format!(
                "{}; `outbox doctor` prints the repair",
                missing.problem
            ))),
            None => Ok(()),
        }
    }
}

pub(super) fn none_missing(tables: &[(String, bool)]) -> Result<(), Error> {
    let missing: Vec<_> = tables
        .iter()
        .filter_map(|(name, is_missing)| is_missing.then_some(name.as_str()))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(Error::schema(format!(
        "tables of the outbox were dropped after their migration: {}; restore them from a backup, or run their statements from \
         `outbox migrate --print --for plain`, and make any ORM exclude the inbox and {}",
        missing.join(", "),
        serde_json::Value::from_iter(tables.iter().map(|(name, _)| name.as_str()))
    )))
}
