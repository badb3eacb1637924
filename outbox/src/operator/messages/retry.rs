//! Retries all failing messages of a topic now.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use uuid::Uuid;

use super::{Messages, PAGE};
use crate::{
    Error,
    error::Context as _,
    operator::{
        bulk::{Bulk, Scope, Work},
        dead_letters::REDRIVES,
        retention::Step,
    },
    row::route::Queue,
    store::{DbTime, Entry, Store, WaitingPosition},
};

const RETRYING: &str = "retrying failing messages";

impl Messages {
    /// Ends the backoff of the failing messages of a topic and its subscribers, or of one subscriber such as `orders.placed@mailer`.
    /// Use it after you have fixed the cause of the failures. Records `retry` in the [journal](crate::Outbox::journal).
    ///
    /// In an [ordered topic](crate::docs::order), it retries the failing messages that block their keys, so those keys continue. It
    /// spares delayed messages, messages that their handler has postponed, keys behind dead letters, and messages that fail after it
    /// starts. Attempt counts and expiries do not change, and pauses and outages still apply.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let retried = outbox::Outbox::default().messages(pool).retry_all("mails.requested").await?;
    /// println!("{retried} messages are due");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Bulk`], and [`Error::is_config`] if the topic name is invalid.
    #[inline]
    pub fn retry_all(self, topic: &str) -> Bulk {
        let store = Error::check_topic_or_subscriber(topic).and(self.store);
        let work = store.map(|store| -> Box<dyn Work> {
            Box::new(RetryAll {
                store,
                queue: Queue::parse(topic).owned(),
                entry: Entry {
                    topic: Some(topic.to_owned()),
                    ..Entry::new(&self.signature, "retry")
                },
                began: None,
                next: Next::Start,
                selected: Vec::new(),
            })
        });
        Bulk::new(work, None).per_second(REDRIVES)
    }
}

struct RetryAll {
    store: Arc<dyn Store>,
    queue: Queue<String>,
    entry: Entry,
    /// `None` until the operation starts.
    began: Option<DbTime>,
    next: Next,
    /// The next rows to make due.
    selected: Vec<Uuid>,
}

/// Where to look for more failing rows. Neither place includes the backlog that is due, or that waits behind a blocked key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    /// At the first row of each blocked key. Such a row keeps its due time while it is in backoff.
    Start,
    /// At the rows that are not due yet, from this position.
    After(WaitingPosition),
    End,
}

impl RetryAll {
    /// Selects more rows, unless some are left. Returns the time at which the operation began.
    async fn select(&mut self) -> Result<DbTime, sqlx::Error> {
        let admin = self.store.admin();
        let began = match self.began {
            Some(began) => began,
            None => *self.began.insert(admin.clock().await?),
        };
        let queue = self.queue.borrowed();
        let (candidates, next) = match self.next {
            Next::Start => (
                admin.pending_blockers(queue).await?,
                Next::After(WaitingPosition::at(began)),
            ),
            Next::After(after) if self.selected.is_empty() => {
                let page = admin.waiting_page(queue, after, PAGE).await?;
                let last = page.get(PAGE as usize - 1).copied();
                (
                    page.iter().map(|row| row.id).collect(),
                    last.map_or(Next::End, Next::After),
                )
            }
            Next::After(_) | Next::End => return Ok(began),
        };
        let mut selected = Vec::new();
        for ids in candidates.chunks(PAGE as usize) {
            selected.extend(admin.in_backoff(ids, began).await?);
        }
        (self.selected, self.next) = (selected, next);
        Ok(began)
    }
}

impl Work for RetryAll {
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
            while self.next != Next::End && count < limit {
                self.select().await.context(RETRYING)?;
                count += self.selected.len() as u64;
                self.selected.clear();
            }
            Ok(count.min(limit))
        })
    }

    #[inline]
    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>> {
        Box::pin(async move {
            let began = self.select().await.context(RETRYING)?;
            let rows = self.selected.len().min(limit as usize);
            let mut changed = 0;
            if rows > 0 {
                let ids = &self.selected[..rows];
                let retried = self
                    .store
                    .admin()
                    .retry_chunk(ids, began, &self.entry)
                    .await;
                changed = retried.context(RETRYING)?;
                self.selected.drain(..rows);
            }
            if changed > 0 {
                self.entry.next();
            }
            Ok(Step {
                changed,
                over: self.next == Next::End && self.selected.is_empty(),
            })
        })
    }
}
