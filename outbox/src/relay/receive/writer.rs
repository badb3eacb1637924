//! Stores the records of a source in their order, after any unrouted records that this build can route.
//!
//! A record that cannot become a message is stored whole, as a payload that `decode.rs` refuses. If its topic is received, the ordinary
//! delivery turns it into a dead letter. Otherwise it waits under the topic `outbox.unrouted`. The source's row counts such records. A relay
//! that finds the count changed examines them before it stores anything newer, unless they were stored under its own settings.
//!
//! A redrive of a stored record only marks its dead letter. The source's task then converts it in place (`reconvert.rs`).

use std::collections::{BTreeMap, HashSet};

use uuid::Uuid;

use crate::{
    Error, meter,
    relay::connection::{Connection, with_session},
    router::forwards::kept,
    seal,
    source::{
        Checkpoint, Record, UNROUTED,
        convert::{Converted, Converter, Form},
    },
    store::{DbTime, Novelty, ReceivedBatch, Stored, UnroutedRow, is_bad_value},
};

/// How many unrouted records are examined together. Each can have 16 MiB.
const UNROUTED_CHUNK: usize = 10;

/// A transaction takes no further record once its rows have this size. Small records can decompress to large rows.
const TRANSACTION_BYTES: usize = 16 * 1024 * 1024;

/// Upper limit on the warnings about records. Senders choose the topics, so there can be any number of reasons.
const WARNINGS: usize = 100;

pub(in crate::relay) struct Writer<'t> {
    pub(super) converter: &'t Converter,
    pub(in crate::relay) connection: Connection,
    /// The fencing token of an exclusive source.
    pub(super) holder: Option<Uuid>,
    /// How many records all relays have read, as of this relay's last transaction.
    pub(super) records: u64,
    /// Shared with the reader.
    pub(super) checkpoint: Checkpoint,
    /// How many unrouted records this relay has examined, and when the last one that it read from the table was stored.
    examined: u64,
    examined_until: DbTime,
    /// See [`Converter::routing`].
    routing: i64,
    /// The description of a gap that any relay has found within the last hour.
    pub(super) recent_gap: Option<String>,
    warned: HashSet<String>,
}

pub(in crate::relay) enum Failure {
    /// Another reader has taken the lease, or the database has lost commits. Either way, this reader must not continue.
    Fenced,
    Error(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

/// Records that are not stored yet.
#[derive(Default)]
pub(in crate::relay) struct Pending {
    items: Vec<Item>,
    /// How many of them the next transaction takes, once a larger one has failed.
    limit: Option<usize>,
    /// The ids of the rows that were written so far.
    pub(in crate::relay) stored: Vec<Uuid>,
}

struct Item {
    record: Record,
    /// For a record that was stored as unrouted: the `id` and the `source_id` of its row.
    replaces: Option<(Uuid, Option<String>)>,
}

impl Pending {
    pub(in crate::relay) fn of(records: Vec<Record>) -> Self {
        let items = records.into_iter().map(|record| Item {
            record,
            replaces: None,
        });
        Self {
            items: items.collect(),
            ..Self::default()
        }
    }
}

impl<'t> Writer<'t> {
    pub(in crate::relay) fn new(converter: &'t Converter, connection: Connection) -> Self {
        Self {
            converter,
            connection,
            holder: None,
            records: 0,
            checkpoint: Checkpoint::default(),
            examined: 0,
            routing: converter.routing(),
            examined_until: DbTime::default(),
            recent_gap: None,
            warned: HashSet::new(),
        }
    }

    fn name(&self) -> &'t str {
        &self.converter.options.name
    }

    pub(in crate::relay) async fn register(&mut self) -> Result<(), Error> {
        let name = self.name();
        let topics = self.converter.topics.keys().copied().collect::<Vec<_>>();
        let source = with_session!(self.connection, "registering a source", |session| async {
            session.register_source(name, &topics).await?;
            session.source(name).await
        })?;
        if source.records < self.records {
            let records = self.records - source.records;
            tracing::warn!(
                source = name,
                records,
                "the database has lost received records, as after a restore or a failover"
            );
            // The database has lost commits, so its count of unrouted records may be lower too.
            self.examined = 0;
            self.examined_until = DbTime::default();
        }
        self.records = source.records;
        self.checkpoint = Checkpoint::default();
        self.checkpoint.update(source.position, source.records);
        Ok(())
    }

    /// Stores the place at which the reader has begun, if it has reported one.
    pub(super) async fn store_beginning(&mut self) -> Result<(), Failure> {
        let Some(beginning) = self.checkpoint.beginning() else {
            return Ok(());
        };
        let batch = ReceivedBatch {
            source: self.name(),
            seal: None,
            holder: self.holder,
            position: &|stored| beginning.added_to(stored),
            expected: self.checkpoint.expected(),
            records: 0,
            rows: Vec::new(),
            unrouted: None,
            routing: self.routing,
            replaces: Vec::new(),
        };
        let stored = with_session!(self.connection, "storing a source's position", |session| {
            session.store_received(&batch)
        })?;
        let Stored::Committed { source, .. } = stored else {
            return Err(Failure::Fenced);
        };
        self.checkpoint.update(source.position, source.records);
        self.checkpoint.beginning_stored();
        Ok(())
    }

    /// Stores records from the broker. After a failure, `pending` holds those that may not be stored.
    pub(in crate::relay) async fn store(&mut self, pending: &mut Pending) -> Result<(), Failure> {
        while !Box::pin(self.write(pending)).await? {
            Box::pin(self.route_unrouted()).await?;
        }
        Ok(())
    }

    /// Examines the records that other builds have stored as unrouted. Returns how many of them became messages or were ignored.
    pub(super) async fn route_unrouted(&mut self) -> Result<usize, Failure> {
        let name = self.name();
        let mut routed = 0;
        let expected = self.checkpoint.expected();
        let source = with_session!(self.connection, "reading a source's progress", |session| {
            session.source(name)
        })?;
        if source.records < expected {
            return Err(Failure::Fenced);
        }
        self.records = source.records;
        self.checkpoint
            .update(source.position.clone(), source.records);
        self.recent_gap.clone_from(&source.recent_gap);
        'listing: while source.may_have_routable(self.examined, self.routing) {
            let since = self.examined_until;
            let listed = with_session!(self.connection, "listing unrouted records", |session| {
                session.unrouted(name, UNROUTED, since)
            })?;
            for chunk in listed.chunks(UNROUTED_CHUNK) {
                let ids: Vec<_> = chunk.iter().map(|(_, id)| *id).collect();
                let mut rows =
                    with_session!(self.connection, "reading unrouted records", |session| {
                        session.unrouted_rows(&ids)
                    })?;
                let mut pending = Pending::default();
                for id in ids {
                    if let Some(row) = rows.remove(&id) {
                        pending.items.extend(self.routable(id, row)?);
                    }
                }
                routed += pending.items.len();
                if !Box::pin(self.write(&mut pending)).await? {
                    continue 'listing;
                }
                self.examined_until = chunk.last().map_or(since, |(at, _)| *at);
            }
            self.examined = source.unrouted;
        }
        Ok(routed)
    }

    /// Returns the record of an unrouted row, unless it is also unrouted for this build.
    fn routable(&mut self, id: Uuid, mut row: UnroutedRow) -> Result<Option<Item>, Error> {
        if row.is_sealed {
            match seal::open(
                self.converter.outbox.settings().seal.as_ref(),
                UNROUTED,
                &row.payload,
            ) {
                Ok(payload) => row.payload = payload,
                // Newer records must not overtake this one.
                Err(error) if error.is_missing_key => {
                    return Err(Error::config(format!(
                        "can't read the unrouted record {id}: {error}"
                    )));
                }
                Err(error) => self.warn_unrouted(&error.to_string()),
            }
        }
        let Some(record) = Record::from_payload(&row.payload) else {
            return Ok(None);
        };
        let converted = self.converter.convert(&record, Form::Message)?;
        let replaces = Some((id, row.source_id));
        Ok(converted
            .is_none_or(|converted| !converted.row.is_unrouted)
            .then_some(Item { record, replaces }))
    }

    /// Writes records, normally in one transaction. Returns false if the unrouted records have changed.
    ///
    /// Each failure halves the next transaction, in case it was too slow. That also finds a record whose contents the database
    /// refuses, which is then written in another form.
    async fn write(&mut self, pending: &mut Pending) -> Result<bool, Failure> {
        let mut form = Form::Message;
        while !pending.items.is_empty() {
            let size = pending.items.len().min(pending.limit.unwrap_or(usize::MAX));
            match self.transaction(&pending.items[..size], form).await {
                Ok(None) => return Ok(false),
                Ok(Some((size, stored))) => {
                    pending.stored.extend(stored);
                    pending.items.drain(..size);
                    pending.limit = Some(2 * size);
                    form = Form::Message;
                }
                Err(Failure::Fenced) => return Err(Failure::Fenced),
                Err(Failure::Error(error)) => {
                    pending.limit = Some(size.div_ceil(2));
                    if !is_bad_value(&error) {
                        return Err(error.into());
                    }
                    if size == 1 {
                        form = form.next().ok_or(error)?;
                    }
                }
            }
        }
        Ok(true)
    }

    /// Returns how many items it took and the ids of the new rows, or `None` if the unrouted records have changed.
    async fn transaction(
        &mut self,
        items: &[Item],
        form: Form,
    ) -> Result<Option<(usize, Vec<Uuid>)>, Failure> {
        let name = self.name();
        let mut converted = Vec::new();
        let mut taken = 0;
        let mut bytes = 0;
        let mut refused = Vec::new();
        while bytes < TRANSACTION_BYTES
            && let Some(Item { record, replaces }) = items.get(taken)
        {
            taken += 1;
            if let Some(mut one) = self.converter.convert(record, form)? {
                one.row.earlier_id = replaces.as_ref().and_then(|(_, id)| id.clone());
                bytes += one.row.bytes();
                match one.row.truncation.take_if(|_| record.refuse()) {
                    Some(why) => refused.push(why),
                    None => converted.push(one),
                }
            }
            // A small record can take long to decompress, and leases must be renewed meanwhile.
            tokio::task::coop::consume_budget().await;
        }
        let items = &items[..taken];
        let replaces: Vec<_> = items
            .iter()
            .filter_map(|item| Some(item.replaces.as_ref()?.0))
            .collect();
        let is_from_broker = replaces.is_empty();
        let last = items
            .last()
            .filter(|_| is_from_broker && self.holder.is_some());
        let parts = items.iter().flat_map(|item| &item.record.checkpoint);
        let parts = BTreeMap::from_iter(parts.map(|(part, value)| (&**part, &**value)));
        let position = |stored: Option<&str>| {
            if parts.is_empty() {
                last.and_then(|item| item.record.position.clone())
            } else {
                Some(Checkpoint::merged(stored, &parts))
            }
        };
        let batch = ReceivedBatch {
            source: name,
            seal: self.converter.outbox.settings().seal.as_ref(),
            holder: self.holder,
            position: &position,
            expected: self.checkpoint.expected(),
            records: (items.len() - replaces.len()) as u64,
            rows: converted.iter().map(|one| &one.row).collect(),
            unrouted: is_from_broker.then_some(self.examined),
            routing: self.routing,
            replaces,
        };
        let stored = with_session!(self.connection, "storing received messages", |session| {
            session.store_received(&batch)
        })?;
        let (source, novelties) = match stored {
            Stored::Committed { source, novelties } => (source, novelties),
            Stored::Fenced => return Err(Failure::Fenced),
            Stored::Outdated => return Ok(None),
        };
        self.records = source.records;
        self.checkpoint.update(source.position, source.records);
        if is_from_broker {
            self.examined = source.unrouted;
        }
        meter::received(
            name,
            "ignored",
            items.len() - converted.len() - refused.len(),
        );
        for why in refused {
            tracing::error!(source = name, "a record was refused: {why}");
            meter::received(name, "refused", 1);
        }
        let mut outcomes = BTreeMap::from_iter(
            ["conflict", "duplicate", "stored", "unreadable", "unrouted"]
                .map(|outcome| (outcome, 0)),
        );
        let mut stored = Vec::new();
        for (one, novelty) in converted.iter().zip(novelties) {
            *outcomes.entry(self.report(one, novelty)).or_default() += 1;
            stored.extend((novelty != Novelty::Repeat).then_some(one.row.id));
        }
        for (outcome, records) in outcomes {
            meter::received(name, outcome, records);
        }
        Ok(Some((taken, stored)))
    }

    /// Warns about a record that needs attention, and returns its outcome for the metrics.
    fn report(
        &mut self,
        Converted {
            row,
            reason,
            omitted_headers,
        }: &Converted,
        novelty: Novelty,
    ) -> &'static str {
        let topic = row.topic;
        let version = row.version.unsigned_abs();
        if let Some(loss) = row.loss().filter(|_| novelty != Novelty::Repeat) {
            tracing::error!(source = self.name(), "{loss}");
            meter::source_gap(kept(self.name()));
            self.recent_gap = Some(loss);
        }
        match (novelty, reason) {
            (Novelty::Repeat, _) => "duplicate",
            (Novelty::Conflict, _) => {
                self.warn(format!(
                    "a record of `{topic}` has the id of a different record, and is kept as a dead letter"
                ));
                "conflict"
            }
            (_, Some(reason)) if row.is_unrouted => {
                self.warn_unrouted(reason);
                "unrouted"
            }
            // The relay logs it when it becomes a dead letter.
            (_, Some(_)) => "unreadable",
            (_, None) => {
                if *omitted_headers > 0 {
                    meter::omitted_headers(topic, *omitted_headers);
                    self.warn(format!("headers were left out of a record of `{topic}`, because they exceed `max_headers` or the database refuses them"));
                }
                if self
                    .converter
                    .topics
                    .get(topic)
                    .is_some_and(|accepted| version > *accepted.versions.end())
                {
                    self.warn(format!(
                        "a record of `{topic}` waits for a relay that reads version {version}; if the producer's header `version` \
                         means something else, turn off `bare_headers` in the source's options"
                    ));
                }
                "stored"
            }
        }
    }

    fn warn_unrouted(&mut self, reason: &str) {
        self.warn(format!(
            "a record waits under the topic `{UNROUTED}`, because {reason}; deploy a build that receives it, or `ignore` its topic"
        ));
    }

    fn warn(&mut self, warning: String) {
        if self.warned.len() < WARNINGS && !self.warned.contains(&warning) {
            tracing::warn!(source = self.name(), "{warning}");
            self.warned.insert(warning);
        }
    }
}
