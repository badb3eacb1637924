//! Wakes the relay after a publish in its own process, on databases without LISTEN/NOTIFY.

use parking_lot::Mutex;
use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::audience::Audience;
use crate::{
    relay::{
        setup::Setup,
        state::{
            peers::Peers,
            wake::{Wake, awaited::Awaited},
        },
    },
    store::Written,
};

/// Triggers the extra polls after each publish, until `done` is cancelled.
pub(crate) async fn run(
    setup: &Setup,
    peers: &Peers,
    wake: &Wake,
    published: Receiver<Written>,
    done: &CancellationToken,
) {
    if let Some(awaited) = &wake.awaited {
        let audience = Audience::new(setup, peers, wake);
        let polling = poll_after_publishes(&audience, awaited, published);
        done.run_until_cancelled(polling).await;
    }
}

async fn poll_after_publishes(
    audience: &Audience<'_>,
    awaited: &Mutex<Awaited>,
    mut published: Receiver<Written>,
) {
    loop {
        let next = awaited.lock().next_poll();
        tokio::select! {
            biased;
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                let poll = awaited.lock().poll(Instant::now());
                poll.into_iter().for_each(|poll| audience.poll(poll));
            }
            written = published.recv() => match written {
                Ok(written) if !audience.may_read(written.announcement) => {}
                Ok(written) => awaited.lock().add(written, Instant::now()),
                Err(RecvError::Lagged(_)) => awaited.lock().add(Written::default(), Instant::now()),
                Err(RecvError::Closed) => return,
            },
        }
    }
}
