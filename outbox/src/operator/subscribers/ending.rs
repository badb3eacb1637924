//! Ends one subscription, and deletes or moves its messages.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use uuid::Uuid;

use super::entries::EntryChange;
use crate::{
    Error, Outbox,
    error::Context as _,
    operator::{
        bulk::Work,
        pass_over::{TIMEOUT, recover},
        retention::Step,
        standstill::{is_ordered, stand_still},
    },
    row::route::{Queue, Route},
    store::{
        ALIVE, Admin, Candidate, Cursor, DbTime, Entry, Look, Phase, RouteCount, Store, Subscribing,
    },
};

const DOING: &str = "changing a subscriber's messages";

/// A message that was published this long after a subscriber joined was certainly fanned out to it. This decides only for rows that
/// do not record the subscribers of their fan-out: replays, and rows from before table format 9.
const JOINED: Duration = Duration::from_secs(10);

/// What happens to a subscriber's messages when its subscription ends.
pub(super) enum Fate {
    Deleted,
    HandedOver {
        to: Queue<String>,
        /// When the new subscriber joined; `None` until the operation starts.
        since: Option<DbTime>,
    },
    /// Moved back to the plain topic, for the unnamed handler.
    Returned,
}

impl Fate {
    /// The messages go to the subscriber `to`, or are deleted.
    pub(super) fn of(from: Queue<&str>, to: Option<&str>) -> Result<Self, Error> {
        let Some(name) = to else {
            return Ok(Self::Deleted);
        };
        Error::check_subscriber(&format!("{}@{name}", from.topic))?;
        let to = Queue::of_subscriber(from.topic, name);
        if to == from {
            return Err(Error::config(format!(
                "cannot transfer the messages of `{to}` to itself; name a different subscriber"
            )));
        }
        Ok(Self::HandedOver {
            to: to.owned(),
            since: None,
        })
    }
}

/// The state of a bulk operation that ends a subscription.
pub(super) struct Ending {
    store: Arc<dyn Store>,
    entry: Entry,
    from: Queue<String>,
    fate: Fate,
    /// The change to the services' entries, which comes last. Until then, a build with the new name is refused.
    entries: EntryChange,
    /// The parts of the table that remain to be scanned; `None` until the operation starts.
    left: Option<VecDeque<(Route<String>, Phase)>>,
    after: Option<Cursor>,
    /// Whether the operation has reached its last stage, which moves the unnamed handler's messages back to the topic.
    is_rest: bool,
}

impl Ending {
    pub(super) fn new(
        outbox: &Outbox,
        store: Arc<dyn Store>,
        from: Queue<&str>,
        fate: Fate,
    ) -> Self {
        let name = |queue: Queue<&str>| queue.name().unwrap_or_default().to_owned();
        let entries = EntryChange {
            topics: from.topic.to_owned(),
            from: (!matches!(fate, Fate::Returned)).then(|| name(from)),
            to: match &fate {
                Fate::HandedOver { to, .. } => Some(name(to.borrowed())),
                _ => None,
            },
        };
        Self {
            store,
            entry: Entry {
                topic: Some(from.to_string()),
                ..outbox.entry("unsubscribe")
            },
            from: from.owned(),
            fate,
            entries,
            left: None,
            after: None,
            is_rest: false,
        }
    }

    /// Makes the refusals, for a dry run too. Returns whether the messages must keep their order while they move.
    pub(super) async fn check(&self) -> Result<bool, Error> {
        let admin = self.store.admin();
        let from = self.from.borrowed();
        let topic = from.topic;
        // Deleting a named subscriber's pending messages does not depend on their order.
        let moves =
            from.name().unwrap_or_default().is_empty() || !matches!(self.fate, Fate::Deleted);
        let moves_in_order = moves && is_ordered(admin, topic).await?;
        if moves_in_order {
            stand_still(admin, from, false).await?;
        }
        if let Fate::HandedOver { to, .. } = &self.fate {
            if moves_in_order {
                stand_still(admin, to.borrowed(), true).await?;
            }
            self.check_transfer().await?;
        }
        Ok(moves_in_order)
    }

    async fn check_transfer(&self) -> Result<(), Error> {
        let admin = self.store.admin();
        let (from, topic) = (&self.from, &self.from.topic);
        let is_unnamed = from.name() == Some("");
        let listed = admin.subscribers().await.context(DOING)?;
        let row = admin
            .topics()
            .await
            .context(DOING)?
            .remove(topic)
            .unwrap_or_default();
        let is_known = listed.iter().any(|listed| listed.topic == *topic)
            || row
                .services
                .iter()
                .any(|entry| self.entries.concerns(entry))
            || (is_unnamed && row.has_unnamed_handler);
        if !is_known {
            return Err(Error::config(format!(
                "no service has the subscriber `{from}`; `outbox services` lists the topics and their subscribers"
            )));
        }
        // A running unnamed handler would subscribe again as soon as it sees the new subscriber.
        let relays = admin.relays(ALIVE).await.context(DOING)?;
        let mut claims = relays.iter().flat_map(|relay| &relay.claims);
        if is_unnamed
            && claims.any(|route| {
                route.queue == *from
                    || route.queue.borrowed() == Queue::published(topic) && !row.is_ordered
            })
        {
            return Err(Error::config(format!(
                "a relay is delivering the messages of `{from}`, and would keep getting them; stop it, or deploy a build without the \
                 handler (a killed relay counts as running for {} s)",
                ALIVE.as_secs()
            )));
        }
        Ok(())
    }

    /// Ends the subscription, so that fan-out adds no more copies.
    async fn begin(&mut self) -> Result<(), Error> {
        let admin = self.store.admin();
        let from = self.from.borrowed();
        let topic = from.topic;
        let name = self.from.name().unwrap_or_default();
        let in_order = is_ordered(admin, topic).await?;
        if self.check().await? {
            let mut session = self.store.open(TIMEOUT.into()).await?;
            let recovered = recover(&mut *session, from).await;
            session.close().await;
            recovered?;
        }
        if let Fate::HandedOver { to, since } = &mut self.fate {
            // Join before leaving. Otherwise neither subscriber would get the messages published in between.
            *since = succeed(admin, from, to.borrowed(), &mut self.entry).await?;
        }
        let leave = Subscribing::Leave {
            topic,
            name: (!matches!(self.fate, Fate::Returned)).then_some(name),
            in_order,
        };
        let gone = admin.change_subscribers(&leave, Some(&self.entry)).await;
        if gone.context(DOING)? > 0 {
            self.entry.next();
        }
        Ok(())
    }

    /// Lists the parts of the table to scan.
    async fn parts(&self) -> Result<VecDeque<(Route<String>, Phase)>, Error> {
        let phases: &[_] = match self.fate {
            // `Waiting` is scanned twice, for messages that are released or retried in the meantime.
            Fate::Deleted => &[Phase::Waiting, Phase::Leased, Phase::Waiting],
            _ => &[
                Phase::Waiting,
                Phase::Leased,
                Phase::Dead,
                Phase::Delivered,
                Phase::Waiting,
            ],
        };
        let counts = self.counts(Some(1)).await?;
        let left = counts
            .iter()
            .flat_map(|count| phases.iter().map(|phase| (count.route.clone(), *phase)));
        Ok(left.collect())
    }

    async fn counts(&self, limit: Option<u64>) -> Result<Vec<RouteCount>, Error> {
        let mut counts = self
            .store
            .admin()
            .stats(Some(&self.from.topic), limit)
            .await
            .context(DOING)?;
        counts.retain(|count| count.route.queue == self.from);
        Ok(counts)
    }

    async fn next(&mut self, limit: u64) -> Result<Step, Error> {
        if self.left.is_none() {
            self.begin().await?;
            self.left = Some(self.parts().await?);
        }
        let Some((route, phase)) = self.left.as_ref().and_then(VecDeque::front) else {
            return Ok(Step {
                changed: 0,
                over: !self.returns_the_rest().await?,
            });
        };
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let look = Look {
            route: route.borrowed(),
            phase: *phase,
            key: None,
            after: self.after,
            limit,
        };
        let admin = self.store.admin();
        let looked = admin.look(&look).await.context(DOING)?;
        let mut changed = 0;
        let to = match &self.fate {
            Fate::Deleted => None,
            Fate::HandedOver { to, .. } => Some(to.borrowed()),
            Fate::Returned => Some(Queue::published(&self.from.topic)),
        };
        let (had, new) = self.told_apart(*phase, looked.found).await?;
        let changes = [
            (!had.is_empty()).then_some(Subscribing::Drop { ids: &had }),
            (!new.is_empty()).then_some(match to {
                None => Subscribing::Drop { ids: &new },
                Some(to) => Subscribing::Move { ids: &new, to },
            }),
        ];
        for change in changes.into_iter().flatten() {
            let done = admin.change_subscribers(&change, Some(&self.entry)).await;
            changed += done.context(DOING)?;
            self.entry.next();
        }
        self.after = looked.last;
        let left = self.left.get_or_insert_default();
        if looked.rows < u64::from(limit) {
            left.pop_front();
            self.after = None;
        }
        let is_over = left.is_empty();
        Ok(Step {
            changed: if self.is_rest { 0 } else { changed },
            over: is_over && !self.returns_the_rest().await?,
        })
    }

    /// If the topic has no subscribers left, prepares to move the unnamed handler's messages back to it. Returns whether there
    /// are any to move.
    async fn returns_the_rest(&mut self) -> Result<bool, Error> {
        let rest = Queue::of_subscriber(&self.from.topic, "").owned();
        if self.from == rest {
            return Ok(false);
        }
        let listed = self.store.admin().subscribers().await.context(DOING)?;
        if listed.iter().any(|listed| listed.topic == rest.topic) {
            return Ok(false);
        }
        self.is_rest = true;
        self.entry.topic = Some(rest.to_string());
        self.from = rest;
        self.fate = Fate::Returned;
        let left = self.parts().await?;
        Ok(!self.left.insert(left).is_empty())
    }

    /// Splits rows into those whose message the new subscriber got its own copy of, and the rest.
    async fn told_apart(
        &self,
        phase: Phase,
        ids: Vec<Uuid>,
    ) -> Result<(Vec<Uuid>, Vec<Uuid>), Error> {
        let (Fate::HandedOver { to, since }, Phase::Waiting | Phase::Leased) = (&self.fate, phase)
        else {
            return Ok((Vec::new(), ids));
        };
        let was_subscribed = |row: &Candidate, since: DbTime| match row.subscribers_as_of {
            Some(as_of) => since <= as_of,
            None => since.plus(JOINED) <= row.created_at,
        };
        let mut had = Vec::new();
        let mut new = Vec::new();
        let rows = self.store.admin().candidates(&ids, to.borrowed()).await;
        for row in rows.context(DOING)? {
            if row.is_waiting_there || since.is_some_and(|since| was_subscribed(&row, since)) {
                had.push(row.id)
            } else {
                new.push(row.id)
            }
        }
        Ok((had, new))
    }
}

/// Subscribes `to` as the successor of `from`, and pauses it if `from` is paused. Returns the time at which it joined.
async fn succeed(
    admin: &Admin,
    from: Queue<&str>,
    to: Queue<&str>,
    entry: &mut Entry,
) -> Result<Option<DbTime>, Error> {
    let topic = to.topic;
    let name = to.name().unwrap_or_default();
    // Pause first, so that no relay delivers a copy in between.
    let pauses = admin.pauses().await.context(DOING)?;
    let own = pauses.iter().find(|own| Queue::parse(&own.topic) == from);
    if let Some(own) = own {
        let paused = admin.pause(to, own.reason.as_deref(), entry).await;
        if paused.context(DOING)? {
            entry.next();
        }
    }
    let join = Subscribing::Join {
        topic,
        name,
        all_have_names: true,
    };
    let joined = admin.change_subscribers(&join, Some(&*entry)).await;
    if joined.context(DOING)? > 0 {
        entry.next();
    }
    let listed = admin.subscribers().await.context(DOING)?;
    let new = listed.iter().find(|listed| listed.queue() == to);
    Ok(new.map(|new| new.since))
}

impl Work for Ending {
    #[inline]
    fn count(&mut self, limit: Option<u64>) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(async move {
            self.check().await?;
            let counts = self.counts(limit).await?;
            let all = counts.iter().map(|count| {
                let waiting = count.due + count.scheduled;
                match self.fate {
                    Fate::Deleted => waiting,
                    _ => waiting + count.dead + count.delivered,
                }
            });
            Ok(all.sum::<u64>().min(limit.unwrap_or(u64::MAX)))
        })
    }

    #[inline]
    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>> {
        Box::pin(async move {
            let step = self.next(limit).await?;
            if step.over {
                self.entries.apply(self.store.admin()).await?;
            }
            Ok(step)
        })
    }
}
