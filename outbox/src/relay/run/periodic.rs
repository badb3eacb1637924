//! The loop that drives the periodic tasks: purges, recurring messages, and the search for stranded rows.

use tokio_util::sync::CancellationToken;

use crate::relay::{
    Run,
    connection::{Connection, until_stopped},
};

/// A task that [`Run::repeat`] drives. It reports its own failures.
pub(in crate::relay) trait Periodic: Send {
    /// Waits until the work is due.
    fn due(&mut self, connection: &mut Connection) -> impl Future<Output = ()> + Send;

    fn work(&mut self, connection: &mut Connection) -> impl Future<Output = ()> + Send;

    /// Releases what the task holds in the database.
    fn end(&mut self, _: &mut Connection) -> impl Future<Output = ()> + Send {
        async {}
    }
}

impl Run {
    /// Runs a task until `done` is cancelled. That ends any wait, but no statement that has been sent.
    pub(in crate::relay) async fn repeat(&self, mut task: impl Periodic, done: &CancellationToken) {
        let mut connection = self.connection(self.setup.config.store_timeout);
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
}
