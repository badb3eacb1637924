//! Message history: a message's current status, why it is waiting, and its failures.

mod actions;
mod find;
mod standing;

use std::time::{Duration, SystemTime};

use uuid::Uuid;

pub(super) use self::standing::{Around, outage_of};
pub use self::{
    actions::{MessageAction, Obstacle},
    find::Found,
    standing::Standing,
};
use super::amend::MessageRef;
use crate::{
    Error, Outbox,
    cause::{CAUSATION_ID, CORRELATION_ID},
    error::Context as _,
    row::route::Queue,
    store::{
        self, Admin, Contents, DatabasePool, DeadLetter, Discarded, Entry, Failure, MessageRow,
        Signature, Store, Target,
    },
};

/// The history and current status of one message, in any state. Returned by [`Outbox::story`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "MessageDetails")]
pub struct Story {
    /// The message's id. Each subscriber's copy has its own.
    pub id: Uuid,
    /// The id under which the message was published. It is the same for all copies.
    pub message_id: Uuid,
    /// The message's topic or, for a subscriber's copy, the topic and subscriber, such as `orders.placed@mailer`.
    pub topic: String,
    /// The version of the payload.
    pub version: u32,
    /// The message's key.
    pub key: Option<String>,
    /// The message's dedup key.
    pub dedup_key: Option<String>,
    /// The id of the message that [caused](crate::Delivery::causation_id) this one. Only [`Outbox::story`] sets this field and the
    /// next, and not in [`copies`](Self::copies).
    pub causation_id: Option<Uuid>,
    /// The message's [correlation id](crate::Delivery::correlation_id), if it was published with one.
    pub correlation_id: Option<String>,
    /// The name of the [source](crate::docs::receiving), if the message was received. `None` once it is discarded.
    pub source: Option<String>,
    /// The id under which a received message was published.
    pub source_id: Option<String>,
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
    /// All subscribers' copies of the message, including this one, sorted by topic. Copies that were delivered and deleted are not
    /// listed. The list is empty if the message has not been fanned out to subscribers, and in its own entries.
    pub copies: Vec<Story>,
    /// Whether the message is stored as [ordered](crate::docs::order). A row from plain SQL is not, until a relay has reached it.
    pub is_ordered: bool,
    /// For a dead letter that blocks its key, the number of messages behind it; see [`DeadLetter::waiting_behind`].
    pub waiting_behind: Option<u64>,
    is_erased: bool,
    timing_obstacle: Option<Obstacle>,
}

/// The time limit of a search by key.
const PATIENCE: Duration = Duration::from_millis(800);

const READING: &str = "reading a message's history";
const OPENING: &str = "reading a message";

impl Outbox {
    /// Returns the history of a message in any state, looked up by id or by [dedup key](MessageRef::dedup_key_of). Returns `None`
    /// if the message was never committed, or is no longer stored. That does not prove a delivery: the message may also have been
    /// cancelled, purged or replaced, or have expired.
    ///
    /// If the topic has subscribers, the published id or the dedup key returns the copy that most needs attention: a dead letter
    /// before a failing message, then a waiting one, then a delivered one. A copy's own id returns that copy. In both cases,
    /// [`Story::copies`] lists all copies.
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
    #[doc(alias = "message")]
    pub async fn story(
        &self,
        pool: &impl DatabasePool,
        message: impl Into<MessageRef>,
    ) -> Result<Option<Story>, Error> {
        let MessageRef(target) = message.into();
        let store = store::reach(self.prepared(), pool)?;
        let Some(mut story) = story(&*store, &target).await? else {
            return Ok(None);
        };
        let mut headers = store.admin().headers(story.id).await.context(READING)?;
        story.causation_id = headers.get(CAUSATION_ID).and_then(|id| id.parse().ok());
        story.correlation_id = headers.remove(CORRELATION_ID);
        Ok(Some(story))
    }

    /// Returns the payload and headers of a message in any state. The access is recorded in the [journal](Self::journal).
    ///
    /// If the topic has subscribers, the published id returns the contents of the copy that [`story`](Self::story) reports.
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
        let admin = store.admin();
        let mut row = admin.message(&Target::Id(id)).await.context(OPENING)?;
        if row
            .as_ref()
            .is_none_or(|row| row.fanned_out_as() == Some(id))
            && let Some(story) = story(&*store, &Target::Id(id)).await?
        {
            let copy = admin.message(&Target::Id(story.id)).await;
            row = copy.context(OPENING)?;
        }
        match row {
            Some(row) => open(admin, &self.signature(), &row).await,
            None => Ok(None),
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
        topic: Some(row.route.queue.to_string()),
        message: Some(row.id),
        ..Entry::new(signature, "look")
    };
    store.note(&entry).await.context(OPENING)?;
    store.contents(row.id).await.context(OPENING)
}

/// Reads the histories of exactly these rows, without their copies. Ids without a row are left out.
pub(super) async fn stories(store: &dyn Store, ids: &[Uuid]) -> Result<Vec<Story>, Error> {
    let mut around = Around::of(store).await?;
    let mut stories = Vec::new();
    let rows = store.admin().messages(ids).await.context(READING)?;
    let queues = rows.iter().filter_map(MessageRow::key_queue).collect();
    around.load(queues).await?;
    for row in rows {
        stories.push(Story::of_row(row, &mut around).await?);
    }
    around.close().await;
    Ok(stories)
}

async fn story(store: &dyn Store, target: &Target) -> Result<Option<Story>, Error> {
    let mut around = Around::of(store).await?;
    let story = with_copies(store.admin(), target, &mut around).await;
    around.close().await;
    story
}

/// Reads the message's own row before its copies, which is the order in which a concurrent fan-out cannot hide both.
async fn with_copies(
    admin: &Admin,
    target: &Target,
    around: &mut Around<'_>,
) -> Result<Option<Story>, Error> {
    let (own, message_id) = match (admin.message(target).await.context(READING)?, target) {
        (Some(row), _) => {
            let message_id = row.fanned_out_as();
            (Some(Story::of_row(row, around).await?), message_id)
        }
        (None, Target::Id(id)) => match admin.discarded_message(*id).await.context(READING)? {
            Some((note, message_id)) => (Some(Story::of_discarded(note, message_id)), message_id),
            None => (None, Some(*id)),
        },
        (None, Target::DedupKey { .. }) => (None, None),
    };
    let Some(message_id) = message_id else {
        return Ok(own);
    };
    let mut copies = Vec::new();
    for row in admin.copies(message_id).await.context(READING)? {
        copies.push(Story::of_row(row, around).await?);
    }
    for note in admin.discarded_copies(message_id).await.context(READING)? {
        // A replay can give a subscriber a new copy with the id of a discarded one.
        if copies.iter().all(|copy| copy.id != note.letter.id) {
            copies.push(Story::of_discarded(note, Some(message_id)));
        }
    }
    copies.sort_by(|a, b| (&a.topic, a.id).cmp(&(&b.topic, b.id)));
    let names_one_copy = match target {
        Target::Id(id) => *id != message_id,
        Target::DedupKey { topic, .. } => !Queue::parse(topic).is_published(),
    };
    // Among equals, prefer the copy that kept the published id, because no other id can reach it.
    let most_urgent = copies
        .iter()
        .min_by_key(|copy| (copy.rank(), copy.id != message_id));
    // The copies of a stub do not have its key.
    let dedup_key = match target {
        Target::Id(_) => own.as_ref().and_then(|own| own.dedup_key.clone()),
        Target::DedupKey { key, .. } => Some(key.clone()),
    };
    let story = if names_one_copy {
        own
    } else {
        most_urgent.cloned().or(own)
    };
    Ok(story.map(|story| Story {
        copies,
        dedup_key: dedup_key.or(story.dedup_key),
        ..story
    }))
}

impl Story {
    async fn of_row(row: MessageRow, around: &mut Around<'_>) -> Result<Self, Error> {
        let standing = around.standing(&row).await?;
        Ok(Self {
            id: row.id,
            message_id: row.message_id.unwrap_or(row.id),
            topic: row.route.queue.to_string(),
            version: row.route.variant.number(),
            created_at: row.created_at.into(),
            due_at: row.next_attempt_at().into(),
            is_ordered: row.route.lane.is_some(),
            waiting_behind: around.waiting_behind(&row).await?,
            is_erased: row.is_erased,
            timing_obstacle: actions::timing_obstacle(&row),
            key: row.key,
            dedup_key: row.dedup_key,
            source: row.source,
            source_id: row.source_id,
            causation_id: None,
            correlation_id: None,
            attempts: row.attempts,
            redrives: row.redrives,
            errors: row.errors,
            standing,
            copies: Vec::new(),
        })
    }

    fn of_discarded(note: Discarded, message_id: Option<Uuid>) -> Self {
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
            message_id: message_id.unwrap_or(id),
            topic,
            version,
            key,
            dedup_key: None,
            source: None,
            source_id: None,
            causation_id: None,
            correlation_id: None,
            created_at,
            due_at: created_at,
            is_ordered: false,
            waiting_behind: None,
            is_erased: false,
            timing_obstacle: None,
            attempts,
            redrives,
            errors,
            standing: Standing::Discarded {
                at: note.discarded_at,
                reason: note.reason,
            },
            copies: Vec::new(),
        }
    }

    /// Ranks a copy by its need for attention. The lowest rank is the most urgent.
    fn rank(&self) -> u8 {
        match self.standing {
            Standing::Dead { .. } => 0,
            Standing::Discarded { .. } => 5,
            Standing::Delivered { .. } | Standing::Remembered { .. } => 6,
            Standing::Failing { .. } => 1,
            Standing::Postponed { .. } => 3,
            // The message has failed, and its retry is due, running or stopped.
            _ if self.attempts > 0 && !self.errors.is_empty() => 1,
            Standing::Abandoned { .. }
            | Standing::Blocked { .. }
            | Standing::WaitingInGroup { .. }
            | Standing::Paused { .. }
            | Standing::Unavailable { .. }
            | Standing::Unrouted => 2,
            Standing::Due { .. } | Standing::Scheduled { .. } => 3,
            Standing::Running { .. } => 4,
        }
    }
}
