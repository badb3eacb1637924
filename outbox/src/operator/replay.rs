//! Replaying stored messages to a subscriber.

use std::{
    collections::{BTreeSet, HashSet, VecDeque},
    sync::Arc,
    time::SystemTime,
};

use futures_util::future::BoxFuture;
use uuid::Uuid;

use super::{
    bulk::{Bulk, Scope, Work},
    standstill::{HeldLanes, is_ordered, stand_still},
};
use crate::{
    Error, Outbox,
    error::Context as _,
    operator::retention::{CHUNK, Step},
    row::route::{Queue, Route},
    store::{self, Cursor, DatabasePool, DbTime, Entry, Look, Phase, Store, Subscribing},
};

/// The default rate, the same as for redrives: the relays and the services that their handlers call have to keep up.
const PER_SECOND: u32 = 2_000;

const DOING: &str = "replaying messages";

impl Outbox {
    /// Replays a topic's stored messages to one subscriber, such as `orders.placed@search`, and returns how many were replayed.
    ///
    /// The subscriber gets a copy of every message that was published since `since` and is still in the table: delivered and
    /// retained, dead-lettered, or waiting for another subscriber. Each message is replayed once, however many subscribers have a
    /// copy. Messages that this subscriber has yet to handle are skipped, and so are [erased](Self::erase) ones.
    ///
    /// On an ordered topic, the subscriber receives no messages until the replay has ended, and then receives them in order. On
    /// other topics, each copy is due immediately, even if another subscriber's copy waits for a retry.
    ///
    /// Replay is never automatic: starting a relay or adding a handler does not replay anything. If a replay is interrupted, the
    /// copies made so far remain, and a second call can deliver those messages again.
    ///
    /// ```no_run
    /// use std::time::{Duration, SystemTime};
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let yesterday = SystemTime::now() - Duration::from_hours(24);
    /// let outbox = outbox::Outbox::default();
    /// let replay = outbox.replay(pool, "orders.placed@search", yesterday);
    /// println!("{} messages", replay.per_second(500).await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Bulk`], and [`Error::is_config`] if `subscriber` is not of the form `topic@name` or has not subscribed.
    /// For an ordered topic, you also get that error while a relay is delivering the subscriber's messages, unless the subscriber
    /// has been paused for at least 10 s.
    pub fn replay(
        &self,
        pool: &impl DatabasePool,
        subscriber: &str,
        since: impl Into<SystemTime>,
    ) -> Bulk {
        let checked = Error::check_subscriber(subscriber);
        let store = checked.and_then(|()| store::reach(self.prepared(), pool));
        let work = store.map(|store| -> Box<dyn Work> {
            Box::new(Replay {
                store,
                entry: Entry {
                    topic: Some(subscriber.to_owned()),
                    ..self.entry("replay")
                },
                to: Queue::parse(subscriber).owned(),
                since: since.into().into(),
                until: None,
                left: None,
                after: None,
                seen: HashSet::new(),
                in_order: BTreeSet::new(),
                is_ordered: false,
                lanes: None,
            })
        });
        Bulk::new(work, None).per_second(PER_SECOND)
    }
}

struct Replay {
    store: Arc<dyn Store>,
    entry: Entry,
    to: Queue<String>,
    since: DbTime,
    /// The start of the replay. The subscriber receives later messages through normal fan-out.
    until: Option<DbTime>,
    /// The parts of the table that remain to be scanned; `None` until the replay starts.
    left: Option<VecDeque<Part>>,
    after: Option<Cursor>,
    /// The messages that the subscriber already has, or that this replay has found for it.
    seen: HashSet<Uuid>,
    /// The positions and ids of an ordered topic's rows that remain to be copied. Scans go route by route and return the newest rows
    /// first, so the rows are collected here and then copied oldest first. A replay that ends early then leaves no gap.
    in_order: BTreeSet<((DbTime, i64), Uuid)>,
    is_ordered: bool,
    lanes: Option<HeldLanes>,
}

struct Part {
    route: Route<String>,
    phase: Phase,
    /// Whether these messages already belong to the subscriber, or will reach it through fan-out.
    is_its_own: bool,
}

impl Replay {
    async fn begin(&mut self, only_counts: bool) -> Result<(), Error> {
        let admin = self.store.admin();
        let to = self.to.borrowed();
        let subscribers = admin.subscribers().await.context(DOING)?;
        if !subscribers.iter().any(|listed| listed.queue() == to) {
            return Err(Error::config(format!(
                "subscriber `{to}` does not exist; start a relay with its handler first"
            )));
        }
        self.is_ordered = is_ordered(admin, to.topic).await?;
        if only_counts && self.is_ordered {
            stand_still(admin, to, true).await?;
        } else if !only_counts && self.lanes.is_none() {
            self.lanes = HeldLanes::take(&*self.store, to).await?;
        }
        if self.until.is_none() {
            self.until = Some(admin.clock().await.context(DOING)?);
        }
        let counts = admin.stats(Some(to.topic), Some(1)).await.context(DOING)?;
        let routes: Vec<_> = counts
            .into_iter()
            .map(|count| count.route)
            .filter(|route| route.queue.topic == to.topic)
            .collect();
        let mut left = VecDeque::new();
        let mut scan = |is_of: &dyn Fn(Queue<&str>) -> bool, phases: [Phase; 2], is_its_own| {
            for route in routes.iter().filter(|route| is_of(route.queue.borrowed())) {
                left.extend(phases.map(|phase| Part {
                    route: route.clone(),
                    phase,
                    is_its_own,
                }));
            }
        };
        let waiting = [Phase::Waiting, Phase::Leased];
        // A concurrent fan-out moves messages from the topic to its subscribers. Scanning in the same order misses none.
        scan(&|queue| queue.is_published(), waiting, true);
        scan(&|queue| queue == to, waiting, true);
        scan(&|_| true, [Phase::Delivered, Phase::Dead], false);
        scan(
            &|queue| !queue.is_published() && queue != to,
            waiting,
            false,
        );
        self.left = Some(left);
        Ok(())
    }

    /// Scans the next chunk of rows, and copies the messages that the subscriber does not have yet.
    async fn next(&mut self, limit: u64, only_counts: bool) -> Result<Step, Error> {
        if self.left.is_none() {
            self.begin(only_counts).await?;
        }
        let admin = self.store.admin();
        if let Some(lanes) = &mut self.lanes {
            lanes.keep(admin).await?;
        }
        let Some(part) = self.left.as_ref().and_then(VecDeque::front) else {
            return self.next_in_order(limit).await;
        };
        // A low limit restricts the copies, but not the scan, which would otherwise read a large topic row by row.
        let mut room = limit;
        let mut is_full = false;
        let look = Look {
            route: part.route.borrowed(),
            phase: part.phase,
            key: None,
            after: self.after,
            limit: CHUNK as u32,
        };
        let looked = admin.look(&look).await.context(DOING)?;
        let found = admin.candidates(&looked.found, self.to.borrowed()).await;
        let mut new = found.context(DOING)?;
        let mut messages = HashSet::new();
        new.retain(|row| {
            let is_asked = self.since <= row.created_at && Some(row.created_at) <= self.until;
            let is_new = is_asked
                && !row.is_erased
                && !self.seen.contains(&row.message)
                && !messages.contains(&row.message);
            let needs_copy = is_new && !(part.is_its_own || row.is_waiting_there);
            if needs_copy && room == 0 {
                is_full = true;
                return false;
            }
            messages.extend(is_new.then_some(row.message));
            room -= u64::from(needs_copy);
            needs_copy
        });
        let is_kept = matches!(part.phase, Phase::Delivered | Phase::Dead);
        let changed = if new.is_empty() || only_counts {
            new.len() as u64
        } else if is_kept && part.route.lane.is_some() {
            let rows = new.iter().map(|row| (row.position, row.id));
            self.in_order.extend(rows);
            0
        } else {
            // Waiting rows of a lane are also copied immediately, because other subscribers may soon deliver and delete them.
            let ids: Vec<_> = new.iter().map(|row| row.id).collect();
            self.copy(&ids).await?
        };
        self.seen.extend(messages);
        if is_full {
            return Ok(Step {
                changed,
                over: false,
            });
        }
        self.after = looked.last;
        let left = self.left.get_or_insert_default();
        if looked.rows < CHUNK {
            left.pop_front();
            self.after = None;
        }
        Ok(Step {
            changed,
            over: left.is_empty() && self.in_order.is_empty(),
        })
    }

    /// Copies the oldest of the rows that were collected for an ordered topic.
    async fn next_in_order(&mut self, limit: u64) -> Result<Step, Error> {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let oldest = self.in_order.iter().take(limit);
        let ids: Vec<_> = oldest.map(|(_, id)| *id).collect();
        let changed = if ids.is_empty() {
            0
        } else {
            self.copy(&ids).await?
        };
        for _ in &ids {
            self.in_order.pop_first();
        }
        Ok(Step {
            changed,
            over: self.in_order.is_empty(),
        })
    }

    async fn copy(&mut self, ids: &[Uuid]) -> Result<u64, Error> {
        let admin = self.store.admin();
        let to = self.to.borrowed();
        let in_order = self.is_ordered;
        let copy = Subscribing::Copy { ids, to, in_order };
        let copied = admin.change_subscribers(&copy, Some(&self.entry)).await;
        let copied = copied.context(DOING)?;
        self.entry.next();
        Ok(copied)
    }
}

impl Work for Replay {
    #[inline]
    fn scope(&mut self) -> Option<Scope<'_>> {
        Some(Scope {
            store: &*self.store,
            as_of: &mut self.until,
            entry: &mut self.entry,
        })
    }

    #[inline]
    fn count(&mut self, limit: Option<u64>) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(async move {
            let mut count = 0;
            loop {
                let step = self.next(CHUNK, true).await?;
                count += step.changed;
                if step.over || limit.is_some_and(|limit| count >= limit) {
                    return Ok(limit.map_or(count, |limit| count.min(limit)));
                }
            }
        })
    }

    #[inline]
    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>> {
        Box::pin(self.next(limit, false))
    }

    #[inline]
    fn end(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(lanes) = self.lanes.take() {
                lanes.release(&*self.store).await;
            }
        })
    }
}
