//! A store wrapper for the test kit. It loses leases on demand, and can restrict its relay to a single message.
//!
//! The wrapper changes rows the way another relay would, and leaves everything else to the real store.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

use crate::{
    Error,
    lifecycle::Retry,
    row::{
        lane::LaneKey,
        route::{Queue, Route},
    },
    store::{
        Access, Admin, BlockedKey, Claim, Claimed, Claims, DbTime, Executor, FanOut, FansOut,
        KeptLane, LaneId, LaneProbe, Lanes, LeaseId, Limits, ListedClaims, ListenerAddress,
        ListenerFactory, Listing, Migrated, MissingPrivileges, OrderedClaim, OrderedFanOut,
        OrderedRow, Probe, Reclaimed, Recovered, Recoverer, Release, Renewed, ServerId,
        ServerStatus, Session, Settlement, Settles, Store, Uses, Version, Watermark,
    },
};

/// The messages that will lose their next lease.
#[derive(Debug, Default)]
pub(super) struct Losses(Mutex<Marked>);

#[derive(Debug, Default)]
struct Marked {
    /// The ids of rows, or of published messages.
    ids: HashSet<Uuid>,
    /// The published ids whose copies lose their next lease too, each with the copies that were marked already.
    copied: HashMap<Uuid, HashSet<Uuid>>,
}

impl Losses {
    pub(super) fn add(&self, id: Uuid) {
        self.marked().ids.insert(id);
    }

    /// Marks a message, and each of its copies when that copy is claimed.
    pub(super) fn add_with_copies(&self, id: Uuid) {
        self.add(id);
        self.marked().copied.insert(id, HashSet::new());
    }

    /// Unmarks a message and its copies.
    pub(super) fn forget(&self, id: Uuid) {
        let mut marked = self.marked();
        let copies = marked.copied.remove(&id).unwrap_or_default();
        marked.ids.retain(|row| *row != id && !copies.contains(row));
    }

    pub(super) fn any(&self) -> bool {
        !self.marked().ids.is_empty()
    }

    fn claimed<'r>(&self, rows: impl IntoIterator<Item = &'r Claimed>) {
        let Marked { ids, copied } = &mut *self.marked();
        for row in rows {
            let copies = row.message_id.and_then(|id| copied.get_mut(&id));
            if copies.is_some_and(|copies| copies.insert(row.id)) {
                ids.insert(row.id);
            }
        }
    }

    fn marked(&self) -> MutexGuard<'_, Marked> {
        self.0.lock()
    }
}

/// Wraps the real store for one run of the kit's relay.
pub(super) struct Rigged {
    pub(super) store: Arc<dyn Store>,
    pub(super) losses: Arc<Losses>,
    pub(super) only: Option<Only>,
    /// Whether failed messages become due immediately, without a backoff.
    pub(super) retries_at_once: bool,
}

/// The only message that the relay may claim.
pub(super) struct Only {
    pub(super) id: Uuid,
    /// The index of the message's route.
    pub(super) route: usize,
    /// Whether a probe has already reported the message. Each run of the relay receives it only once.
    pub(super) told: AtomicBool,
}

impl Rigged {
    /// Expires the lease of each of these rows that is marked to lose it. The later rows of its ordered key lose theirs too, as they
    /// would in a crash.
    async fn lose(&self, rows: Vec<(Uuid, Option<(&str, LaneKey)>)>) -> Result<(), sqlx::Error> {
        let mut lost = Vec::new();
        let mut keys = Vec::new();
        for (id, key) in rows {
            if self.losses.marked().ids.remove(&id) || key.is_some_and(|key| keys.contains(&key)) {
                lost.push(id);
                keys.extend(key);
            }
        }
        for &id in &lost {
            self.store.admin().expire(id).await?;
        }
        if !lost.is_empty() {
            // Wait until the rows' new lease deadline has passed, so that the next drain sees the leases as expired.
            tokio::time::sleep(Duration::from_millis(3)).await;
        }
        Ok(())
    }
}

struct RiggedSession {
    rigged: Arc<Rigged>,
    session: Box<dyn Session>,
}

#[async_trait]
impl Store for Arc<Rigged> {
    fn admin(&self) -> &Admin {
        self.store.admin()
    }

    fn place(&self) -> String {
        self.store.place()
    }

    async fn migrate(&self) -> Result<Migrated, Error> {
        self.store.migrate().await
    }

    fn script(&self, change: crate::operator::TableChange<'_>) -> Result<String, Error> {
        self.store.script(change)
    }

    async fn migrate_inbox(&self) -> Result<(), Error> {
        self.store.migrate_inbox().await
    }

    fn plain_sql(&self) -> String {
        self.store.plain_sql()
    }

    async fn versions(&self) -> Result<Vec<Version>, Error> {
        self.store.versions().await
    }

    async fn missing_privileges(&self, uses: Uses) -> Result<Option<MissingPrivileges>, Error> {
        self.store.missing_privileges(uses).await
    }

    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error> {
        Ok(Box::new(RiggedSession {
            rigged: Self::clone(self),
            session: self.store.open(limits).await?,
        }))
    }

    fn listeners(&self, address: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error> {
        self.store.listeners(address)
    }

    fn has_scarce_connections(&self) -> bool {
        self.store.has_scarce_connections()
    }

    fn watch_interval(&self) -> Option<Duration> {
        self.store.watch_interval()
    }

    fn published(&self) -> Option<tokio::sync::broadcast::Receiver<crate::store::Written>> {
        self.store.published()
    }
}

#[async_trait]
impl Claims for RiggedSession {
    async fn now(&mut self) -> Result<DbTime, sqlx::Error> {
        self.session.now().await
    }

    async fn probe(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
        cutoff: Option<DbTime>,
    ) -> Result<Probe, sqlx::Error> {
        let Some(only) = &self.rigged.only else {
            return self.session.probe(routes, watermarks, cutoff).await;
        };
        // Report the message as having an expired lease, whatever its state, because `reclaim` below handles every case.
        let mut probe = Probe::default();
        if !only.told.swap(true, Ordering::Relaxed) {
            probe.leased.push((only.route, probe.now));
        }
        Ok(probe)
    }

    async fn claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error> {
        let rows = self.session.claim(claim).await?;
        self.rigged.losses.claimed(&rows);
        Ok(rows)
    }

    async fn reclaim(
        &mut self,
        claim: &Claim,
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        match &self.rigged.only {
            None => self.session.reclaim(claim, retry, alone).await,
            Some(only) => {
                let testing = self.rigged.store.admin();
                testing.take_one(claim, retry, only.id).await
            }
        }
    }
}

#[async_trait]
impl Lanes for RiggedSession {
    async fn acquire_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        self.session.acquire_lanes(relay, lanes, hold).await
    }

    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        self.session.keep_lanes(relay, lanes, hold).await
    }

    async fn release_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        release: Release,
    ) -> Result<(), sqlx::Error> {
        self.session.release_lanes(relay, lanes, release).await
    }

    async fn recover_lanes(
        &mut self,
        lanes: &[LaneId<'_>],
        by: &[Recoverer],
    ) -> Result<Vec<Recovered>, sqlx::Error> {
        self.session.recover_lanes(lanes, by).await
    }

    async fn blocked_keys(
        &mut self,
        queues: &[Queue<&str>],
    ) -> Result<Vec<BlockedKey>, sqlx::Error> {
        self.session.blocked_keys(queues).await
    }

    async fn probe_lanes(
        &mut self,
        queue: Queue<&str>,
        lanes: &[(usize, Option<DbTime>)],
        cutoff: Option<DbTime>,
    ) -> Result<LaneProbe, sqlx::Error> {
        match self.rigged.only {
            None => self.session.probe_lanes(queue, lanes, cutoff).await,
            Some(_) => Ok(LaneProbe::default()),
        }
    }

    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        if self.rigged.only.is_some() {
            return Ok(Vec::new());
        }
        let rows = self.session.claim_in_order(claim).await?;
        self.rigged
            .losses
            .claimed(rows.iter().map(|found| &found.row));
        Ok(rows)
    }

    async fn spread(&mut self, queue: Queue<&str>, limit: u32) -> Result<u64, sqlx::Error> {
        self.session.spread(queue, limit).await
    }
}

#[async_trait]
impl ListedClaims for RiggedSession {
    async fn list(&mut self, claim: &Claim, listing: Listing) -> Result<Vec<Uuid>, sqlx::Error> {
        match &self.rigged.only {
            None => self.session.list(claim, listing).await,
            Some(only) => Ok(vec![only.id]),
        }
    }

    async fn claim_listed(
        &mut self,
        claim: &Claim,
        ids: &[Uuid],
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        self.session.claim_listed(claim, ids, retry, alone).await
    }
}

#[async_trait]
impl Settles for RiggedSession {
    async fn renew(&mut self, leases: &[LeaseId], lease: Duration) -> Result<Renewed, sqlx::Error> {
        let rows = leases.iter().map(|lease| (lease.message, None));
        self.rigged.lose(rows.collect()).await?;
        self.session.renew(leases, lease).await
    }

    async fn settle(&mut self, batch: &[Settlement]) -> Result<Vec<Uuid>, sqlx::Error> {
        let rows = batch
            .iter()
            .map(|one| (one.lease.message, one.key.map(|key| (one.topic, key))));
        self.rigged.lose(rows.collect()).await?;
        if !self.rigged.retries_at_once {
            return self.session.settle(batch).await;
        }
        let batch: Vec<_> = batch
            .iter()
            .cloned()
            .map(Settlement::without_backoff)
            .collect();
        self.session.settle(&batch).await
    }
}

#[async_trait]
impl FansOut for RiggedSession {
    async fn probe_published(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
    ) -> Result<Probe, sqlx::Error> {
        match self.rigged.only {
            None => self.session.probe_published(routes, watermarks).await,
            Some(_) => Ok(Probe::default()),
        }
    }

    async fn fan_out(&mut self, fan_out: &mut FanOut) -> Result<u64, sqlx::Error> {
        self.session.fan_out(fan_out).await
    }

    async fn fan_out_in_order(&mut self, fan_out: &OrderedFanOut) -> Result<u64, sqlx::Error> {
        self.session.fan_out_in_order(fan_out).await
    }
}

#[async_trait]
impl Session for RiggedSession {
    async fn ping(&mut self) -> Result<(), sqlx::Error> {
        self.session.ping().await
    }

    async fn close(self: Box<Self>) {
        self.session.close().await;
    }

    async fn executor(&mut self, access: Access) -> Result<Executor<'_>, sqlx::Error> {
        self.session.executor(access).await
    }

    fn server(&self) -> ServerId {
        self.session.server()
    }

    async fn server_status(&mut self) -> Result<ServerStatus, sqlx::Error> {
        self.session.server_status().await
    }

    fn patience(&self) -> Duration {
        self.session.patience()
    }

    async fn changed(&mut self) -> Result<bool, sqlx::Error> {
        self.session.changed().await
    }

    async fn test_listeners(&mut self, test: Uuid) -> Result<(), sqlx::Error> {
        self.session.test_listeners(test).await
    }
}
