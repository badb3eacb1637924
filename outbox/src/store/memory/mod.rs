//! A store in memory, for the relay's simulation. It has row locks, late commits, delays and lost replies.
//!
//! It implements the operations on which deliveries depend, for one version of each unordered message. Statements of `admin` fail, so there are
//! no sources, schedules, pauses or purges. `relay/simulation/against_databases.rs` compares it with the real stores.

mod group_claim;
mod lanes;
mod notify;
mod session;
mod table;

use std::{borrow::Cow, io, sync::Arc, time::Duration};

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use sqlx::error::{DatabaseError, ErrorKind};
use tokio::{
    sync::broadcast,
    time::{Instant, sleep},
};

pub(crate) use self::table::Table;
use super::{
    Admin, DbTime, Limits, ListenerAddress, ListenerFactory, Migrated, MissingPrivileges, Session,
    Store, Uses, Version, Written, interface::migrate::LATEST,
};
use crate::Error;

/// One process's access to the table.
#[derive(Clone)]
pub(crate) struct MemoryStore {
    pub(crate) table: Arc<Mutex<Table>>,
    pub(crate) process: usize,
    /// The same moment by the process's clock and by the database's.
    pub(crate) clock: (Instant, DbTime),
    /// Decides what happens to the next request or reply: its delay, and whether it is lost.
    pub(crate) network: Arc<dyn Fn() -> (Duration, bool) + Send + Sync>,
}

struct Connected {
    store: MemoryStore,
    limits: Limits,
}

#[derive(Debug, thiserror::Error)]
#[error("another transaction has locked the row")]
struct Locked;

impl MemoryStore {
    /// A store for a single process, without delays or faults.
    pub(crate) fn direct(table: Table) -> Self {
        Self {
            table: Arc::new(Mutex::new(table)),
            process: 0,
            clock: (Instant::now(), DbTime::default()),
            network: Arc::new(|| (Duration::ZERO, false)),
        }
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        let mut table = self.table.lock();
        table.now = self.clock.1.plus(self.clock.0.elapsed());
        table.process = self.process;
        table
    }

    async fn transmit(&self) -> Result<(), sqlx::Error> {
        let (delay, is_lost) = (self.network)();
        sleep(delay).await;
        if is_lost {
            Err(sqlx::Error::Io(io::ErrorKind::ConnectionReset.into()))
        } else {
            Ok(())
        }
    }
}

impl Connected {
    async fn run<T>(&self, mut statement: impl FnMut(&mut Table) -> T) -> Result<T, sqlx::Error> {
        self.run_locking(|table| Ok(statement(table))).await
    }

    /// Runs a statement that waits for locked rows, up to the session's lock timeout.
    async fn run_locking<T>(
        &self,
        mut statement: impl FnMut(&mut Table) -> Result<T, Locked>,
    ) -> Result<T, sqlx::Error> {
        self.store.transmit().await?;
        self.store.table().operations += 1;
        let began = Instant::now();
        loop {
            let result = statement(&mut self.store.table());
            if result.is_ok() || began.elapsed() >= self.limits.lock {
                self.store.transmit().await?;
                return Ok(result?);
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

const NOT_FOR_RELAYS: &str = "a relay must not use this operation";

#[async_trait]
impl Store for MemoryStore {
    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error> {
        Ok(Box::new(Connected {
            store: self.clone(),
            limits,
        }))
    }

    async fn versions(&self) -> Result<Vec<Version>, Error> {
        let applied = |version| Version {
            version,
            min_reader: version,
        };
        Ok((1..=LATEST).map(applied).collect())
    }

    async fn missing_indexes(
        &self,
    ) -> Result<Option<super::portable::installation::MissingIndexes>, Error> {
        Ok(None)
    }

    async fn missing_privileges(&self, _: Uses) -> Result<Option<MissingPrivileges>, Error> {
        Ok(None)
    }

    fn has_unprobed_claims(&self) -> bool {
        self.has_merged_claims() || self.table().publisher.is_some()
    }

    fn has_merged_claims(&self) -> bool {
        self.table().has_unwritten_rows
    }

    fn published(&self) -> Option<broadcast::Receiver<Written>> {
        self.table()
            .publisher
            .as_ref()
            .map(|publisher| publisher.subscribe())
    }

    fn watch_interval(&self) -> Option<Duration> {
        None
    }

    fn place(&self) -> String {
        "memory".to_owned()
    }

    fn listeners(&self, _: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error> {
        Ok(Arc::new(self.clone()))
    }

    fn admin(&self) -> &Admin {
        panic!("{NOT_FOR_RELAYS}")
    }

    async fn migrate(&self) -> Result<Migrated, Error> {
        panic!("{NOT_FOR_RELAYS}")
    }

    fn script(&self, _: super::TableChange<'_>) -> Result<String, Error> {
        panic!("{NOT_FOR_RELAYS}")
    }

    async fn migrate_inbox(&self) -> Result<(), Error> {
        panic!("{NOT_FOR_RELAYS}")
    }

    fn plain_sql(&self) -> String {
        panic!("{NOT_FOR_RELAYS}")
    }
}

/// The error of Postgres for a lock timeout.
impl DatabaseError for Locked {
    fn message(&self) -> &'static str {
        "lock timeout"
    }

    fn code(&self) -> Option<Cow<'_, str>> {
        Some("55P03".into())
    }

    fn kind(&self) -> ErrorKind {
        ErrorKind::Other
    }

    fn as_error(&self) -> &(dyn std::error::Error + Send + Sync + 'static) {
        self
    }

    fn as_error_mut(&mut self) -> &mut (dyn std::error::Error + Send + Sync + 'static) {
        self
    }

    fn into_error(self: Box<Self>) -> Box<dyn std::error::Error + Send + Sync + 'static> {
        self
    }
}
