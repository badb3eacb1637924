//! A receiver whose database is restored from a backup.

use std::ops::RangeInclusive;

use outbox::{
    Delivery,
    relay::{RelayHandle, SourceState},
    sink::Sink,
    source::Source,
};
use tokio::sync::mpsc::UnboundedReceiver;

use super::{AnySink, AnySource, RECEIVES_CHANGES, SENDS_CHANGES, Service};
use crate::{
    Db,
    accounts::change,
    forwarding::{forwarded, unavailable},
    wait::{LONG, eventually},
};

/// A sender and a receiver of the numbered changes of one account, on the topic `lab.account`.
pub struct Pair {
    from: Db,
    /// The receiver's database.
    pub to: Db,
    service: Service,
    handled: UnboundedReceiver<(Delivery, u32)>,
    _sender: RelayHandle,
    receivers: Vec<RelayHandle>,
}

impl Pair {
    /// Starts the sender, but no receiver yet.
    pub async fn new(sink: impl Sink, source: impl Source) -> Self {
        let (from, to) = (Db::sqlite().await, Db::sqlite().await);
        let (service, handled) = Service::new(&to, AnySink::new(sink), AnySource::new(source));
        service.gate.open();
        Self {
            _sender: service.spawn(&from, &SENDS_CHANGES).await,
            from,
            to,
            service,
            handled,
            receivers: Vec::new(),
        }
    }

    /// Starts another replica of the receiver.
    pub async fn start(&mut self) {
        let receiver = self.service.spawn(&self.to, &RECEIVES_CHANGES).await;
        self.receivers.push(receiver);
    }

    /// Gives later replicas another source.
    pub fn switch_to(&mut self, source: impl Source) {
        self.service.source = AnySource::new(source);
    }

    /// Waits until all replicas are degraded for a reason that contains `why`.
    pub async fn fails(&self, why: &str) {
        for receiver in &self.receivers {
            unavailable(receiver, why).await;
        }
    }

    /// Waits until a replica has read from the broker.
    pub async fn reads(&self) {
        let states = async || {
            Vec::from_iter(
                self.receivers
                    .iter()
                    .map(|receiver| receiver.sources()[0].state),
            )
        };
        eventually(LONG, states, |states| {
            states.contains(&SourceState::Reading)
        })
        .await;
    }

    /// Stops all replicas of the receiver.
    pub async fn stop(&mut self) {
        for receiver in self.receivers.drain(..) {
            receiver.shutdown().await.expect("stops");
        }
    }

    /// Sends changes to the broker.
    pub async fn send(&self, numbers: RangeInclusive<u32>) {
        change(&self.from, &["a"], numbers).await;
        forwarded(&self.from).await;
    }

    /// Checks that exactly these changes are handled next.
    pub async fn handles(&mut self, numbers: RangeInclusive<u32>) {
        for expected in numbers {
            let call = tokio::time::timeout(LONG * 2, self.handled.recv()).await;
            let number = call.ok().flatten().map(|(_, number)| number);
            let health = Vec::from_iter(self.receivers.iter().map(RelayHandle::health));
            assert_eq!(number, Some(expected), "{health:?}");
        }
        forwarded(&self.to).await;
    }

    /// Sends changes, and waits until they are handled.
    pub async fn pass(&mut self, numbers: RangeInclusive<u32>) {
        self.send(numbers.clone()).await;
        self.handles(numbers).await;
    }

    /// Copies the source's row.
    pub async fn back_up(&self) {
        self.to.execute("DROP TABLE IF EXISTS backup").await;
        self.to
            .execute("CREATE TABLE backup AS SELECT * FROM outbox_sources")
            .await;
    }

    /// Restores the source's progress. It also forgets all ids, as if they were old, so that a record that is read twice is handled twice.
    pub async fn restore(&self) {
        self.forget_ids().await;
        let restore = "UPDATE outbox_sources SET (position, records) = (SELECT position, records FROM backup)";
        self.to.execute(restore).await;
    }

    /// Deletes the ids of the received records.
    pub async fn forget_ids(&self) {
        self.to.execute("DELETE FROM outbox_received").await;
    }

    /// Like [`follows_restores`](Self::follows_restores), with backups from before the source has stored a record: first as a new source,
    /// and then with a cleared position, which is like taking over the group of another program.
    pub async fn follows_restores_of_its_start(&mut self, acknowledged: impl AsyncFn(u32)) {
        for numbers in [1..=2, 3..=4] {
            self.start().await;
            self.start().await;
            self.reads().await;
            self.back_up().await;
            self.pass(numbers.clone()).await;
            acknowledged(*numbers.end()).await;
            self.stop().await;
            self.restore().await;
            self.start().await;
            self.handles(numbers.clone()).await;
            acknowledged(*numbers.end()).await;
            self.stop().await;
            let clear = "UPDATE outbox_sources SET position = NULL";
            self.to.execute(clear).await;
        }
        assert_eq!(self.to.scalar("SELECT gaps FROM outbox_sources").await, 0);
    }

    /// Checks that the source reads exactly what a restored database lacks, whether or not its relays were stopped for the restore.
    /// `acknowledged` waits until the broker has the acknowledgements of this many records.
    pub async fn follows_restores(&mut self, acknowledged: impl AsyncFn(u32)) {
        self.start().await;
        self.pass(1..=3).await;
        self.back_up().await;
        self.pass(4..=6).await;
        acknowledged(6).await;
        self.stop().await;
        self.restore().await;
        self.start().await;
        self.handles(4..=6).await;

        self.back_up().await;
        self.pass(7..=8).await;
        acknowledged(8).await;
        self.restore().await;
        self.handles(7..=8).await;
        self.pass(9..=9).await;
        acknowledged(9).await;
        self.stop().await;
        assert_eq!(self.to.scalar("SELECT gaps FROM outbox_sources").await, 0);
    }
}
