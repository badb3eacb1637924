//! Finds rows that no relay would ever claim, so that they do not stay in the table unnoticed.

use std::{sync::Arc, time::Duration};

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::unrouted::UnroutedWatch;
use crate::{
    Error,
    relay::{
        connection::{Connection, with_session},
        state::context::RunContext,
        status::{counts::add, health::Operation},
        task::periodic::{Periodic, repeat},
    },
    router::forwards::kept,
    row::{lane::LANES, route::Queue},
    store::{Entry, Recovered, Recoverer, Signature, Wanted},
};

const DOING: &str = "looking for undeliverable messages";

/// How long lanes stay held if the relay fails to release them.
const HOLD: Duration = Duration::from_secs(10);

/// Upper limit on the rows that one check changes in a statement. It runs between claims, so it must be short.
const CHUNK: u32 = 2_000;

/// The pause before a check is repeated, if it has left work.
const BETWEEN_CHECKS: Duration = Duration::from_millis(50);

/// Checks after each heartbeat, until `done` is cancelled. A check can be slow, so it does not use the connection for renewals.
pub(crate) async fn run(
    run: Arc<RunContext>,
    has_registered: Arc<Notify>,
    done: CancellationToken,
) {
    let search = Search {
        run: &run,
        has_registered,
        unrouted: UnroutedWatch::new(&run),
    };
    repeat(&run, search, &done).await;
}

struct Search<'r> {
    run: &'r RunContext,
    has_registered: Arc<Notify>,
    unrouted: UnroutedWatch,
}

impl Periodic for Search<'_> {
    async fn due(&mut self, _: &mut Connection) {
        self.has_registered.notified().await;
    }

    async fn work(&mut self, connection: &mut Connection) {
        while Box::pin(check(self.run, connection)).await {
            tokio::time::sleep(BETWEEN_CHECKS).await;
        }
        if let Err(error) = Box::pin(self.unrouted.check_if_due(self.run, connection)).await {
            tracing::debug!("{DOING} failed: {error}");
        }
    }
}

/// Dead-letters rows with an invalid topic, deals with ordered rows that this relay's handlers can't take, and deletes remembered
/// messages whose dedup window has ended. Returns true if it should be repeated soon.
pub(crate) async fn check(run: &RunContext, connection: &mut Connection) -> bool {
    let checked = async {
        run.setup.check_tables(connection).await?;
        invalid_topics(run, connection).await?;
        let forgotten = with_session!(connection, "ending dedup windows", |session| session
            .forget(CHUNK))?;
        let has_moved_rows = ordered_rows(run, connection).await?;
        Ok::<_, Error>(has_moved_rows || forgotten == u64::from(CHUNK))
    };
    // The claims fail for the same reasons, such as a damaged table or one of another environment, and report them.
    let checked = checked.await;
    checked
        .inspect_err(|error| tracing::debug!("{DOING} failed: {error}"))
        .unwrap_or(false)
}

async fn invalid_topics(run: &RunContext, connection: &mut Connection) -> Result<(), Error> {
    let mut served: Vec<_> = run.setup.served.iter().map(|served| served.topic).collect();
    served.sort();
    served.dedup();
    let dead = with_session!(
        connection,
        "looking for undeliverable messages",
        |session| session.dead_letter_undeliverable(&served)
    )?;
    add(&run.counters.dead, dead.len());
    if let Some((id, reason)) = dead.first() {
        tracing::error!(%id, messages = dead.len(), "dead-lettered messages that have an invalid topic: {reason}");
    }
    Ok(())
}

/// Rows in lanes are only claimed by a relay whose type for the topic is `ordered`. Returns whether any rows left their lanes.
async fn ordered_rows(run: &RunContext, connection: &mut Connection) -> Result<bool, Error> {
    let setup = &run.setup;
    let routes = setup
        .routes()
        .iter()
        .copied()
        .chain(setup.subscribed.published());
    let mut queues: Vec<_> = routes.map(|route| route.queue).collect();
    queues.sort();
    queues.dedup();
    queues.retain(|queue| setup.ordered.iter().all(|ordered| ordered.queue != *queue));
    if queues.is_empty() {
        return Ok(false);
    }
    // There are rarely any. This first check is cheaper than the exact one.
    let table = [&setup.outbox.settings().table];
    let wanted = Wanted::new(&[], &queues);
    let found = with_session!(
        connection,
        "looking for undeliverable messages",
        |session| session.with_work(&table, &wanted)
    )?;
    let stranded = if found.is_empty() {
        Vec::new()
    } else {
        unserved(connection, &queues).await?
    };
    let mut has_moved_rows = false;
    for queue in queues {
        let mut is_stranded = stranded.contains(&queue);
        if is_stranded && setup.subscribed.was_ordered(queue.topic) {
            // If the role lacks a privilege for this, the rows are reported like any others.
            let moved = unorder(queue, connection).await;
            is_stranded = moved.is_err();
            has_moved_rows |= moved.is_ok_and(|rows| rows > 0);
        }
        let result = if is_stranded {
            Err(format!(
                "the messages were published as ordered, but this relay's type for the topic is not `ordered`, and no other relay \
                 serves them; add `ordered` to the type, or run `{} unorder {queue}`",
                setup.command()
            ))
        } else {
            Ok(())
        };
        if result.is_err() || !setup.health_state.is_well() {
            let operation = Operation::DeliveringInOrder(kept(&queue.to_string()));
            setup.health_state.note(operation, result);
        }
    }
    Ok(has_moved_rows)
}

/// Takes rows out of their lanes, for a message type that has given up the order of an earlier version. Returns their number.
async fn unorder(queue: Queue, connection: &mut Connection) -> Result<u64, Error> {
    let holder = Uuid::now_v7();
    let lanes = (0..LANES).collect::<Vec<_>>();
    let entry = Entry {
        topic: Some(queue.to_string()),
        reason: Some("the newest version of the message is not ordered".to_owned()),
        ..Entry::new(&Signature::default(), "unorder")
    };
    with_session!(connection, "making messages unordered", |session| async {
        // Holding the lanes excludes a relay that is not in the register, such as one that drains.
        let mut is_free = session.take_lanes(holder, queue, &lanes, HOLD).await?.len() == LANES;
        for lane in 0..LANES {
            is_free = is_free
                && matches!(
                    session
                        .recover_lane(queue, lane, Recoverer::passing())
                        .await?,
                    Recovered::Rows(_)
                );
        }
        let moved = if is_free {
            session.gather(queue, CHUNK, &entry).await?
        } else {
            0
        };
        session.leave_lanes(holder, queue, &lanes).await?;
        Ok(moved)
    })
}

/// Returns the queues that have rows in lanes, and that no live relay serves in order.
async fn unserved(connection: &mut Connection, queues: &[Queue]) -> Result<Vec<Queue>, Error> {
    let mut waiting = with_session!(connection, "looking for ordered messages", |session| {
        session.waits_in_lanes(queues)
    })?;
    let relays = with_session!(connection, "listing relays", |session| session
        .live_relays())?;
    let served = || relays.iter().flat_map(|relay| &relay.ordered);
    waiting.retain(|queue| served().all(|served| served.borrowed() != *queue));
    Ok(waiting)
}
