//! The operations of a relay's connection, apart from those on lanes.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use uuid::Uuid;

use super::{Connected, Locked};
use crate::{
    lifecycle::Retry,
    row::{
        lane::LaneKey,
        route::{Queue, Route},
    },
    store::{
        ALIVE, Access, Claim, Claimed, Claims, DbTime, Decide, Earlier, Executor, FanOut, FansOut,
        FirstInQueue, KeyQueue, LaneOverview, LeaseId, ListedClaims, Listing, LiveRelay,
        Notification, OrderedFanOut, Probe, Reclaimed, Recorded, Registration, Renewed,
        ServerStatus, Session, Settlement, Settles, Started, Subscribed, Subscription,
        WatchedQueue, Watermark,
    },
};

#[async_trait]
impl Claims for Connected {
    async fn now(&mut self) -> Result<DbTime, sqlx::Error> {
        self.run(|table| table.now).await
    }

    async fn probe(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
        _: Option<DbTime>,
    ) -> Result<Probe, sqlx::Error> {
        self.run(|table| table.probe(routes, watermarks)).await
    }

    async fn claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error> {
        self.run(|table| table.claim(claim)).await
    }

    async fn claim_together(&mut self, claims: &[Claim]) -> Result<Vec<Vec<Claimed>>, sqlx::Error> {
        self.run(|table| claims.iter().map(|claim| table.claim(claim)).collect())
            .await
    }

    async fn reclaim(
        &mut self,
        claim: &Claim,
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        self.run(|table| table.reclaim(claim, retry, alone)).await
    }
}

#[async_trait]
impl ListedClaims for Connected {
    async fn list(&mut self, claim: &Claim, listing: Listing) -> Result<Vec<Uuid>, sqlx::Error> {
        self.run(|table| match listing {
            Listing::Due => table.claimable(claim),
            Listing::Expired => unreachable!("no reclaim is refused"),
            Listing::NewestUntried => table.newest_untried(claim),
        })
        .await
    }

    async fn claim_listed(
        &mut self,
        claim: &Claim,
        ids: &[Uuid],
        _: &Retry,
        _: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        self.run(|table| table.claim_listed(claim, ids).into())
            .await
    }
}

#[async_trait]
impl Settles for Connected {
    async fn renew(&mut self, leases: &[LeaseId], lease: Duration) -> Result<Renewed, sqlx::Error> {
        self.run(|table| table.renew(leases, lease)).await
    }

    async fn settle(&mut self, batch: &[Settlement]) -> Result<Vec<Uuid>, sqlx::Error> {
        self.run_locking(|table| table.settle(batch)).await
    }
}

#[async_trait]
impl FansOut for Connected {
    async fn fan_out(&mut self, next: &mut FanOut) -> Result<u64, sqlx::Error> {
        self.run(|table| table.fan_out(&table.due(next.route, next.watermark, next.limit)))
            .await
    }

    async fn fan_out_in_order(&mut self, request: &OrderedFanOut) -> Result<u64, sqlx::Error> {
        self.run_locking(|table| {
            let rows = table.next_in_order(&request.next, false).into_iter();
            let ids = rows.map(|row| {
                if row.is_locked {
                    Err(Locked)
                } else {
                    Ok(row.id)
                }
            });
            let ids = ids.collect::<Result<Vec<_>, _>>()?;
            Ok(table.fan_out(&ids))
        })
        .await
    }
}

#[async_trait]
impl Session for Connected {
    async fn ping(&mut self) -> Result<(), sqlx::Error> {
        self.run(|_| ()).await
    }

    async fn close(self: Box<Self>) {}

    async fn executor(&mut self, _: Access) -> Result<Executor<'_>, sqlx::Error> {
        self.store.table().operations += 1;
        // This kind of error leaves the connection usable.
        Err(sqlx::Error::Decode(
            "the store in memory runs no SQL".into(),
        ))
    }

    async fn test_listeners(&mut self, test: Uuid) -> Result<(), sqlx::Error> {
        self.run(|table| table.notifications.push(Notification::Test(test)))
            .await
    }

    async fn lane_overview(
        &mut self,
        relay: Uuid,
        queues: &[WatchedQueue],
        is_poll: bool,
    ) -> Result<Vec<LaneOverview>, sqlx::Error> {
        self.run(|table| {
            queues
                .iter()
                .map(|queue| table.overview(relay, queue, is_poll))
                .collect()
        })
        .await
    }

    async fn register(
        &mut self,
        relay: Uuid,
        registration: &Registration<'_>,
        _: Duration,
    ) -> Result<(), sqlx::Error> {
        let entry = entry_of(relay, registration);
        self.run(|table| drop(table.relays.insert(relay, (table.now, entry.clone()))))
            .await
    }

    async fn is_registered(&mut self, relay: Uuid, _: DbTime) -> Result<bool, sqlx::Error> {
        self.run(|table| table.relays.contains_key(&relay)).await
    }

    async fn heartbeat(
        &mut self,
        relay: Uuid,
        registration: &Registration<'_>,
        _: Duration,
    ) -> Result<bool, sqlx::Error> {
        let entry = entry_of(relay, registration);
        self.run(|table| {
            let row = table.relays.get_mut(&relay);
            row.map(|row| *row = (table.now, entry.clone())).is_some()
        })
        .await
    }

    async fn environment(&mut self) -> Result<Option<String>, sqlx::Error> {
        self.run(|_| None).await
    }

    async fn live_relays(&mut self) -> Result<Vec<LiveRelay>, sqlx::Error> {
        self.run(|table| {
            let live = table
                .relays
                .values()
                .filter(|(at, _)| table.now.since(*at) < ALIVE);
            live.map(|(at, entry)| LiveRelay {
                seen: table.now.since(*at),
                ..entry.clone()
            })
            .collect()
        })
        .await
    }

    async fn notify_relays(&mut self) -> Result<(), sqlx::Error> {
        self.run(|table| table.notifications.push(Notification::Look))
            .await
    }

    async fn waiting_versions(
        &mut self,
        queue: Queue,
        lane: usize,
        key: Option<LaneKey>,
    ) -> Result<Vec<u32>, sqlx::Error> {
        self.run(|table| {
            let mut rows = table.of(queue);
            rows.retain(|row| row.is_waiting() && (row.lane, row.blocked_key) == (Some(lane), key));
            rows.iter().map(|row| row.version).collect()
        })
        .await
    }

    async fn unregister(&mut self, relay: Uuid) -> Result<(), sqlx::Error> {
        self.run(|table| drop(table.relays.remove(&relay))).await
    }

    async fn topics(&mut self) -> Result<BTreeMap<String, Recorded>, sqlx::Error> {
        self.run(|table| table.topics.clone()).await
    }

    /// The subscribers join afterwards.
    async fn start(&mut self, decide: &Decide<'_>) -> Result<Started, sqlx::Error> {
        self.run(|table| {
            let changes = decide(&table.topics)?;
            table.topics.extend(changes.rows.clone());
            Ok((changes, Vec::new()))
        })
        .await
    }

    async fn subscribers(&mut self) -> Result<Vec<Subscribed>, sqlx::Error> {
        let listed = |Queue { topic, subscriber }| Subscribed {
            topic,
            name: subscriber,
            since: DbTime::default(),
        };
        self.run(|table| table.subscribers.iter().cloned().map(listed).collect())
            .await
    }

    /// An unnamed handler must be the only one of its topic.
    async fn subscribe(
        &mut self,
        wanted: &[Subscription<'_>],
    ) -> Result<Vec<Queue<String>>, sqlx::Error> {
        self.run(|table| {
            let named = wanted
                .iter()
                .filter(|subscription| !subscription.name.is_empty());
            let queues = named.map(|subscription| {
                Queue::of_subscriber(subscription.topic, subscription.name).owned()
            });
            queues
                .filter(|queue| table.subscribers.insert(queue.clone()))
                .collect()
        })
        .await
    }

    async fn server_status(&mut self) -> Result<ServerStatus, sqlx::Error> {
        Ok(ServerStatus::writable(self.store.table().now))
    }

    async fn mark_isolated(&mut self, lease: LeaseId) -> Result<(), sqlx::Error> {
        self.run_locking(|table| {
            match table.held(lease).filter(|row| !row.is_unwritten()) {
                Some(row) if row.is_locked => return Err(Locked),
                Some(row) => {
                    row.unsettled = 2;
                    row.isolated_by = Some(self.store.process);
                }
                None => {}
            }
            Ok(())
        })
        .await
    }

    async fn first_in_queues(
        &mut self,
        queues: &[KeyQueue],
    ) -> Result<BTreeMap<KeyQueue, FirstInQueue>, sqlx::Error> {
        self.run(|table| {
            let first = queues.iter().filter_map(|place @ (queue, key)| {
                let mut rows = table.of(queue.borrowed());
                rows.retain(|row| row.blocked_key == Some(*key) && row.unsettled == 0);
                let row = rows
                    .into_iter()
                    .min_by_key(|row| (!row.is_dead, row.position()))?;
                Some((
                    place.clone(),
                    FirstInQueue {
                        id: row.id,
                        is_dead: row.is_dead,
                        position: row.position(),
                        waiting: 0,
                    },
                ))
            });
            first.collect()
        })
        .await
    }

    async fn group_queues(
        &mut self,
        queue: Queue<&str>,
    ) -> Result<Vec<Queue<String>>, sqlx::Error> {
        self.run(|table| {
            let group = &table
                .topics
                .get(queue.topic)
                .expect("a recorded topic")
                .group;
            let others = table
                .topics
                .iter()
                .filter(|(topic, row)| row.group == *group && *topic != queue.topic);
            others
                .map(|(topic, _)| Queue::published(topic).owned())
                .collect()
        })
        .await
    }

    async fn earlier(
        &mut self,
        queues: &[Queue<String>],
        keys: &[&str],
        until: DbTime,
    ) -> Result<Vec<Earlier>, sqlx::Error> {
        self.run(|table| {
            let mut rows: Vec<_> = queues
                .iter()
                .flat_map(|queue| table.of(queue.borrowed()))
                .collect();
            rows.retain(|row| row.due_at <= until && (!row.is_dead || row.blocked_key.is_some()));
            let first = keys.iter().filter_map(|key| {
                rows.iter()
                    .filter(|row| row.key == *key)
                    .min_by_key(|row| row.position())
            });
            first
                .map(|row| Earlier {
                    key: row.key.clone(),
                    position: row.position(),
                    queue: row.queue.clone(),
                    is_dead: row.is_dead,
                    is_paused: table.paused.contains(&*row.queue.topic),
                    retry_in: row.retry_at.since(table.now),
                })
                .collect()
        })
        .await
    }
}

fn entry_of(relay: Uuid, registration: &Registration<'_>) -> LiveRelay {
    LiveRelay {
        id: relay,
        ordered: registration.ordered.iter().map(Queue::owned).collect(),
        claims: registration.routes.iter().map(Route::owned).collect(),
        reports: registration.reports.to_vec(),
        seen: Duration::ZERO,
        started_at: SystemTime::UNIX_EPOCH,
        routes: Vec::new(),
        unavailable: Vec::new(),
        host: None,
        build: None,
        endpoints: Vec::new(),
        activity: Vec::new(),
        name: None,
    }
}
