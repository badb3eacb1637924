//! Races between threads, which the single thread of a simulation cannot have. Each test halts one thread at a barrier, inside the
//! waker of a channel, while another thread acts.

use std::{
    pin::Pin,
    sync::{Arc, Barrier, mpsc},
    task::{Context, Wake, Waker},
    thread,
    time::Duration,
};

use tokio::{
    sync::{mpsc::UnboundedReceiver, oneshot},
    time::Instant,
};
use uuid::Uuid;

use super::{RANDOM, millis, process::Settings, service::Service};
use crate::{
    handler::lease::Lease,
    relay::{
        Mode,
        deliver::{
            leased::Leased,
            rows::{CallRows, Joining},
        },
        ordered::deliver::keys::{Blocked, InOrder},
        run::Run,
    },
    row::lane::LaneKey,
    store::{
        DbTime, Settlement, Verdict,
        memory::{MemoryStore, Table},
    },
};

/// The waking thread waits at the barrier twice: until the test has arrived, and until it has acted.
struct Halt(Barrier);

impl Wake for Halt {
    fn wake(self: Arc<Self>) {
        self.0.wait();
        self.0.wait();
    }
}

/// A run whose tasks have not started, with three claimed rows of one key.
fn claimed() -> (
    Arc<Run>,
    UnboundedReceiver<Settlement>,
    LaneKey,
    [InOrder; 3],
) {
    RANDOM.set(Some(1));
    let service = Service {
        checker: Arc::default(),
        store: MemoryStore::direct(Table::default()),
    };
    let (setup, common) = Settings::random().relay(service);
    let (run, outcomes) = Run::new(&setup, Mode::Serve, common);
    let key = LaneKey::of(Some("key"));
    let mut table = Table::default();
    let claimed_at = Instant::now();
    let rows = [0, 1, 2].map(|number| {
        let transaction = table.publish("ordered", "key", number, true);
        let row = table.uncommitted[&transaction].claimed(DbTime::default());
        let slot = run.ordered.topics[0].lanes.add(key, row.due_at);
        let lease = Lease::new(claimed_at + millis(600_000));
        let leased = Leased::new(
            &run.deliveries,
            setup.ordered[0].first,
            row,
            lease,
            Uuid::nil(),
            256,
            Some(slot),
        );
        InOrder {
            leased,
            claimed_at,
            needs_isolation: false,
        }
    });
    (run, outcomes, key, rows)
}

#[tokio::test]
async fn a_key_stops_before_its_task_learns_of_a_lost_lease() {
    let (run, _outcomes, key, [first, second, _third]) = claimed();
    let (_, first) = run.ordered.topics[0]
        .add(vec![(key, first), (key, second)], false)
        .remove(0);
    first.leased.lease.take();
    let (judged, mut verdict) = oneshot::channel();
    let halt = Arc::new(Halt(Barrier::new(2)));
    let waker = Waker::from(Arc::clone(&halt));
    assert!(
        Pin::new(&mut verdict)
            .poll(&mut Context::from_waker(&waker))
            .is_pending()
    );

    let mut call = CallRows::new(vec![Joining::new(
        first.leased,
        first.claimed_at,
        Some(judged),
    )]);
    let next = thread::scope(|threads| {
        threads.spawn(|| call.settle(0, |_| Verdict::Delivered));
        halt.0.wait();
        let next = run.ordered.topics[0].next(key, None);
        halt.0.wait();
        next
    });
    assert!(
        next.is_none(),
        "the second message overtakes the redelivery of the first"
    );
}

#[tokio::test]
async fn a_concurrent_claim_does_not_reorder_the_outcomes_of_a_failed_key() {
    let (run, mut outcomes, key, rows) = claimed();
    let ids = rows.each_ref().map(|row| row.leased.row.id);
    let [first, second, third] = rows;
    let topic = &run.ordered.topics[0];
    let (_, first) = topic
        .add(vec![(key, first), (key, second)], false)
        .remove(0);
    let halt = Arc::new(Halt(Barrier::new(2)));
    let waker = Waker::from(Arc::clone(&halt));
    assert!(
        outcomes
            .poll_recv(&mut Context::from_waker(&waker))
            .is_pending()
    );

    let verdict = Verdict::DeadOrdered {
        blocks: Some(key),
        text: String::new().into(),
    };
    let (added, has_added) = mpsc::channel();
    thread::scope(|threads| {
        threads.spawn(|| topic.block(key, Blocked::ByDeadLetter, Some((first.leased, verdict))));
        halt.0.wait();
        threads.spawn(|| added.send(topic.add(vec![(key, third)], false).len()));
        // The claim has to wait for the halted thread, so this times out.
        let _ = has_added.recv_timeout(Duration::from_millis(500));
        halt.0.wait();
    });
    assert_eq!(
        ids.map(|_| outcomes.try_recv().expect("an outcome").lease.message),
        ids
    );
}
