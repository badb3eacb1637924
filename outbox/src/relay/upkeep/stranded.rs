//! Finds rows that no relay would ever claim, so that they do not wait unnoticed.

use crate::{
    Error,
    error::Context as _,
    relay::{
        Run,
        connection::{Connection, with_session, within},
        counts::add,
        health::Operation,
    },
    route::Queue,
    router::forwards::kept,
    store::{ALIVE, Wanted},
};

const DOING: &str = "looking for undeliverable messages";

/// Dead-letters rows with an invalid topic, and reports ordered rows that this relay's handlers can't take.
pub(crate) async fn check<S>(run: &Run<S>, connection: &mut Connection) {
    let checked = async {
        run.setup.check_tables().await?;
        invalid_topics(run, connection).await?;
        ordered_rows(run, connection).await
    };
    // The claims fail for the same reasons, such as a damaged table or one of another environment, and report them.
    if let Err(error) = checked.await {
        tracing::debug!("{DOING} failed: {error}");
    }
}

async fn invalid_topics<S>(run: &Run<S>, connection: &mut Connection) -> Result<(), Error> {
    let dead = with_session!(
        *connection,
        "looking for undeliverable messages",
        |session| session.dead_letter_undeliverable()
    )?;
    add(&run.counters.dead, dead.len());
    if let Some((id, reason)) = dead.first() {
        tracing::error!(%id, messages = dead.len(), "dead-lettered messages that have an invalid topic: {reason}");
    }
    Ok(())
}

/// Rows in lanes are only claimed by a relay whose type for the topic is `ordered`.
async fn ordered_rows<S>(run: &Run<S>, connection: &mut Connection) -> Result<(), Error> {
    let setup = &run.setup;
    let routes = setup
        .routes()
        .iter()
        .copied()
        .chain(setup.subscribed.published());
    let mut queues: Vec<_> = routes.map(|route| route.queue).collect();
    queues.sort_unstable();
    queues.dedup();
    queues.retain(|queue| setup.ordered.iter().all(|ordered| ordered.queue != *queue));
    if queues.is_empty() {
        return Ok(());
    }
    // There are rarely any. This first look uses the relay's own connection instead of one from the application's pool.
    let (table, wanted) = ([&setup.outbox.settings().table], Wanted::new(&[], &queues));
    let found = with_session!(
        *connection,
        "looking for undeliverable messages",
        |session| session.with_work(&table, &wanted)
    )?;
    let stranded = match found.is_empty() {
        true => Vec::new(),
        false => within(setup.config.store_timeout, DOING, unserved(run, &queues)).await?,
    };
    for queue in queues {
        let result = match stranded.contains(&queue) {
            false => Ok(()),
            true => Err(format!(
                "the messages were published as ordered, but this relay's type for the topic is not `ordered`, and no other relay \
                 serves them; add `ordered` to the type, or run `outbox unorder {queue}`"
            )),
        };
        if result.is_err() || !setup.health_state.is_well() {
            let operation = Operation::DeliveringInOrder(kept(&queue.to_string()));
            setup.health_state.note(operation, result);
        }
    }
    Ok(())
}

/// Returns the queues that have rows in lanes, and that no live relay serves in order.
async fn unserved<S>(run: &Run<S>, queues: &[Queue]) -> Result<Vec<Queue>, Error> {
    let admin = run.setup.store.admin();
    let mut waiting = admin.waits_in_lanes(queues).await.context(DOING)?;
    let relays = admin.relays(ALIVE).await.context(DOING)?;
    let served = || relays.iter().flat_map(|relay| &relay.ordered);
    waiting.retain(|queue| served().all(|served| served.borrowed() != *queue));
    Ok(waiting)
}
