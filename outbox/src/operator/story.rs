//! The story of one message: where it stands, why it waits, and what has failed.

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

/// All that the tables tell of one message, in whatever state; made by [`Outbox::story`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Story {
    /// The message's id.
    pub id: Uuid,
    /// Its topic.
    pub topic: String,
    /// The version of its payload.
    pub version: u32,
    /// Its key.
    pub key: Option<String>,
    /// Its dedup key.
    pub dedup_key: Option<String>,
    /// When it was published.
    pub created_at: SystemTime,
    /// From when on it may be delivered.
    pub due_at: SystemTime,
    /// How often it was claimed since it was published or last redriven.
    pub attempts: u32,
    /// How often it was redriven.
    pub redrives: u32,
    /// Its last ten failures, oldest first.
    pub errors: Vec<Failure>,
    /// Where it stands, and why.
    pub standing: Standing,
}

/// Where a message stands, and why. Its text says so in a sentence, without the time.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// A relay serves its topic, and takes it when its turn comes.
    Due {
        /// Its time came then.
        since: SystemTime,
    },
    /// A relay serves its topic, whose handler or sink lacks what it needs. One message at a time finds out whether that is
    /// back.
    Unavailable {
        /// What the handler, or the sink, said last.
        why: String,
        /// Since when.
        since: SystemTime,
        /// Until when they wait, if they were [told](crate::HandlerError::until).
        until: Option<SystemTime>,
    },
    /// It was published with a delay.
    Scheduled {
        /// Then it is due.
        until: SystemTime,
    },
    /// An attempt failed.
    Failing {
        /// Then comes the next one.
        until: SystemTime,
    },
    /// Its topic is [paused](Outbox::pause).
    Paused {
        /// What the operator said.
        reason: Option<String>,
    },
    /// No live relay serves its topic and version.
    Unrouted,
    /// It is one of an ordered topic, and waits for a message of its key that failed.
    HeldUp {
        /// That message.
        by: Uuid,
        /// It is dead, and waits for a person.
        is_dead: bool,
    },
    /// A relay has it: its handler runs, or soon will.
    Running {
        /// Which run of a relay, if it lives; see [`LiveRelay::id`].
        relay: Option<Uuid>,
        /// The lease, which the relay renews.
        until: SystemTime,
    },
    /// The relay that had it is gone without a word; the next one takes it.
    Abandoned {
        /// The lease ended then.
        since: SystemTime,
    },
    /// It was handled, and its row is kept.
    Delivered {
        /// When.
        at: SystemTime,
    },
    /// It was given up, and waits for a person.
    Dead {
        /// When.
        at: SystemTime,
    },
    /// An operator decided not to deliver it.
    Discarded {
        /// When.
        at: SystemTime,
        /// Why.
        reason: String,
    },
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Due { .. } => f.write_str("due: a relay takes it when its turn comes"),
            Self::Unavailable { why, .. } => {
                write!(f, "waits for what its handler or sink needs: {why}")
            }
            Self::Scheduled { .. } => f.write_str("scheduled: it was published with a delay"),
            Self::Failing { .. } => f.write_str("failing: it waits for its next attempt"),
            Self::Paused { reason: None } => f.write_str("its topic is paused"),
            Self::Paused {
                reason: Some(reason),
            } => write!(f, "its topic is paused: {reason}"),
            Self::Unrouted => f.write_str("unrouted: no live relay serves its topic and version"),
            Self::HeldUp { by, is_dead: false } => {
                write!(f, "held up by message {by} of its key, which failed")
            }
            Self::HeldUp { by, is_dead: true } => {
                write!(f, "held up by message {by} of its key, which is dead")
            }
            Self::Running { .. } => f.write_str("running: a relay has it"),
            Self::Abandoned { .. } => {
                f.write_str("abandoned: its relay is gone, and the next one takes it")
            }
            Self::Delivered { .. } => f.write_str("delivered"),
            Self::Dead { .. } => f.write_str("dead: it waits for a person"),
            Self::Discarded { reason, .. } => write!(f, "discarded: {reason}"),
        }
    }
}

/// The messages with a key; made by [`Outbox::find_by_key`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// At most 100; of each state, the latest first.
    pub messages: Vec<Story>,
    /// How many messages of the topic were looked at.
    pub looked_at: u64,
    /// Those were all. Otherwise the time was up, or 100 were found.
    pub complete: bool,
}

/// How long a look for a key may take, and how many messages are worth showing.
const PATIENCE: Duration = Duration::from_millis(800);
const ENOUGH: usize = 100;

/// So many are looked at however long it takes.
const AT_LEAST: u64 = 1_000;

/// What is in hand or dead is what people ask for.
const NEWS_FIRST: [Phase; 4] = [Phase::Leased, Phase::Dead, Phase::Waiting, Phase::Delivered];

const READING: &str = "reading a message's story";
const OPENING: &str = "reading a message";

impl Outbox {
    /// What there is to tell of one message, by its id or its [dedup key](MessageRef::dedup_key_of), in whatever state. `None`
    /// if there is no such message: it was delivered and deleted, or was never committed.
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
    /// [`Error::is_connection`]; [`Error::is_schema_mismatch`] without the tables.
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

    /// The messages of a topic that have this key, in whatever state. No index has the keys, so that it looks at one message
    /// after the other: at a thousand, or as many more as it can in about a second. It says how far it came.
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

    /// Some messages of a topic, whatever their keys: the latest ten of those in hand, dead, waiting and kept.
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
        // The limit is for large topics. A slow database must not hide the messages of a small one.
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

    /// Payload and headers of a message, in whatever state. That somebody looked at them stands in the
    /// [journal](Self::journal).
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

/// What a message says, once it stands in the journal that somebody looked.
pub(super) async fn open(
    store: &dyn Admin,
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

/// What the standing of messages depends on besides their rows.
struct Around<'s> {
    store: &'s dyn Store,
    relays: Vec<LiveRelay>,
    paused: Vec<Paused>,
    /// The first message of each line that was asked for: many messages may be of one key.
    first: HashMap<String, Option<FirstInLine>>,
    /// By which lines are read, once there is one.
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

    /// In the line of a key, all but the first wait for that one.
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
