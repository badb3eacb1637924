//! Moves an outbox's times into the past, for [`Kit::advance`](crate::testing::Kit::advance).

use std::time::Duration;

use crate::{Error, error::Context as _, relay::setup::Setup};
#[cfg(feature = "schedule")]
use crate::{
    relay::connection::{Connection, with_session},
    store::NextTick,
};

pub(super) async fn advance(setup: &Setup, by: Duration) -> Result<(), Error> {
    #[cfg(feature = "schedule")]
    if !setup.schedules.is_empty() {
        let mut connection = setup.connection(setup.config.store_timeout);
        let advanced = with_schedules(setup, &mut connection, by).await;
        connection.close().await;
        return advanced;
    }
    move_times(setup, by).await
}

async fn move_times(setup: &Setup, by: Duration) -> Result<(), Error> {
    let moved = setup.store.admin().advance(by).await;
    moved.context("advancing the clock")
}

/// Also makes one tick due for each period of the relay's schedules that has now passed.
#[cfg(feature = "schedule")]
async fn with_schedules(
    setup: &Setup,
    connection: &mut Connection,
    by: Duration,
) -> Result<(), Error> {
    let ids: Vec<_> = setup.schedules.iter().map(|one| &one.id).collect();
    // This starts the schedules that no drain has seen yet.
    let before = with_session!(connection, "advancing the clock", |session| session
        .last_ticks(&ids))?;
    move_times(setup, by).await?;
    let after = with_session!(connection, "advancing the clock", |session| session
        .last_ticks(&ids))?;
    for scheduled in &*setup.schedules {
        let schedule = &scheduled.id;
        if let (Some(was), Some(is)) = (before.row(schedule), after.row(schedule))
            && let Some(to) = scheduled.times.advanced(was, is, after.now)
        {
            let correction = NextTick {
                schedule,
                from: is.last_tick,
                to,
                messages: &[],
            };
            with_session!(connection, "advancing the clock", |session| session
                .tick(&correction))??;
        }
    }
    Ok(())
}
