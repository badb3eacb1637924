//! Wakes the relay after a publish in its own process, on databases without LISTEN/NOTIFY.

use std::sync::{Arc, Mutex};

use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::{
    audience::Audience,
    awaited::{Awaited, Poll},
};
use crate::{
    relay::{Run, support::locked},
    store::Written,
};

/// Triggers the extra polls after each publish, until `done` is cancelled.
pub(crate) async fn run(run: Arc<Run>, published: Receiver<Written>, done: CancellationToken) {
    if let Some(awaited) = &run.wake.awaited {
        let polling = poll_after_publishes(&run, awaited, published);
        done.run_until_cancelled(polling).await;
    }
}

async fn poll_after_publishes(
    run: &Run,
    awaited: &Mutex<Awaited>,
    mut published: Receiver<Written>,
) {
    let audience = Audience::of(&run.setup);
    loop {
        let next = locked(awaited).next_poll();
        tokio::select! {
            biased;
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                let poll = locked(awaited).poll(Instant::now());
                poll.into_iter().for_each(|poll| wake(run, &audience, poll));
            }
            written = published.recv() => match written {
                Ok(written) if !audience.may_read(written.announcement) => {}
                Ok(written) => locked(awaited).add(written, Instant::now()),
                Err(RecvError::Lagged(_)) => locked(awaited).add(Written::default(), Instant::now()),
                Err(RecvError::Closed) => return,
            },
        }
    }
}

fn wake(run: &Run, audience: &Audience, poll: Poll) {
    match poll {
        // Whether the file has changed is the cheapest question, and it takes no lock for which the publisher could wait.
        _ if run.setup.store.watch_interval().is_some() => run.wake.check_file.send_replace(()),
        Poll::Probe => run.wake.look(),
        Poll::Claim(announcements) => {
            for announcement in announcements {
                audience.tell(run, Some(announcement));
            }
        }
    }
}
