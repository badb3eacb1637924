//! Listens for commits, so that messages need not wait for the next poll.
//!
//! Correctness relies on polling, so any failure here delays a message by at most one poll interval. A listener that may be
//! broken is replaced. The relay polls after each new listener connects, because notifications sent in between are lost.

use std::{fmt, future::Future, time::Duration};

use tokio::{sync::Notify, time::Instant};
use uuid::Uuid;

use super::{
    audience::Audience,
    notify_gate::{self, WakeCounter},
};
use crate::{
    Error, meter,
    relay::{
        connection::{until_stopped, with_session, within},
        scheduler::{backoff::Backoff, shifts::SECOND_LOOK},
        state::{context::RunContext, peers::Peers, wake::Wake},
        status::health::Operation,
    },
    store::{Listener, ListenerFactory, Notification, Pong},
};

/// The delay before retrying a listener whose address is wrong, which is unlikely to be fixed soon.
const WRONG_PLACE: Duration = Duration::from_mins(1);

/// Listens until the relay stops.
pub(crate) async fn run(
    run: &RunContext,
    peers: &Peers,
    wake: &Wake,
    listeners: &dyn ListenerFactory,
) {
    let config = &run.setup.config;
    let listening = ListenerTask {
        listeners,
        heartbeat: config.heartbeat(),
        timeout: config.store_timeout,
        audience: Audience::new(&run.setup, peers, wake),
        run,
        peers,
        wake,
    };
    listening.serve().await;
}

struct ListenerTask<'a> {
    listeners: &'a dyn ListenerFactory,
    heartbeat: Duration,
    timeout: Duration,
    audience: Audience<'a>,
    run: &'a RunContext,
    peers: &'a Peers,
    wake: &'a Wake,
}

/// Why a listener ended.
enum Ended {
    /// It never received its own test notification.
    Unheard,
    /// It is connected to a pooler, which shares its sessions.
    Pooled,
    /// Without a listener there is no notify leader, so publishers stop notifying.
    QueueFilling,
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
            Self::QueueFilling => f.write_str(
                "the server's queue of notifications is at least half full, and a full one would fail every transaction that publishes; \
                 end the session that has run LISTEN and stays in a transaction, which the server's log names",
            ),
            Self::Lost(Some(error)) => write!(f, "the listener was lost: {error}"),
            Self::Lost(None) => f.write_str("the listener's connection was lost"),
        }
    }
}

impl ListenerTask<'_> {
    async fn serve(&self) {
        let mut backoff = Backoff::default();
        let mut listened_before = false;
        let health_state = &self.run.setup.health_state;
        loop {
            let generation = self.run.setup.server.generation();
            let Some(opened) = until_stopped(&self.run.stop, self.open()).await else {
                return;
            };
            let ended = match opened {
                Ok(mut listener) => {
                    health_state.note(Operation::Listening, Ok::<_, Ended>(()));
                    if std::mem::replace(&mut listened_before, true) {
                        meter::listener_reconnected();
                    }
                    backoff.reset();
                    self.peers.set_listening(true);
                    let Err(ended) = self.listen(&mut *listener).await else {
                        // If this fails, a successor takes over at its next ping.
                        let _ = self
                            .answered("resigning as the notify leader", listener.resign())
                            .await;
                        return;
                    };
                    self.peers.set_listening(false);
                    // The relay may have left messages to a peer that has failed too.
                    self.wake.look();
                    ended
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
                Ended::QueueFilling => self.heartbeat,
                _ => backoff.next(),
            };
            self.run
                .stop
                .run_until_cancelled(tokio::time::sleep(pause))
                .await;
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
        self.ping(&mut *listener, false).await?;
        let test = Uuid::new_v4();
        let mut connection = self.run.connection(self.timeout);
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
        // Poll for messages that were committed, and lanes that were released, before the listener was ready.
        self.wake.asked();
        Ok(listener)
    }

    /// Listens until the relay stops. An error in the notify leader also ends the listener, so that a relay that cannot lead does
    /// not prevent another from taking the role.
    async fn listen(&self, listener: &mut dyn Listener) -> Result<(), Ended> {
        let chosen = Notify::new();
        let received = WakeCounter::default();
        let server = &self.run.setup.server;
        let leader = async {
            chosen.notified().await;
            notify_gate::run(
                self.listeners,
                self.heartbeat,
                self.timeout,
                &|| self.audience.look_on_shift(),
                &received,
            )
            .await
        };
        tokio::select! {
            biased;
            () = server.ended(server.generation()) => Err(Ended::Lost(None)),
            error = leader => Err(Ended::Lost(Some(error))),
            ended = self.receive(listener, &chosen, &received) => ended,
        }
    }

    async fn receive(
        &self,
        listener: &mut dyn Listener,
        chosen: &Notify,
        received: &WakeCounter,
    ) -> Result<(), Ended> {
        let run = self.run;
        let mut beat_at = Instant::now();
        let mut look_at = None;
        loop {
            // Ping even while notifications keep arriving, because the server ends a session that sends nothing.
            if beat_at <= Instant::now() {
                if self.ping(listener, true).await?.is_leader {
                    chosen.notify_one();
                }
                beat_at = Instant::now() + self.heartbeat;
            }
            if look_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.wake.look_unordered();
            }
            let next = tokio::select! {
                biased;
                () = run.stop.cancelled() => return Ok(()),
                next = listener.next() => next.map_err(|error| Ended::Lost(Some(error)))?,
                () = tokio::time::sleep_until(look_at.map_or(beat_at, |at| beat_at.min(at))) => continue,
            };
            match next {
                Notification::Published(announced) => {
                    // A fan-out notifies as soon as notifications are on again, which the leader would take for lasting load.
                    if !announced.is_some_and(|announcement| announcement.is_copy) {
                        received.add();
                    }
                    self.audience.tell(announced);
                    if !self.audience.has_route_for(announced) {
                        continue;
                    }
                }
                Notification::Poll => self.audience.look_on_shift(),
                Notification::Look => {
                    self.wake.asked();
                    self.peers.read_soon();
                    // The notify leader may have resigned. One ping covers a burst of these notifications.
                    beat_at = beat_at.min(Instant::now() + Duration::from_millis(50));
                }
                Notification::Test(_) => continue,
                Notification::Lost => return Err(Ended::Lost(None)),
            }
            // The relay on shift may be dead or busy. With a short interval, the next poll covers that.
            if run.setup.config.poll_interval > SECOND_LOOK && self.peers.shifts().leaves_any() {
                look_at.get_or_insert(Instant::now() + SECOND_LOOK);
            }
        }
    }

    /// Fails if the server does not answer, or if its queue of notifications is filling.
    async fn ping(&self, listener: &mut dyn Listener, may_lead: bool) -> Result<Pong, Ended> {
        match self
            .answered("pinging the listener", listener.ping(may_lead))
            .await
        {
            Ok(pong) if pong.is_queue_filling => Err(Ended::QueueFilling),
            Ok(pong) => Ok(pong),
            Err(error) => Err(Ended::Lost(Some(error))),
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
