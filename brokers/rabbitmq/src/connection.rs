//! The connection that all calls of a sink share, and its channels.
//!
//! Each call has a channel to itself, for two reasons. The client attaches a returned message to whichever confirmation arrives next, so
//! a call needs all confirmations of its channel. And a queue that confirms nothing then delays only the calls that publish to it.
//!
//! After a timeout, later calls get a new connection: the old one may be dead, or the server may have stopped reading it because a queue
//! has fallen behind. They also get one after the server has closed a channel, because the client would repeat that error when it reuses the
//! channel's number.
//!
//! The exception is a connection that the server has blocked for an alarm. The server would block a new one too, and
//! would not notice until the end of the alarm that the old one was closed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use lapin::options::ConfirmSelectOptions;
use parking_lot::Mutex;
use tokio::{
    sync::{OnceCell, OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};

use crate::server::{Server, connecting};

/// Timeout for getting a channel, and then for publishing a batch and receiving its confirmations.
pub(crate) const TO_CONFIRM: Duration = Duration::from_secs(30);

/// The most channels on the connection, unless the server allows fewer. Further calls wait.
const MOST_CHANNELS: u16 = 64;

/// Without heartbeats, a blocked connection would not notice that its server is gone, so it is kept only this long.
const LONGEST_UNCHECKED: Duration = Duration::from_mins(10);

const ALARM: &str = "RabbitMQ blocks all publishers because of a memory or disk alarm; see `rabbitmq-diagnostics alarms`";

/// An attempt to connect. All calls that wait for it get its result.
type Attempt = OnceCell<Result<Arc<Connection>, String>>;

#[derive(Default)]
pub(crate) struct CurrentConnection(Mutex<Arc<Attempt>>);

/// An open connection. After it has been replaced, it closes when its last call ends.
struct Connection {
    amqp: lapin::Connection,
    idle: Mutex<Vec<lapin::Channel>>,
    channels: Arc<Semaphore>,
    opened_at: Instant,
    /// Later calls should get a new connection.
    is_spent: AtomicBool,
}

/// A call's use of the connection. If it is dropped before it has [finished](Self::is_finished), the call has timed out, was cancelled or has
/// lost its channel.
struct Use {
    connection: Arc<Connection>,
    is_finished: bool,
}

/// A channel in confirm mode, for one call.
pub(crate) struct Channel {
    amqp: lapin::Channel,
    of: Use,
    _permit: OwnedSemaphorePermit,
}

impl CurrentConnection {
    /// Returns an idle or a new channel, or the reason why RabbitMQ is unavailable.
    pub(crate) async fn channel(&self, server: &Server) -> Result<Channel, String> {
        let attempt = self.attempt();
        let connection = attempt.get_or_init(|| Connection::open(server)).await;
        let connection = connection.clone()?;
        if connection.amqp.status().blocked() {
            return Err(ALARM.to_owned());
        }
        let opened = timeout(TO_CONFIRM, connection.channel()).await;
        opened.map_err(|_| connection.silence())?
    }

    /// Returns the latest attempt to connect, or a new one if its result is of no use.
    fn attempt(&self) -> Arc<Attempt> {
        let mut attempt = self.0.lock();
        if attempt
            .get()
            .is_some_and(|opened| !opened.as_ref().is_ok_and(|connection| connection.is_kept()))
        {
            *attempt = Arc::default();
        }
        Arc::clone(&attempt)
    }
}

impl Connection {
    async fn open(server: &Server) -> Result<Arc<Self>, String> {
        let amqp = connecting(server.connect(server.uri()?)).await?;
        let channels = amqp.configuration().channel_max().min(MOST_CHANNELS);
        Ok(Arc::new(Self {
            amqp,
            idle: Mutex::default(),
            channels: Arc::new(Semaphore::new(channels.into())),
            opened_at: Instant::now(),
            is_spent: AtomicBool::new(false),
        }))
    }

    fn is_kept(&self) -> bool {
        let status = self.amqp.status();
        let has_heartbeats = self.amqp.configuration().heartbeat() > 0;
        status.connected()
            && if status.blocked() {
                has_heartbeats || self.opened_at.elapsed() < LONGEST_UNCHECKED
            } else {
                !self.is_spent.load(Relaxed)
            }
    }

    async fn channel(self: &Arc<Self>) -> Result<Channel, String> {
        let permit = Arc::clone(&self.channels).acquire_owned().await;
        let permit = permit.map_err(|error| error.to_string())?;
        let of = Use {
            connection: Arc::clone(self),
            is_finished: false,
        };
        let idle = self.idle.lock().pop();
        let amqp = match idle.filter(|channel| channel.status().connected()) {
            Some(channel) => channel,
            None => self
                .new_channel()
                .await
                .map_err(|error| error.to_string())?,
        };
        Ok(Channel {
            amqp,
            of,
            _permit: permit,
        })
    }

    async fn new_channel(&self) -> Result<lapin::Channel, lapin::Error> {
        let channel = self.amqp.create_channel().await?;
        let options = ConfirmSelectOptions::default();
        channel.confirm_select(options).await?;
        Ok(channel)
    }

    fn silence(&self) -> String {
        if self.amqp.status().blocked() {
            ALARM.to_owned()
        } else {
            format!(
                "RabbitMQ did not confirm the message within {TO_CONFIRM:?}; usually a quorum queue has lost its majority, or the \
                 server or the network is frozen"
            )
        }
    }
}

impl Drop for Use {
    fn drop(&mut self) {
        if !self.is_finished {
            self.connection.is_spent.store(true, Relaxed);
        }
    }
}

impl Channel {
    pub(crate) fn amqp(&self) -> &lapin::Channel {
        &self.amqp
    }

    /// The size limit of a frame, in bytes.
    pub(crate) fn frame_max(&self) -> usize {
        self.of.connection.amqp.configuration().frame_max() as usize
    }

    /// Explains a timeout.
    pub(crate) fn silence(&self) -> String {
        self.of.connection.silence()
    }

    /// Ends a call to which the server has answered. If the channel is still open, a later call reuses it.
    pub(crate) fn release(mut self) {
        if self.amqp.status().connected() {
            self.of.is_finished = true;
            self.of.connection.idle.lock().push(self.amqp);
        }
    }
}
