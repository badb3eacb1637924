//! The task that finds the outboxes of one database, and wakes those that have work.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tokio::{sync::watch, time::Instant};

use super::{
    Many,
    arrival::{Arrival, sample},
    member::{Database, Member, Reason},
};
use crate::{
    Error,
    handler::origin::Origin,
    relay::{
        Mode,
        builder::outboxes::{OtherDatabase, Tables},
        connection::{Connection, server::ServerTracker, with_session, with_short_lock_wait},
        status::health::Operation,
        upkeep::purge,
    },
    router::forwards::kept,
    store::{self, Table, connect_briefly},
};

/// Maximum number of outboxes that one statement checks. Postgres locks each table and its indexes while the statement runs.
const AT_ONCE: usize = 100;

/// Surveys a database until the relay stops or the database is removed from the list. `is_late` is true if the database was added while
/// the relay was running.
pub(super) async fn run(
    many: Arc<Many>,
    other: Option<OtherDatabase>,
    tables: watch::Receiver<Vec<Tables>>,
    is_late: bool,
) {
    let operation = Operation::Surveying(other.as_ref().map(|other| kept(&other.name)));
    let mut removed = tables.clone();
    let surveying = async {
        loop {
            match Survey::new(&many, other.clone(), is_late) {
                Ok(survey) => return survey.serve(operation, tables).await,
                Err(error) => many.note(operation, Err(error)),
            }
            if many.mode == Mode::Drain {
                return;
            }
            // Report the error again after each poll, because the survey of this database's previous URL may clear it when it ends.
            tokio::time::sleep(many.setup.config.poll_interval).await;
        }
    };
    let removed = async { while removed.changed().await.is_ok() {} };
    tokio::select! {
        biased;
        () = surveying => {}
        () = many.common.stop.cancelled() => {}
        () = removed, if many.mode == Mode::Serve => many.note(operation, Ok(())),
    }
}

struct Survey<'m> {
    many: &'m Arc<Many>,
    /// `None` for the database of the relay's pool, the only one whose connection stays open.
    name: Option<String>,
    database: Arc<Database>,
    connection: Connection,
    members: BTreeMap<Table, Member>,
    /// The tables for which the survey's statement failed. They are skipped until the list is next refreshed.
    refused: BTreeSet<Table>,
    /// The error for an invalid table name in the last listing, if there was one.
    misnamed: Option<String>,
    listed_at: Option<Instant>,
    /// Whether the outboxes that the next listing adds have appeared while the relay was running.
    is_late: bool,
    /// When an outbox was last woken only to be purged, and how many times that has happened.
    visited_at: Instant,
    visits: usize,
}

impl<'m> Survey<'m> {
    fn new(
        many: &'m Arc<Many>,
        other: Option<OtherDatabase>,
        is_late: bool,
    ) -> Result<Self, Error> {
        let config = &many.setup.config;
        let pool = match &other {
            None => Arc::clone(&many.builder.pool),
            Some(other) => Arc::new(connect_briefly(&other.url)?),
        };
        let store = store::reach(many.setup.outbox.prepared(), &*pool)?;
        let database = Arc::new(Database::new(Arc::clone(&pool), config.outboxes_at_once));
        let mut databases = many.databases.lock();
        databases.retain(|database| database.strong_count() > 0);
        databases.push(Arc::downgrade(&database));
        Ok(Self {
            many,
            name: other.map(|other| other.name),
            database,
            // A table that is locked by a migration must not block the survey of the others.
            connection: Connection::new(
                store,
                ServerTracker::new(config, pool.handle().provider()),
                Arc::clone(&many.setup.breaks),
                with_short_lock_wait(config.store_timeout),
            ),
            members: BTreeMap::new(),
            refused: BTreeSet::new(),
            misnamed: None,
            listed_at: None,
            is_late,
            visited_at: Instant::now(),
            visits: 0,
        })
    }

    async fn serve(mut self, operation: Operation, tables: watch::Receiver<Vec<Tables>>) {
        let many = self.many;
        loop {
            let tables = tables.borrow().clone();
            many.note(operation, self.round(&tables).await);
            if many.mode == Mode::Drain {
                return self.connection.close().await;
            }
            self.visit();
            tokio::time::sleep(many.setup.config.poll_interval).await;
        }
    }

    async fn round(&mut self, tables: &[Tables]) -> Result<(), Error> {
        if self
            .listed_at
            .is_none_or(|at| at.elapsed() >= self.many.listing_interval())
        {
            let found = self.list(tables).await?;
            self.follow(found).await;
        }
        let all: Vec<_> = self.members.keys().cloned().collect();
        let mut with_work = Vec::new();
        let mut result = Ok(());
        for some in all.chunks(AT_ONCE) {
            result = self.look(some, &mut with_work).await;
            if result.is_err() {
                break;
            }
        }
        if self.name.is_some() {
            self.connection.close().await;
        }
        with_work
            .iter()
            .for_each(|table| self.members[table].wake(Reason::Work));
        result?;
        self.misnamed
            .clone()
            .map_or(Ok(()), |why| Err(Error::config(why)))
    }

    /// Resolves each entry of the list to the tables that it currently selects.
    async fn list(&mut self, tables: &[Tables]) -> Result<Vec<Vec<Table>>, Error> {
        let own = self.many.setup.outbox.settings().table.name();
        let mut names = Vec::new();
        for tables in tables {
            names.push(match tables {
                Tables::Named(name) => vec![name.clone()],
                Tables::InSchemas { prefix } => {
                    let schemas =
                        with_session!(self.connection, "listing schemas", |session| session
                            .schemas_with(own))?;
                    let schemas = schemas.iter().filter(|schema| schema.starts_with(prefix));
                    schemas
                        .map(|schema| format!("{schema}.{own}"))
                        .collect::<Vec<_>>()
                }
            });
        }
        let misnamed = names
            .iter()
            .flatten()
            .find_map(|name| Table::parse(name).err());
        self.misnamed = misnamed.map(|error| error.to_string());
        let parsed = |names: &Vec<String>| {
            names
                .iter()
                .flat_map(|name| Table::parse(name))
                .collect::<Vec<_>>()
        };
        Ok(names.iter().map(parsed).collect())
    }

    /// Makes the tables of these entries the ones that are served.
    async fn follow(&mut self, entries: Vec<Vec<Table>>) {
        let found = BTreeSet::from_iter(entries.iter().flatten());
        if !self.members.keys().eq(found.iter().copied()) {
            // Reconnect, because the server caches a large plan for each statement of the previous list.
            self.connection.close().await;
        }
        self.members.retain(|table, _| found.contains(table));
        // Outboxes that are new themselves may not have all their subscribers yet.
        let mut settled = found;
        settled.retain(|table| !self.is_late || self.members.contains_key(*table));
        *self.database.sibling.lock() = settled.first().copied().cloned();
        for tables in &entries {
            let of_entry =
                BTreeSet::from_iter(tables.iter().filter(|table| settled.contains(table)));
            for table in tables {
                if !self.members.contains_key(table) {
                    // The schemas with the same prefix are the best guide.
                    let has_others = of_entry.iter().any(|other| *other != table);
                    let candidates = if has_others { &of_entry } else { &settled };
                    let siblings =
                        sample(candidates.iter().copied().filter(|other| *other != table));
                    let arrival = Arrival {
                        is_late: self.is_late,
                        siblings: siblings.into_iter().cloned().collect(),
                    };
                    let origin = Origin::new(self.name.clone(), table.clone());
                    let member = Member::start(self.many, &self.database, origin, arrival);
                    self.members.insert(table.clone(), member);
                }
            }
        }
        self.is_late = true;
        self.refused.clear();
        self.listed_at = Some(Instant::now());
    }

    /// Adds the tables that have work to `with_work`. If the statement fails, bisects the tables to find the one that causes the
    /// failure.
    async fn look<'t>(
        &mut self,
        tables: &'t [Table],
        with_work: &mut Vec<&'t Table>,
    ) -> Result<(), Error> {
        let tables: Vec<_> = tables
            .iter()
            .filter(|table| !self.refused.contains(table))
            .collect();
        // Busy outboxes are queried along with the others, so that the statement's text does not change.
        if tables.iter().all(|table| self.members[table].is_busy()) {
            return Ok(());
        }
        let many = self.many;
        let mut left = vec![&tables[..]];
        while let Some(tables) = left.pop() {
            let found = with_session!(self.connection, "looking for work", |session| session
                .with_work(tables, &many.wanted));
            let operation = |table| Operation::SurveyingOutbox(self.members[table].name);
            match (found, tables) {
                (Ok(found), _) => {
                    with_work.extend(found.into_iter().map(|position| tables[position]));
                    tables
                        .iter()
                        .for_each(|table| many.note(operation(*table), Ok(())));
                }
                (Err(error), _) if !self.connection.is_usable() => return Err(error),
                (Err(error), &[table]) => {
                    many.note(operation(table), Err(error));
                    self.refused.insert(table.clone());
                }
                (Err(_), _) => left.extend(<[_; 2]>::from(tables.split_at(tables.len() / 2))),
            }
        }
        Ok(())
    }

    /// If the relay has a retention, wakes the outboxes one after another, so that idle ones are purged too. Wakes at most one
    /// per second.
    fn visit(&mut self) {
        let config = &self.many.setup.config;
        if !config.retention.purges() || self.members.is_empty() {
            return;
        }
        let all = purge::interval(config.retention, config.poll_interval);
        let each = all / u32::try_from(self.members.len()).unwrap_or(u32::MAX);
        if self.visited_at.elapsed() >= each.max(Duration::from_secs(1)) {
            let next = self.members.values().nth(self.visits % self.members.len());
            next.inspect(|member| member.wake(Reason::Purge));
            self.visited_at = Instant::now();
            self.visits += 1;
        }
    }
}
