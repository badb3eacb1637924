//! Makes sure that no relay delivers a subscriber's ordered messages while an operator adds or removes some, which could break
//! their order.

use std::time::{Duration, Instant, SystemTime};

use uuid::Uuid;

use super::pass_over::TIMEOUT;
use crate::{
    Error,
    error::Context as _,
    row::{
        lane::LANES,
        route::{Queue, Route},
    },
    store::{ALIVE, ALL, Admin, Store},
};

const DOING: &str = "checking whether a relay delivers a subscriber's messages";

/// Upper bound on the time that relays take to notice a pause.
const FOLLOWED: Duration = Duration::from_secs(10);

/// Whether the topic is ordered, judging by its record, the live relays and the stored messages.
pub(super) async fn is_ordered(admin: &Admin, topic: &str) -> Result<bool, Error> {
    let recorded = admin.ordered_topics().await.context(DOING)?;
    if recorded.iter().any(|recorded| recorded == topic) {
        return Ok(true);
    }
    let relays = admin.relays(ALIVE).await.context(DOING)?;
    let mut served = relays.iter().flat_map(|relay| &relay.ordered);
    let counts = admin.stats(Some(topic), Some(1)).await.context(DOING)?;
    let mut routes = counts.iter().map(|count| &count.route);
    Ok(served.any(|queue| queue.topic == topic)
        || routes.any(|route| route.lane.is_some() && route.queue.topic == topic))
}

/// Fails if a registered relay is delivering this subscriber's messages in order. With `may_be_paused`, a running relay is allowed
/// if the subscriber has been paused for long enough.
pub(super) async fn stand_still(
    admin: &Admin,
    queue: Queue<&str>,
    may_be_paused: bool,
) -> Result<(), Error> {
    let relays = admin.relays(ALIVE).await.context(DOING)?;
    let own = queue.owned();
    let published = Queue::published(queue.topic).owned();
    let is_served = relays.iter().any(|relay| {
        // The relay of an unnamed handler may have only just learned that the topic has subscribers.
        let is_published = |route: &Route<String>| route.queue == published;
        let is_unnamed = queue.name() == Some("") && relay.claims.iter().any(is_published);
        relay.ordered.contains(&own) || (is_unnamed && relay.ordered.contains(&published))
    });
    if !is_served || (may_be_paused && has_stopped(admin, queue).await?) {
        return Ok(());
    }
    Err(being_delivered(queue, may_be_paused))
}

/// Whether the subscriber has been paused for so long that every relay has noticed it.
async fn has_stopped(admin: &Admin, queue: Queue<&str>) -> Result<bool, Error> {
    let pauses = admin.pauses().await.context(DOING)?;
    let now = admin.clock().await.context(DOING)?;
    let long_ago = SystemTime::from(now.minus(FOLLOWED));
    Ok(pauses.iter().any(|pause| {
        let applies = pause.topic == ALL || Queue::parse(&pause.topic).includes(&queue);
        applies && pause.paused_at <= long_ago
    }))
}

fn being_delivered(queue: Queue<&str>, may_be_paused: bool) -> Error {
    let pause = if may_be_paused {
        format!(", or pause `{queue}` and wait {} s", FOLLOWED.as_secs())
    } else {
        String::new()
    };
    Error::config(format!(
        "a relay is delivering the ordered messages of `{queue}`; stop it{pause} (a killed relay counts as running for {} s)",
        ALIVE.as_secs()
    ))
}

/// All lanes of a subscriber, held in place of a relay.
///
/// The register does not show every relay that could deliver: one may start later, and a relay of many outboxes is not registered
/// in an idle outbox. No relay claims from a lane that it does not hold.
pub(super) struct HeldLanes {
    queue: Queue<String>,
    holder: Uuid,
    renewed_at: Instant,
}

impl HeldLanes {
    /// How long the lanes stay held if the caller does not release them.
    const HOLD: Duration = Duration::from_secs(30);

    /// Keeps relays from delivering the subscriber's messages, and fails if one is delivering them. Returns `None` if no lanes have
    /// to be held, because the topic is not ordered or the subscriber is paused.
    pub(super) async fn take(store: &dyn Store, queue: Queue<&str>) -> Result<Option<Self>, Error> {
        let admin = store.admin();
        if !is_ordered(admin, queue.topic).await? || has_stopped(admin, queue).await? {
            return Ok(None);
        }
        stand_still(admin, queue, true).await?;
        let held = Self {
            queue: queue.owned(),
            holder: Uuid::now_v7(),
            renewed_at: Instant::now(),
        };
        let lanes: Vec<_> = (0..LANES).collect();
        let mut session = store.open(TIMEOUT.into()).await?;
        let taken = session
            .take_lanes(held.holder, queue, &lanes, Self::HOLD)
            .await;
        session.close().await;
        match taken.context(DOING) {
            Ok(taken) if taken.len() == LANES => Ok(Some(held)),
            taken => {
                held.release(store).await;
                taken.and_then(|_| Err(being_delivered(queue, true)))
            }
        }
    }

    /// Renews the lanes if that is due. Fails if they have expired, because a relay may have taken them since.
    pub(super) async fn keep(&mut self, admin: &Admin) -> Result<(), Error> {
        if self.renewed_at.elapsed() < Self::HOLD / 6 {
            return Ok(());
        }
        let queue = self.queue.borrowed();
        let began = Instant::now();
        let kept = admin.keep_lanes(queue, self.holder, Self::HOLD).await;
        if kept.context(DOING)? < LANES as u64 {
            return Err(Error::config(format!(
                "the operation stalled for more than {} s, so a relay may have begun to deliver the ordered messages of `{queue}`; \
                 pause that subscriber and try again",
                Self::HOLD.as_secs()
            )));
        }
        self.renewed_at = began;
        Ok(())
    }

    /// Lets relays take the lanes. If this fails, the lanes expire on their own.
    pub(super) async fn release(self, store: &dyn Store) {
        if let Ok(mut session) = store.open(TIMEOUT.into()).await {
            let queue = self.queue.borrowed();
            let lanes = (0..LANES).collect::<Vec<_>>();
            let _ = session.leave_lanes(self.holder, queue, &lanes).await;
            session.close().await;
        }
    }
}
