//! The loop that drives the periodic tasks: purges, recurring messages, and the search for stranded rows.

use tokio_util::sync::CancellationToken;

use crate::relay::{
    connection::{Connection, until_stopped},
    state::context::RunContext,
};

/// A task that [`repeat`] drives. It reports its own failures.
pub(crate) trait Periodic: Send {
    /// Waits until the work is due.
    fn due(&mut self, connection: &mut Connection) -> impl Future<Output = ()> + Send;

    fn work(&mut self, connection: &mut Connection) -> impl Future<Output = ()> + Send;

    /// Releases what the task holds in the database.
    fn end(&mut self, _: &mut Connection) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// Runs a task until `done` is cancelled. That ends any wait, but no statement that has been sent.
pub(crate) async fn repeat(run: &RunContext, mut task: impl Periodic, done: &CancellationToken) {
    let mut connection = run.connection(run.setup.config.store_timeout);
    let forever = async {
        loop {
            task.due(&mut connection).await;
            Box::pin(task.work(&mut connection)).await;
        }
    };
    until_stopped(done, forever).await;
    task.end(&mut connection).await;
    connection.close().await;
}
