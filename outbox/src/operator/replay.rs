//! Replaying stored messages to a subscriber.

use std::{
    cmp::Reverse,
    collections::{HashSet, VecDeque},
    sync::Arc,
    time::SystemTime,
};

use futures_util::future::BoxFuture;
use uuid::Uuid;

use super::{
    bulk::{Bulk, Work},
    subscribers::stand_still,
};
use crate::{
    Error, Outbox,
    error::Context as _,
    lane::number_at,
    retention::{CHUNK, Step},
    store::{
        self, Cursor, DatabasePool, DbTime, Entry, Look, MessageVersion, Phase, RouteCount, Store,
        Subscribed, Subscribing,
    },
    subscriber::{is_of_topic, published_to},
};

/// The default rate, the same as for redrives: the relays and the services that their handlers call have to keep up.
const PER_SECOND: u32 = 2_000;

const DOING: &str = "replaying messages";

impl Outbox {
    /// Replays a topic's stored messages to one subscriber, such as `orders.placed@search`, and returns how many were replayed.
    ///
    /// The subscriber gets a copy of every message that was published since `since` and is still in the table: delivered and
    /// retained, dead-lettered, or waiting for another subscriber. Each message is replayed once, however many subscribers have a
    /// copy. Messages that this subscriber has yet to handle are skipped.
    ///
    /// Replay is never automatic: starting a relay or adding a handler does not replay anything. If a replay is interrupted, the
    /// copies made so far remain, and a second call can deliver those messages again.
    ///
    /// ```no_run
    /// use std::time::{Duration, SystemTime};
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let yesterday = SystemTime::now() - Duration::from_secs(86_400);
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
                to: subscriber.to_owned(),
                since: since.into().into(),
                until: None,
                left: None,
                after: None,
                seen: HashSet::new(),
                in_order: Vec::new(),
            })
        });
        Bulk::new(work, None).per_second(PER_SECOND)
    }
}

struct Replay {
    store: Arc<dyn Store>,
    entry: Entry,
    to: String,
    since: DbTime,
    /// The start of the replay. The subscriber receives later messages through normal fan-out.
    until: Option<DbTime>,
    /// The parts of the table that remain to be scanned; `None` until the replay starts.
    left: Option<VecDeque<Place>>,
    after: Option<Cursor>,
    /// The messages that the subscriber already has, or that this replay has found for it.
    seen: HashSet<Uuid>,
    /// Messages of an ordered topic that remain to be copied, with their lanes. Scans return the newest messages first, so they
    /// are collected here and then copied oldest first.
    in_order: Vec<(String, Vec<(Uuid, Uuid)>)>,
}

struct Place {
    /// A topic, or a lane or key queue of an ordered topic.
    name: String,
    version: MessageVersion,
    phase: Phase,
    /// Whether these messages already belong to the subscriber, or will reach it through fan-out.
    is_its_own: bool,
}

impl Replay {
    async fn places(&self) -> Result<VecDeque<Place>, Error> {
        let (admin, topic) = (self.store.admin(), published_to(&self.to));
        let subscribers = admin.subscribers().await.context(DOING)?;
        let is_listed = |subscriber: &Subscribed| {
            subscriber.topic == topic && self.to[topic.len() + 1..] == *subscriber.name
        };
        if !subscribers.iter().any(is_listed) {
            return Err(Error::config(format!(
                "subscriber `{}` does not exist; start a relay with its handler first",
                self.to
            )));
        }
        let counts = admin.stats(Some(1)).await.context(DOING)?;
        let places = counts.into_iter();
        let places = places.filter(|count| is_of_topic(topic, &count.topic));
        let places: Vec<_> = places.collect();
        let of = |count: &RouteCount, phase, is_its_own| Place {
            name: count.place.clone(),
            version: count.version,
            phase,
            is_its_own,
        };
        let (waiting, kept_phases) = (
            [Phase::Waiting, Phase::Leased],
            [Phase::Delivered, Phase::Dead],
        );
        // A concurrent fan-out moves messages from the topic to its subscribers. Scanning in the same order misses none.
        let published = places.iter().filter(|count| count.topic == topic);
        let own = published.chain(places.iter().filter(|count| count.topic == self.to));
        let own = own.flat_map(|place| waiting.map(|phase| of(place, phase, true)));
        let is_of_others = |count: &&RouteCount| count.topic != self.to && count.topic != topic;
        let others = places.iter().filter(is_of_others);
        let others = others.flat_map(|place| waiting.map(|phase| of(place, phase, false)));
        let kept = places.iter();
        let kept = kept.flat_map(|place| kept_phases.map(|phase| of(place, phase, false)));
        Ok(own.chain(kept).chain(others).collect())
    }

    /// Scans the next chunk of rows, and copies the messages that the subscriber does not have yet.
    async fn next(&mut self, limit: u64, only_counts: bool) -> Result<Step, Error> {
        if self.left.is_none() {
            if !only_counts {
                stand_still(self.store.admin(), &self.to, true).await?;
            }
            self.until = Some(self.store.admin().clock().await.context(DOING)?);
            self.left = Some(self.places().await?);
        }
        let Some(place) = self.left.as_ref().and_then(VecDeque::front) else {
            return self.next_in_order(limit).await;
        };
        let limit = u32::try_from(limit.min(CHUNK)).unwrap_or(u32::MAX);
        let look = Look {
            place: &place.name,
            version: place.version,
            phase: place.phase,
            key: None,
            after: self.after,
            limit,
        };
        let admin = self.store.admin();
        let looked = admin.look(&look).await.context(DOING)?;
        let time = (self.since, self.until);
        let found = admin.published_as(&looked.found, time).await;
        let mut new = found.context(DOING)?;
        let mut messages = HashSet::new();
        new.retain(|(_, message)| !self.seen.contains(message) && messages.insert(*message));
        if place.is_its_own {
            new.clear();
        }
        let lane = number_at(&place.name).map(|lane| format!("{}/{lane}", self.to));
        let mut changed = new.len() as u64;
        if lane.is_some() {
            let place = |id: &Uuid| looked.found.iter().position(|found| found == id);
            new.sort_by_cached_key(|(id, _)| Reverse(place(id)));
        }
        let is_kept = matches!(place.phase, Phase::Delivered | Phase::Dead);
        match lane {
            _ if new.is_empty() || only_counts => {}
            // Copy immediately, because other subscribers may soon deliver and delete these rows.
            Some(lane) if !is_kept => self.copy(&new, &lane).await?,
            Some(lane) => {
                self.in_order.push((lane, new));
                changed = 0;
            }
            None => self.copy(&new, &self.to.clone()).await?,
        }
        self.seen.extend(messages);
        self.after = looked.last;
        let left = self.left.get_or_insert_default();
        if looked.rows < u64::from(limit) {
            left.pop_front();
            self.after = None;
        }
        Ok(Step {
            changed,
            over: left.is_empty() && self.in_order.is_empty(),
        })
    }

    /// Copies the oldest of the messages that were collected for an ordered topic.
    async fn next_in_order(&mut self, limit: u64) -> Result<Step, Error> {
        let Some((lane, mut messages)) = self.in_order.pop() else {
            return Ok(Step {
                changed: 0,
                over: true,
            });
        };
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let rest = messages.split_off(limit.min(messages.len()));
        let copied = self.copy(&messages, &lane).await;
        let left = match &copied {
            Ok(()) => rest,
            Err(_) => [messages.as_slice(), &rest].concat(),
        };
        if !left.is_empty() {
            self.in_order.push((lane, left));
        }
        copied.map(|()| Step {
            changed: messages.len() as u64,
            over: self.in_order.is_empty(),
        })
    }

    async fn copy(&mut self, messages: &[(Uuid, Uuid)], to: &str) -> Result<(), Error> {
        let copy = Subscribing::Copy { messages, to };
        let admin = self.store.admin();
        let copied = admin.change_subscribers(&copy, Some(&self.entry)).await;
        copied.context(DOING)?;
        self.entry.next();
        Ok(())
    }
}

impl Work for Replay {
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

    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>> {
        Box::pin(self.next(limit, false))
    }
}
