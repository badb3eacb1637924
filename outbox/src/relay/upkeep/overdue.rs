//! Warns about rows that are past the relay's retention, and that no relay purges because none serves their queue.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::Instant;

use crate::{
    operator::retention::{Queues, Retention},
    relay::{
        connection::{Connection, with_session},
        setup::Setup,
    },
    row::route::{Queue, Route},
    store::{PurgeKind, PurgeTarget, Session, Settled},
};

/// The first check waits for so many purges, because the other services may still be starting.
const PURGES_BEFORE: u32 = 5;

/// The time between two checks.
const REMINDER: Duration = Duration::from_hours(1);

/// A queue that has overdue rows of one kind.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Overdue {
    queue: Queue<String>,
    /// The option of `outbox purge` that selects the rows.
    option: &'static str,
    age: Duration,
    /// Whether a running relay serves another queue of the topic.
    is_topic_served: bool,
}

/// Checks once an hour. `own` has the relay's queues, and `interval` is the time between its purges.
pub(super) async fn warn_if_due(
    setup: &Setup,
    connection: &mut Connection,
    own: &[Queue],
    interval: Duration,
) {
    let ages = setup.config.retention;
    if ages.delivered.or(ages.dead).or(ages.discarded).is_none() || !is_due(setup, interval) {
        return;
    }
    let found = with_session!(connection, "looking for overdue rows", |session| find(
        session, ages, own
    ));
    match found {
        Ok(found) => found
            .iter()
            .for_each(|overdue| overdue.warn(&setup.command())),
        Err(error) => tracing::debug!("{error}"),
    }
}

fn is_due(setup: &Setup, interval: Duration) -> bool {
    let now = Instant::now();
    let mut next = setup.next_overdue_check.lock();
    let is_due = *next.get_or_insert(now + interval * PURGES_BEFORE) <= now;
    if is_due {
        *next = Some(now + REMINDER);
    }
    is_due
}

async fn find(
    session: &mut dyn Session,
    ages: Retention,
    own: &[Queue],
) -> Result<BTreeSet<Overdue>, sqlx::Error> {
    let now = session.now().await?;
    let relays = session.live_relays().await?;
    let claims = relays.iter().flat_map(|relay| &relay.claims);
    // An unnamed handler serves both the published messages and its copies.
    let served: BTreeSet<_> = claims.map(|route| route.queue.reported()).collect();
    let is_unserved = |queue: &Queue<String>| {
        !Queues::Served(own).includes(queue.borrowed()) && !served.contains(&queue.reported())
    };
    let overdue = |queue: Queue<String>, option, age| Overdue {
        is_topic_served: served.iter().any(|served| served.topic == queue.topic),
        queue,
        option,
        age,
    };
    let mut found = BTreeSet::new();
    for (settled, option, age) in [
        (Settled::Delivered, "delivered", ages.delivered),
        (Settled::Dead, "dead", ages.dead),
    ] {
        let Some(age) = age else { continue };
        // No purge deletes a dead letter that blocks a key.
        let is_wanted = |route: &Route<String>| {
            (settled == Settled::Delivered || route.blocked_key.is_none())
                && is_unserved(&route.queue)
        };
        for route in session.settled_routes(settled, None, &is_wanted).await? {
            let queue = overdue(route.queue.clone(), option, age);
            let kind = PurgeKind::Rows { settled, route };
            let target = PurgeTarget {
                kind,
                until: now.ago(age),
            };
            if !found.contains(&queue) && session.count_old(&target, Some(1)).await? > 0 {
                found.insert(queue);
            }
        }
    }
    if let Some(age) = ages.discarded {
        let queues = session.discarded_queues(now.ago(age)).await?.into_iter();
        found.extend(
            queues
                .filter(is_unserved)
                .map(|queue| overdue(queue, "discarded", age)),
        );
    }
    Ok(found)
}

impl Overdue {
    fn warn(&self, command: &str) {
        let Self { queue, option, .. } = self;
        // An invalid topic can contain any character, so it does not go into a command line.
        let name = if queue.is_valid() {
            queue.to_string()
        } else {
            "TOPIC".to_owned()
        };
        let age = exactly(self.age);
        let selection = match *option {
            "discarded" => "`, which applies to all topics".to_owned(),
            _ if queue.is_published() && self.is_topic_served => {
                format!(" --topic {name}`, which also applies to the topic's subscribers")
            }
            _ => format!(" --topic {name}`"),
        };
        tracing::warn!(
            topic = ?queue.to_string(),
            "no running relay serves the topic, so its {option} messages stay beyond this relay's retention; if no service needs \
             them, run `{command} purge --{option} {age}{selection}"
        );
    }
}

/// Writes an age as the command reads it, and never rounds it down.
fn exactly(age: Duration) -> String {
    let seconds = age
        .as_secs()
        .saturating_add(u64::from(age.subsec_nanos() > 0));
    let units = [(86_400, 'd'), (3_600, 'h'), (60, 'm')];
    let unit = units
        .into_iter()
        .find(|(length, _)| seconds.is_multiple_of(*length));
    let (length, unit) = unit.unwrap_or((1, 's'));
    format!("{}{unit}", seconds / length)
}
