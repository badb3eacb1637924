//! Cancels all waiting messages of a topic.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde_json::json;
use uuid::Uuid;

use super::{Messages, PAGE};
use crate::{
    Error,
    error::Context as _,
    operator::{
        bulk::{Bulk, Scope, Work},
        retention::Step,
    },
    row::route::Queue,
    store::{Cancelling, DbTime, Entry, Store, WaitingPosition},
};

const CANCELLING: &str = "cancelling messages";

impl Messages {
    /// Deletes the [waiting](Self::waiting) messages of a topic and its subscribers, or of one subscriber such as
    /// `orders.placed@mailer`, earliest due time first. Records `cancel` in the [journal](crate::Outbox::journal).
    ///
    /// This includes messages that are due, blocked, postponed or in backoff. It spares those whose initial delay has not ended, those
    /// in flight, dead letters, and messages that are published after it starts. A message that blocks its key is deleted last, so the
    /// messages behind it stay blocked. Relays continue to deliver and fan out the others, unless you
    /// [pause](crate::Outbox::pause) the topic first.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let cancel = outbox::Outbox::default().messages(pool).cancel_all("mails.requested");
    /// println!("would cancel {}", cancel.dry_run(true).await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Bulk`], and [`Error::is_config`] if the topic name is invalid.
    #[inline]
    pub fn cancel_all(self, topic: &str) -> Bulk {
        self.cancel_topic(topic, false)
    }

    /// Like [`cancel_all`](Self::cancel_all), but also deletes the messages whose initial delay has not ended.
    #[inline]
    pub fn cancel_all_including_delayed(self, topic: &str) -> Bulk {
        self.cancel_topic(topic, true)
    }

    #[inline]
    fn cancel_topic(self, topic: &str, includes_delayed: bool) -> Bulk {
        let store = Error::check_topic_or_subscriber(topic).and(self.store);
        let work = store.map(|store| -> Box<dyn Work> {
            Box::new(CancelAll {
                store,
                queue: Queue::parse(topic).owned(),
                includes_delayed,
                entry: Entry {
                    topic: Some(topic.to_owned()),
                    filter: includes_delayed.then(|| json!({"include_delayed": true}).to_string()),
                    ..Entry::new(&self.signature, "cancel")
                },
                began: None,
                after: Some(WaitingPosition::START),
                selected: Vec::new(),
                blocking: Vec::new(),
            })
        });
        Bulk::new(work, None)
    }
}

struct CancelAll {
    store: Arc<dyn Store>,
    queue: Queue<String>,
    includes_delayed: bool,
    entry: Entry,
    /// `None` until the operation starts.
    began: Option<DbTime>,
    /// The start of the next page, or `None` after the last page.
    after: Option<WaitingPosition>,
    /// The next rows to delete.
    selected: Vec<Uuid>,
    /// The rows that block their keys. They follow the last page.
    blocking: Vec<Uuid>,
}

impl CancelAll {
    /// Reads the next page, unless rows of the previous one are left.
    async fn select(&mut self) -> Result<Cancelling, sqlx::Error> {
        let admin = self.store.admin();
        let began = match self.began {
            Some(began) => began,
            None => *self.began.insert(admin.clock().await?),
        };
        let cancelling = Cancelling {
            began,
            includes_delayed: self.includes_delayed,
        };
        let Some(after) = self.after.filter(|_| self.selected.is_empty()) else {
            return Ok(cancelling);
        };
        let page = admin
            .waiting_page(self.queue.borrowed(), after, PAGE)
            .await?;
        let ids: Vec<_> = page.iter().map(|row| row.id).collect();
        let blocks_key = admin.cancellable(&ids, cancelling).await?;
        for id in ids {
            match blocks_key.get(&id) {
                Some(true) => self.blocking.push(id),
                Some(false) => self.selected.push(id),
                None => {}
            }
        }
        self.after = page.get(PAGE as usize - 1).copied();
        if self.after.is_none() {
            self.selected.append(&mut self.blocking);
        }
        Ok(cancelling)
    }
}

impl Work for CancelAll {
    #[inline]
    fn scope(&mut self) -> Option<Scope<'_>> {
        Some(Scope {
            store: &*self.store,
            as_of: &mut self.began,
            entry: &mut self.entry,
        })
    }

    #[inline]
    fn count(&mut self, limit: Option<u64>) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(async move {
            let mut count = 0;
            let limit = limit.unwrap_or(u64::MAX);
            while self.after.is_some() && count < limit {
                self.select().await.context(CANCELLING)?;
                count += self.selected.len() as u64;
                self.selected.clear();
            }
            Ok(count.min(limit))
        })
    }

    #[inline]
    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>> {
        Box::pin(async move {
            let cancelling = self.select().await.context(CANCELLING)?;
            let rows = self.selected.len().min(limit as usize);
            let mut changed = 0;
            if rows > 0 {
                let admin = self.store.admin();
                let ids = &self.selected[..rows];
                let cancelled = admin.cancel_chunk(ids, cancelling, &self.entry).await;
                changed = cancelled.context(CANCELLING)?;
                self.selected.drain(..rows);
            }
            if changed > 0 {
                self.entry.next();
            }
            Ok(Step {
                changed,
                over: self.after.is_none() && self.selected.is_empty(),
            })
        })
    }
}
