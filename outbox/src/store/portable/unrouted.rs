//! Finds due messages that no running relay serves, for a relay's log, the doctor and the test kit.

use std::{collections::BTreeMap, fmt, time::Duration};

use super::{Access, Executor, pauses::pause_of, stats::RouteCount};
use crate::{
    row::route::{Route, UNROUTED},
    store::Session,
};

/// Upper limit on the counted rows of a route.
const LIMIT: u64 = 1_000;

/// The due messages of one topic and version that no running relay serves.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unrouted {
    /// The topic, or `topic@subscriber`.
    pub topic: String,
    /// The version of the payload.
    pub version: u32,
    /// A lower bound on the number of messages. Counting stops at 1,000 for each route.
    pub messages: u64,
}

impl Unrouted {
    /// A deploy can leave messages without a relay for this long.
    pub(crate) const GRACE: Duration = Duration::from_mins(3);

    /// `command` is how to call the `outbox` command for the table.
    pub(crate) fn fix(&self, command: &str) -> String {
        let topic = &self.topic;
        if topic.contains('@') {
            return format!(
                "if that subscriber's service is only stopped, start it; if the subscriber was removed, end its subscription with \
                 `{command} unsubscribe {topic}`, which deletes these copies; if it was renamed, add `--to NAME` to keep them"
            );
        }
        "list a handler or a forward of that topic and version in a router, and run its relay; if one is running, compare its message \
         type and its keys with the publisher's; to retire a topic, see `outbox::docs::renaming`"
            .to_owned()
    }
}

impl fmt::Display for Unrouted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            topic,
            version,
            messages,
        } = self;
        let noun = match *messages {
            1 => "due message",
            LIMIT.. => "or more due messages",
            _ => "due messages",
        };
        write!(
            f,
            "no running relay serves version {version} of topic `{topic}`, which has {messages} {noun}"
        )
    }
}

impl dyn Session + '_ {
    /// Lists the unrouted messages whose oldest has been due for `min_age`, apart from paused ones. `own` has the routes of the calling
    /// relay, which may not be in the register, and whether each is ordered.
    pub(crate) async fn unrouted_messages(
        &mut self,
        own: &[(Route, bool)],
        min_age: Duration,
    ) -> Result<Vec<Unrouted>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let found = Box::pin(find(&mut db, own, min_age)).await;
        db.end(found).await
    }
}

async fn find(
    db: &mut Executor<'_>,
    own: &[(Route, bool)],
    min_age: Duration,
) -> Result<Vec<Unrouted>, sqlx::Error> {
    let is_old = |count: &&RouteCount| count.oldest_due >= Some(min_age) || count.expired > 0;
    let is_candidate = |RouteCount { route, .. }: &RouteCount| {
        // Invalid topics become dead letters, and a source reports its own unrouted records.
        route.queue.is_valid()
            && route.queue.topic != UNROUTED
            && !own
                .iter()
                .any(|(own, is_ordered)| own.covers(route.borrowed(), || *is_ordered))
    };
    // There are rarely any, so the first look reads one row of each route.
    let first = db.route_counts(None, Some(1), Some(1)).await?;
    if !first.iter().filter(is_old).any(is_candidate) {
        return Ok(Vec::new());
    }
    let relays = db.part().live_relays().await?;
    let pauses = db.part().pauses().await?;
    let is_unrouted = |count: &RouteCount| {
        is_candidate(count)
            && pause_of(&pauses, count.route.queue.borrowed()).is_none()
            && !relays.iter().any(|relay| relay.serves(&count.route))
    };
    let name = |count: &RouteCount| (count.route.queue.to_string(), count.route.variant.number());
    let mut sums = BTreeMap::new();
    for count in first.iter().filter(is_old) {
        if is_unrouted(count) {
            sums.insert(name(count), 0);
        }
    }
    if sums.is_empty() {
        return Ok(Vec::new());
    }
    for count in db.route_counts(None, Some(LIMIT), Some(LIMIT)).await? {
        if let Some(sum) = sums.get_mut(&name(&count))
            && is_unrouted(&count)
        {
            *sum += count.due + count.expired;
        }
    }
    Ok(sums
        .into_iter()
        .filter(|(_, messages)| *messages > 0)
        .map(|((topic, version), messages)| Unrouted {
            topic,
            version,
            messages,
        })
        .collect())
}
