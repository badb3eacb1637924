//! Listens for commits, so that messages need not wait for the next poll.
//!
//! Correctness relies on polling, so any failure here delays a message by at most one poll interval. A listener that may be
//! broken is replaced. The relay polls after each new listener connects, because notifications sent in between are lost.

use std::{fmt, future::Future, sync::Arc, time::Duration};

use tokio::{sync::Notify, time::Instant};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{
    Error, meter,
    relay::{
        Run,
        connection::{Connection, with_session, within},
        health::Operation,
        scheduler::backoff::Backoff,
        wake::{
            audience::Audience,
            notify_gate::{self, WakeCounter},
        },
    },
    store::{Listener, ListenerFactory, Notification},
};

/// The delay before retrying a listener whose address is wrong, which is unlikely to be fixed soon.
const WRONG_PLACE: Duration = Duration::from_secs(60);

/// Listens until the relay stops.
pub(crate) async fn run(
    run: Arc<Run>,
    listeners: Arc<dyn ListenerFactory>,
    done: CancellationToken,
) {
    let config = &run.setup.config;
    let listening = ListenerTask {
        listeners: &*listeners,
        heartbeat: config.heartbeat(),
        timeout: config.store_timeout,
        audience: Audience::of(&run.setup),
        run: &run,
    };
    let _ = done.run_until_cancelled(listening.serve()).await;
}

struct ListenerTask<'a> {
    listeners: &'a dyn ListenerFactory,
    heartbeat: Duration,
    timeout: Duration,
    audience: Audience,
    run: &'a Arc<Run>,
}

/// Why a listener ended.
enum Ended {
    /// It never received its own test notification.
    Unheard,
    /// It is connected to a pooler, which shares its sessions.
    Pooled,
    Lost(Option<Error>),
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("falling back to polling: ")?;
        match self {
            Self::Unheard => f.write_str(
                "the listener receives no notifications from the relay's database; \
                 give `listener(..)` the direct address of that database",
            ),
            Self::Pooled => f.write_str(
                "the listener's address is a connection pooler, which does not support LISTEN; \
                 give `listener(..)` the direct address of the relay's database",
            ),
            Self::Lost(Some(error)) => write!(f, "the listener was lost: {error}"),
            Self::Lost(None) => f.write_str("the listener's connection was lost"),
        }
    }
}

impl ListenerTask<'_> {
    async fn serve(&self) {
        let (mut backoff, mut listened_before) = (Backoff::default(), false);
        let health_state = &self.run.setup.health_state;
        loop {
            let generation = self.run.setup.server.generation();
            let ended = match self.open().await {
                Ok(listener) => {
                    health_state.note(Operation::Listening, Ok::<_, Ended>(()));
                    if std::mem::replace(&mut listened_before, true) {
                        meter::listener_reconnected();
                    }
                    backoff.reset();
                    self.listen(listener).await
                }
                Err(ended) => ended,
            };
            health_state.note(Operation::Listening, Err(&ended));
            let pause = match ended {
                // If the database has just moved, the test may have been sent to the other server.
                Ended::Unheard | Ended::Pooled
                    if generation == self.run.setup.server.generation() =>
                {
                    WRONG_PLACE
                }
                _ => backoff.next(),
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Opens a listener, and verifies that it receives notifications. The test notification is sent on another connection, as a
    /// publisher's would be.
    async fn open(&self) -> Result<Box<dyn Listener>, Ended> {
        let lost = |error| Ended::Lost(Some(error));
        let open = self.listeners.open(3 * self.heartbeat);
        let mut listener = self
            .answered("listening for messages", open)
            .await
            .map_err(lost)?
            .ok_or(Ended::Pooled)?;
        let test = Uuid::new_v4();
        let mut connection = self.run.setup.unshared_connection(self.timeout);
        let sent = with_session!(connection, "testing the listener", |session| session
            .test_listeners(test));
        connection.close().await;
        sent.map_err(lost)?;
        let heard = async {
            loop {
                match listener.next().await? {
                    Notification::Test(heard) if heard == test => return Ok(true),
                    Notification::Lost => return Ok(false),
                    Notification::Test(_)
                    | Notification::Published(_)
                    | Notification::Poll
                    | Notification::Look => {}
                }
            }
        };
        match tokio::time::timeout(self.timeout, heard).await {
            Ok(Ok(true)) => {}
            Ok(Ok(false)) => return Err(Ended::Lost(None)),
            Ok(Err(error)) => return Err(lost(error)),
            Err(_) => return Err(Ended::Unheard),
        }
        // Poll for messages that were committed before the listener was ready.
        self.run.wake.look();
        Ok(listener)
    }

    /// Listens until an error occurs. An error in the notify leader also ends the listener, so that a relay that cannot lead does
    /// not prevent another from taking the role.
    async fn listen(&self, listener: Box<dyn Listener>) -> Ended {
        let (chosen, received) = (Notify::new(), WakeCounter::default());
        let server = &self.run.setup.server;
        let leader = async {
            chosen.notified().await;
            notify_gate::run(
                self.listeners,
                self.heartbeat,
                self.timeout,
                &self.run.wake,
                &received,
            )
            .await
        };
        tokio::select! {
            biased;
            () = server.ended(server.generation()) => Ended::Lost(None),
            error = leader => Ended::Lost(Some(error)),
            ended = self.receive(listener, &chosen, &received) => ended,
        }
    }

    async fn receive(
        &self,
        mut listener: Box<dyn Listener>,
        chosen: &Notify,
        received: &WakeCounter,
    ) -> Ended {
        let mut beat_at = Instant::now();
        loop {
            // Ping even while notifications keep arriving, because the server ends a session that sends nothing.
            if beat_at <= Instant::now() {
                match self.answered("pinging the listener", listener.ping()).await {
                    Ok(true) => chosen.notify_one(),
                    Ok(false) => {}
                    Err(error) => return Ended::Lost(Some(error)),
                }
                beat_at = Instant::now() + self.heartbeat;
            }
            match tokio::time::timeout_at(beat_at, listener.next()).await {
                Ok(Ok(Notification::Published(announced))) => {
                    received.add();
                    match announced {
                        Some(announced) => self.audience.tell(&self.run.wake, announced),
                        None => self.run.wake.published(),
                    }
                }
                Ok(Ok(Notification::Poll)) => self.run.wake.look(),
                Ok(Ok(Notification::Look)) => self.run.wake.asked(),
                Ok(Ok(Notification::Test(_))) | Err(_) => {}
                Ok(Ok(Notification::Lost)) => return Ended::Lost(None),
                Ok(Err(error)) => return Ended::Lost(Some(error)),
            }
        }
    }

    async fn answered<T>(
        &self,
        doing: &'static str,
        operation: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        within(self.timeout, doing, operation).await
    }
}
