//! Message history: a message's current status, why it is waiting, and its failures.

use std::{
    collections::HashMap,
    fmt,
    time::{Duration, Instant, SystemTime},
};

use uuid::Uuid;

use super::{amend::MessageRef, search::Search};
use crate::{
    Contents, DeadLetter, Discarded, Error, Failure, LiveRelay, MessageState, Outbox, Paused,
    Unavailable,
    error::Context as _,
    lane::{LaneKey, topic_of},
    store::{
        self, ALIVE, Admin, DatabasePool, Entry, FirstInLine, MessageRow, Phase, Session,
        Signature, Store, Target, pause_of, relay_id,
    },
};

/// The history and current status of one message, in any state. Returned by [`Outbox::story`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Story {
    /// The message's id.
    pub id: Uuid,
    /// The message's topic.
    pub topic: String,
    /// The version of the payload.
    pub version: u32,
    /// The message's key.
    pub key: Option<String>,
    /// The message's dedup key.
    pub dedup_key: Option<String>,
    /// When the message was published.
    pub created_at: SystemTime,
    /// The earliest time at which the message may be delivered.
    pub due_at: SystemTime,
    /// The number of times the message was claimed since it was published or last redriven.
    pub attempts: u32,
    /// The number of times the message was redriven.
    pub redrives: u32,
    /// The last ten failures, oldest first.
    pub errors: Vec<Failure>,
    /// The message's current status.
    pub standing: Standing,
}

/// A message's current status and the reason for it. `Display` prints a one-line description that omits the times.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// The message is due, and a live relay serves its topic.
    Due {
        /// When the message became due.
        since: SystemTime,
    },
    /// The topic's handler or sink reports that its dependency is unavailable. The relay sends one trial message at a time to
    /// test for recovery.
    Unavailable {
        /// The latest reason that the handler or sink reported.
        why: String,
        /// When the outage began.
        since: SystemTime,
        /// The time until which the relays wait, if the handler or sink [gave one](crate::HandlerError::until).
        until: Option<SystemTime>,
    },
    /// The message was published with a delay, and is not due yet.
    Scheduled {
        /// When the message becomes due.
        until: SystemTime,
    },
    /// An attempt failed, and the message is waiting for a retry.
    Failing {
        /// When the next attempt is due.
        until: SystemTime,
    },
    /// The message's topic is [paused](Outbox::pause).
    Paused {
        /// The reason that the operator gave.
        reason: Option<String>,
    },
    /// No live relay serves the message's topic and version.
    Unrouted,
    /// The topic is ordered, and the message is blocked by an earlier message of its key that failed.
    HeldUp {
        /// The id of the message that failed.
        by: Uuid,
        /// Whether the failed message is a dead letter, which needs an operator's action.
        is_dead: bool,
    },
    /// A relay has claimed the message. Its handler is running or is about to.
    Running {
        /// The relay that claimed the message, if that relay is live; see [`LiveRelay::id`].
        relay: Option<Uuid>,
        /// When the lease expires, unless the relay renews it.
        until: SystemTime,
    },
    /// The lease expired before the relay settled the message. The next relay will reclaim it.
    Abandoned {
        /// When the lease expired.
        since: SystemTime,
    },
    /// The message was delivered, and its row is retained.
    Delivered {
        /// When the message was delivered.
        at: SystemTime,
    },
    /// The message is a dead letter, and needs an operator's action.
    Dead {
        /// When the message was dead-lettered.
        at: SystemTime,
    },
    /// An operator discarded the message.
    Discarded {
        /// When the message was discarded.
        at: SystemTime,
        /// The reason that the operator gave.
        reason: String,
    },
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Due { .. } => f.write_str("due: waiting for a relay to claim it"),
            Self::Unavailable { why, .. } => {
                write!(
                    f,
                    "waiting for an unavailable dependency of its handler or sink: {why}"
                )
            }
            Self::Scheduled { .. } => f.write_str("scheduled: waiting for its delay to end"),
            Self::Failing { .. } => f.write_str("failing: waiting for its next attempt"),
            Self::Paused { reason: None } => f.write_str("its topic is paused"),
            Self::Paused {
                reason: Some(reason),
            } => write!(f, "its topic is paused: {reason}"),
            Self::Unrouted => f.write_str("unrouted: no live relay serves its topic and version"),
            Self::HeldUp { by, is_dead: false } => {
                write!(
                    f,
                    "blocked by message {by}, which has the same key and is failing"
                )
            }
            Self::HeldUp { by, is_dead: true } => {
                write!(
                    f,
                    "blocked by message {by}, which has the same key and is a dead letter"
                )
            }
            Self::Running { .. } => f.write_str("running: claimed by a relay"),
            Self::Abandoned { .. } => {
                f.write_str("abandoned: its lease expired, and the next relay will reclaim it")
            }
            Self::Delivered { .. } => f.write_str("delivered"),
            Self::Dead { .. } => {
                f.write_str("dead: waiting for an operator to redrive or discard it")
            }
            Self::Discarded { reason, .. } => write!(f, "discarded: {reason}"),
        }
    }
}

/// The result of a search by [`Outbox::find_by_key`] or [`Outbox::some_messages`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// The messages found, at most 100. Within each state, the newest come first.
    pub messages: Vec<Story>,
    /// The number of the topic's messages that were scanned.
    pub looked_at: u64,
    /// Whether a search by key scanned all of the topic's messages. It stops early when it runs out of time or has found 100
    /// messages. Always `false` for [`Outbox::some_messages`].
    pub complete: bool,
}

/// The time limit of a search by key, and the maximum number of results.
const PATIENCE: Duration = Duration::from_millis(800);
const ENOUGH: usize = 100;

/// Minimum number of messages that a search scans, regardless of the time limit.
const AT_LEAST: u64 = 1_000;

/// The order of a search. In-flight messages and dead letters come first, because people usually look for those.
const NEWS_FIRST: [Phase; 4] = [Phase::Leased, Phase::Dead, Phase::Waiting, Phase::Delivered];

const READING: &str = "reading a message's history";
const OPENING: &str = "reading a message";

impl Outbox {
    /// Returns the history of a message in any state, looked up by id or by [dedup key](MessageRef::dedup_key_of). Returns `None`
    /// if the message does not exist: it was delivered and deleted, or was never committed.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// if let Some(story) = outbox::Outbox::default().story(pool, id).await? {
    ///     println!("{}, {} attempts: {}", story.topic, story.attempts, story.standing);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn story(
        &self,
        pool: &impl DatabasePool,
        message: impl Into<MessageRef>,
    ) -> Result<Option<Story>, Error> {
        let MessageRef(target) = message.into();
        let store = store::reach(self.prepared(), pool)?;
        if let Some(row) = store.admin().message(&target).await.context(READING)? {
            let mut around = Around::of(&*store).await?;
            let story = around.story(row).await.map(Some);
            around.close().await;
            return story;
        }
        let Target::Id(id) = target else {
            return Ok(None);
        };
        let discarded = store.admin().discarded_message(id).await;
        Ok(discarded.context(READING)?.map(Story::of_discarded))
    }

    /// Finds the messages of a topic that have this key, in any state.
    ///
    /// Keys are not indexed, so this scans the topic's messages. It scans at least 1,000, and continues for up to about a second.
    /// The result reports how many messages were scanned and whether the search was complete.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let found = outbox::Outbox::default().find_by_key(pool, "orders.placed", "customer-7").await?;
    /// println!("{} messages among {}", found.messages.len(), found.looked_at);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`story`](Self::story).
    pub async fn find_by_key(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
        key: &str,
    ) -> Result<Found, Error> {
        self.look(pool, topic, Some(key)).await
    }

    /// Returns a sample of a topic's messages, regardless of key: the newest ten in each state (in flight, dead-lettered, pending
    /// and delivered).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// for story in outbox::Outbox::default().some_messages(pool, "orders.placed").await?.messages {
    ///     println!("{}: {}", story.id, story.standing);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`story`](Self::story).
    pub async fn some_messages(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
    ) -> Result<Found, Error> {
        self.look(pool, topic, None).await
    }

    async fn look(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
        key: Option<&str>,
    ) -> Result<Found, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let mut search = Search::new(store.admin(), topic, key, &NEWS_FIRST).await?;
        let until = Instant::now() + PATIENCE;
        let mut ids = Vec::new();
        // The time limit is meant for large topics. A slow database must not hide the messages of a small one.
        while ids.len() < ENOUGH && (search.looked_at < AT_LEAST || Instant::now() < until) {
            match search.next().await? {
                Some((_, found)) => ids.extend(found),
                None => break,
            }
        }
        let mut around = Around::of(&*store).await?;
        let mut messages = Vec::new();
        for &id in ids.iter().take(ENOUGH) {
            let row = store.admin().message(&Target::Id(id)).await;
            if let Some(row) = row.context(READING)? {
                messages.push(around.story(row).await?);
            }
        }
        around.close().await;
        Ok(Found {
            messages,
            looked_at: search.looked_at,
            complete: key.is_some() && search.is_over() && ids.len() <= ENOUGH,
        })
    }

    /// Returns the payload and headers of a message in any state. The access is recorded in the [journal](Self::journal).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default().operated_by("ann");
    /// if let Some(contents) = outbox.contents(pool, id).await? {
    ///     println!("{}", contents.payload);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`story`](Self::story).
    pub async fn contents(
        &self,
        pool: &impl DatabasePool,
        id: Uuid,
    ) -> Result<Option<Contents>, Error> {
        let store = store::reach(self.prepared(), pool)?;
        match store.admin().message(&Target::Id(id)).await {
            Ok(Some(row)) => open(store.admin(), &self.signature(), &row).await,
            row => row.context(OPENING).map(|_| None),
        }
    }
}

/// Records the access in the journal, and only then reads the message's payload and headers.
pub(super) async fn open(
    store: &Admin,
    signature: &Signature,
    row: &MessageRow,
) -> Result<Option<Contents>, Error> {
    let entry = Entry {
        topic: Some(topic_of(&row.place).to_owned()),
        message: Some(row.id),
        ..Entry::new(signature, "look")
    };
    store.note(&entry).await.context(OPENING)?;
    store.contents(row.id).await.context(OPENING)
}

/// The data, other than a message's own row, that determines its status.
struct Around<'s> {
    store: &'s dyn Store,
    relays: Vec<LiveRelay>,
    paused: Vec<Paused>,
    /// Caches the first message of each key queue, because many results may have the same key.
    first: HashMap<String, Option<FirstInLine>>,
    /// The connection that reads key queues, opened on first use.
    session: Option<Box<dyn Session>>,
}

impl<'s> Around<'s> {
    async fn of(store: &'s dyn Store) -> Result<Self, Error> {
        let admin = store.admin();
        Ok(Self {
            store,
            relays: admin.relays(ALIVE).await.context(READING)?,
            paused: admin.paused().await.context(READING)?,
            first: HashMap::new(),
            session: None,
        })
    }

    async fn close(self) {
        if let Some(session) = self.session {
            session.close().await;
        }
    }

    async fn story(&mut self, row: MessageRow) -> Result<Story, Error> {
        let standing = match self.held_up(&row).await? {
            Some(standing) => standing,
            None => self.standing(&row),
        };
        Ok(Story {
            id: row.id,
            topic: topic_of(&row.place).to_owned(),
            version: row.version.number(),
            key: row.key,
            dedup_key: row.dedup_key,
            created_at: row.created_at.into(),
            due_at: row.due_at.into(),
            attempts: row.attempts,
            redrives: row.redrives,
            errors: row.errors,
            standing,
        })
    }

    /// The status of a message in a blocked key's queue, where every message but the first waits for the first.
    async fn held_up(&mut self, row: &MessageRow) -> Result<Option<Standing>, Error> {
        if row.state != MessageState::Pending || LaneKey::of_line(&row.place).is_none() {
            return Ok(None);
        }
        if !self.first.contains_key(&row.place) {
            let session = match &mut self.session {
                Some(session) => session,
                None => self.session.insert(self.store.open(PATIENCE.into()).await?),
            };
            let first = session.first_in_line(&row.place).await;
            self.first
                .insert(row.place.clone(), first.context(READING)?);
        }
        let first = self.first.get(&row.place).and_then(Option::as_ref);
        let first = first.filter(|first| first.id != row.id);
        Ok(first.map(|first| Standing::HeldUp {
            by: first.id,
            is_dead: first.is_dead,
        }))
    }

    fn standing(&self, row: &MessageRow) -> Standing {
        let settled_at = row.settled_at.unwrap_or(row.created_at).into();
        let leased_until = row.leased_until.unwrap_or(row.due_at);
        match row.state {
            MessageState::Delivered => Standing::Delivered { at: settled_at },
            MessageState::Dead => Standing::Dead { at: settled_at },
            MessageState::Processing if leased_until <= row.now => Standing::Abandoned {
                since: leased_until.into(),
            },
            MessageState::Processing => {
                let mut relays = self.relays.iter().map(|relay| relay.id);
                let relay =
                    relays.find(|&id| row.token.is_some_and(|token| relay_id::drew(id, token)));
                Standing::Running {
                    relay,
                    until: leased_until.into(),
                }
            }
            MessageState::Pending => self.waiting(row),
        }
    }

    fn lacks(&self, topic: &str, now: SystemTime) -> Option<Unavailable> {
        let waits = self
            .paused
            .iter()
            .filter_map(|paused| paused.unavailable(now));
        let lacks = self.relays.iter().flat_map(|relay| &relay.unavailable);
        let mut lacks = waits.chain(lacks.cloned());
        lacks.find(|lacks| lacks.topic == topic)
    }

    fn waiting(&self, row: &MessageRow) -> Standing {
        let (topic, version) = (topic_of(&row.place), row.version);
        let until = row.due_at.into();
        if let Some(pause) = pause_of(&self.paused, topic) {
            return Standing::Paused {
                reason: pause.reason.clone(),
            };
        }
        let mut routes = self.relays.iter().flat_map(|relay| &relay.claims);
        if !routes.any(|(served, of)| served == topic && *of == version) {
            Standing::Unrouted
        } else if let Some(lacks) = self.lacks(topic, row.now.into()) {
            Standing::Unavailable {
                why: lacks.why,
                since: lacks.since,
                until: lacks.until,
            }
        } else if row.due_at <= row.now {
            Standing::Due { since: until }
        } else if row.attempts > 0 {
            Standing::Failing { until }
        } else {
            Standing::Scheduled { until }
        }
    }
}

impl Story {
    fn of_discarded(note: Discarded) -> Self {
        let DeadLetter {
            id,
            topic,
            version,
            key,
            attempts,
            redrives,
            errors,
            created_at,
            ..
        } = note.letter;
        Self {
            id,
            topic,
            version,
            key,
            dedup_key: None,
            created_at,
            due_at: created_at,
            attempts,
            redrives,
            errors,
            standing: Standing::Discarded {
                at: note.discarded_at,
                reason: note.reason,
            },
        }
    }
}
