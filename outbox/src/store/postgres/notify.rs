//! Listening for notifications, and the gate that turns them on and off.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::{
    AssertSqlSafe, PgConnection, PgPool,
    postgres::{PgListener, PgPoolOptions},
};

use super::{
    super::{
        Announcement, Listener, ListenerFactory, Notification, NotifyGate, Pong, is_retryable,
    },
    servers::{Chosen, Servers},
    settings::SessionSettings,
    signals::{LOOK, QUEUE_IS_FILLING, Signals},
};
use crate::{Error, error::Context as _};

const LISTENING: &str = "listening for messages";
const GATING: &str = "telling publishers whether to notify";

/// The payload with which the notify leader makes all relays poll.
const POLL: &str = "poll";

/// Opens the listener and notify gate connections of one outbox.
pub(super) struct Listeners {
    pub(super) servers: Arc<Servers>,
    pub(super) signals: Signals,
}

/// Settings that make the server end the session, and so release its locks, if this process is frozen or cut off for `silence`. They
/// also override the role's lock timeout, which may be too short: a NOTIFY has to wait for the commits of all other notifying
/// transactions.
fn ending_after(server: &Chosen, silence: Duration) -> SessionSettings<'_> {
    let names = ["idle_session_timeout", "lock_timeout", "tcp_user_timeout"];
    let values = names
        .map(|name| (name, silence.as_millis().max(1).to_string()))
        .into();
    SessionSettings { server, values }
}

#[async_trait]
impl ListenerFactory for Listeners {
    async fn open(&self, silence: Duration) -> Result<Option<Box<dyn Listener>>, Error> {
        let server = self
            .servers
            .choose()
            .await
            .context(LISTENING)?
            .named("outbox listener");
        let settings = ending_after(&server, silence);
        // sqlx's listener needs a pool, so give it one with a single connection.
        let pool = PgPoolOptions::new()
            .max_connections(1)
            .max_lifetime(None)
            .idle_timeout(None);
        let pool = settings
            .connect(|options| pool.clone().connect_with(options))
            .await;
        let Some(pool) = pool.context(LISTENING)? else {
            return Ok(None);
        };
        crate::store::connecting::plaintext::warn_once::<sqlx::Postgres>(&server.options()).await;
        let mut listener = PgListener::connect_with(&pool).await.context(LISTENING)?;
        let connection = sqlx::Acquire::acquire(&mut listener)
            .await
            .context(LISTENING)?;
        // Behind a transaction pooler, the notifications would go to whichever client uses the session next.
        if !settings.apply(connection).await.context(LISTENING)? {
            return Ok(None);
        }
        // Notifications sent during a reconnect are lost. So the relay opens a new listener instead, and polls after each LISTEN.
        listener.eager_reconnect(false);
        listener
            .listen(&self.signals.channel())
            .await
            .context(LISTENING)?;
        Ok(Some(Box::new(SessionListener {
            listener,
            signals: self.signals,
            is_leader: false,
            _pool: pool,
        })))
    }

    async fn notify_gate(&self, silence: Duration) -> Result<Box<dyn NotifyGate>, Error> {
        // Keep this name: operators look for it in `pg_stat_activity`.
        let server = self
            .servers
            .choose()
            .await
            .context(GATING)?
            .named("outbox lookout");
        let connection = ending_after(&server, silence)
            .open()
            .await
            .context(GATING)?;
        Ok(Box::new(SessionGate {
            connection: connection.ok_or_else(|| {
                Error::config("the listener's address has become a transaction pooler")
            })?,
            signals: self.signals,
        }))
    }
}

struct SessionListener {
    listener: PgListener,
    signals: Signals,
    is_leader: bool,
    /// Owns the listener's connection.
    _pool: PgPool,
}

#[async_trait]
impl Listener for SessionListener {
    async fn next(&mut self) -> Result<Notification, Error> {
        loop {
            match self.listener.try_recv().await.context(LISTENING)? {
                None => return Ok(Notification::Lost),
                Some(note) if note.payload() == LOOK => return Ok(Notification::Look),
                Some(note) if note.payload() == POLL => return Ok(Notification::Poll),
                Some(note) => match note.payload().strip_prefix("test ") {
                    None => return Ok(Notification::Published(Announcement::read(note.payload()))),
                    Some(test) => {
                        // Ignore a test payload that is not a UUID: no relay sent it.
                        if let Ok(test) = test.parse() {
                            return Ok(Notification::Test(test));
                        }
                    }
                },
            }
        }
    }

    async fn ping(&mut self, may_lead: bool) -> Result<Pong, Error> {
        let leads = if may_lead && !self.is_leader {
            format!("pg_try_advisory_lock({})", self.signals.leader())
        } else {
            self.is_leader.to_string()
        };
        let (is_leader, is_queue_filling) =
            sqlx::query_as(AssertSqlSafe(format!("SELECT {leads}, {QUEUE_IS_FILLING}")))
                .persistent(false)
                .fetch_one(&mut self.listener)
                .await
                .context(LISTENING)?;
        self.is_leader = is_leader;
        Ok(Pong {
            is_leader,
            is_queue_filling,
        })
    }

    async fn resign(&mut self) -> Result<(), Error> {
        if std::mem::take(&mut self.is_leader) {
            let resign = format!(
                "SELECT pg_advisory_unlock_all(), pg_notify('{}', '{LOOK}')",
                self.signals.channel()
            );
            sqlx::query(AssertSqlSafe(resign))
                .execute(&mut self.listener)
                .await
                .context(LISTENING)?;
        }
        Ok(())
    }
}

struct SessionGate {
    connection: PgConnection,
    signals: Signals,
}

impl SessionGate {
    async fn run(&mut self, sql: String) -> Result<(), sqlx::Error> {
        let query = sqlx::query(AssertSqlSafe(sql));
        query.execute(&mut self.connection).await.map(drop)
    }
}

#[async_trait]
impl NotifyGate for SessionGate {
    async fn enable(&mut self) -> Result<bool, Error> {
        let enable = format!("SELECT pg_try_advisory_lock({})", self.signals.enabled());
        sqlx::query_scalar(AssertSqlSafe(enable))
            .persistent(false)
            .fetch_one(&mut self.connection)
            .await
            .context(GATING)
    }

    async fn enable_within(&mut self, timeout: Duration) -> Result<bool, Error> {
        // The timeout applies to this statement only. `notify_all` must not get it, because it has to wait for other commits.
        let enable = format!(
            "SELECT pg_advisory_lock({}) FROM set_config('lock_timeout', '{}', true)",
            self.signals.enabled(),
            timeout.as_millis().max(1)
        );
        match self.run(enable).await {
            Ok(()) => Ok(true),
            Err(error) if is_retryable(&error) => {
                // The lock may have been granted just as the wait timed out. The session would keep it, and publishers would keep
                // notifying.
                self.disable().await?;
                Ok(false)
            }
            Err(error) => Err(error).context(GATING),
        }
    }

    async fn notify_all(&mut self) -> Result<(), Error> {
        let notify = format!("SELECT pg_notify('{}', '{POLL}')", self.signals.channel());
        self.run(notify).await.context(GATING)
    }

    async fn has_queue(&mut self) -> Result<bool, Error> {
        // Notifying commits take a lock on "database 0". Every role may read `pg_locks`.
        sqlx::query_scalar(
            "SELECT EXISTS (SELECT FROM pg_locks \
             WHERE locktype = 'object' AND classid = 'pg_database'::regclass AND objid = 0 AND NOT granted)",
        )
        .fetch_one(&mut self.connection)
        .await
        .context(GATING)
    }

    async fn disable(&mut self) -> Result<(), Error> {
        let disable = "SELECT pg_advisory_unlock_all()".to_owned();
        self.run(disable).await.context(GATING)
    }

    async fn ping(&mut self) -> Result<(), Error> {
        self.run("SELECT 1".to_owned()).await.context(GATING)
    }
}
