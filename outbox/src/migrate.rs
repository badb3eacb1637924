//! Creates and updates the tables, and checks that this build can use them.

use crate::{
    Error, MigrationScript, Outbox,
    store::{self, DatabasePool, Uses},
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
    /// On Postgres and SQLite, all changes are made in one transaction. The exception is indexes that Postgres builds concurrently
    /// beforehand, while publishing continues. On MySQL and MariaDB, each statement commits by itself, and the next call completes an
    /// interrupted migration.
    ///
    /// Any number of processes can call this at once, and relays and publishers can keep running. If the migration can't get a lock
    /// within 300 ms, it lets them proceed and tries again. The migration history has its own table, separate from your application's
    /// migrations.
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
    /// * [`Error::is_retryable`] if a lock was not granted within 10 s or, on Postgres, an older transaction stayed open that long.
    /// * [`Error::is_connection`] if the database is unreachable.
    pub async fn migrate(&self, pool: &impl DatabasePool) -> Result<(), Error> {
        store::reach(self.prepared(), pool)?.migrate().await
    }

    /// Creates the [inbox](crate::Inbox) table that belongs to this outbox, if it does not exist. The inbox needs no other table, so a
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

    /// Checks that the pool's role has the privileges to purge the [inbox](crate::Inbox), if there is one. A relay that lacks them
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

    /// Returns the SQL of each migration of this outbox's tables, oldest first, so that you can apply it by hand or with your own
    /// migration tool. Run each script in one transaction.
    ///
    /// This is the SQL that [`migrate`](Self::migrate) runs, so `migrate` has nothing to do afterwards. The database is not contacted,
    /// and a pool from `connect_lazy` is enough.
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
        Ok(store::reach(self.prepared(), pool)?.migration_scripts())
    }

    /// Returns SQL with which a program in any language can publish a message to this outbox.
    ///
    /// The SQL is an INSERT of the required columns, with an example topic and payload. On Postgres it also notifies listening relays,
    /// unless you set [`wake(false)`](crate::OutboxBuilder::wake). See [`plain_sql`](crate::plain_sql) for the optional columns. The
    /// database is not contacted, and a pool from `connect_lazy` is enough.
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

    /// Checks that this outbox's tables exist and that this build can use them. On Postgres, it also checks that row-level security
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
        store.check_row_security(Uses::default()).await?;
        store::compatible(&store.versions().await?)
    }
}
