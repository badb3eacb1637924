//! Checks which environment the tables belong to. A relay does not deliver from another environment's tables, because they may be
//! a restored copy.

use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::{
    Error, Outbox,
    config::check_environment,
    relay::connection::{Connection, with_session},
    row::route::Route,
    store::{Entry, Signature, Unavailable},
};

/// How often a relay checks that the tables still belong to its environment.
const INTERVAL: Duration = Duration::from_secs(10);

/// The relay's environment, and the result of its last check.
#[derive(Debug)]
pub(in crate::relay) struct Environment {
    /// The relay's environment name. Without one, the relay checks the tables only before its first claim.
    own: Option<String>,
    /// How to call the `outbox` command for the table.
    command: String,
    found: Mutex<Found>,
}

#[derive(Debug, Default)]
struct Found {
    /// When the tables were last found to belong to the relay's environment.
    at: Option<Instant>,
    /// If they belong to another environment: the error text, and when the mismatch was first found.
    differs: Option<(String, SystemTime)>,
}

impl Environment {
    /// Takes the environment from the outbox's settings, or else from `OUTBOX_ENVIRONMENT`.
    pub(in crate::relay) fn of(outbox: &Outbox) -> Result<Self, Error> {
        let of_process = || std::env::var("OUTBOX_ENVIRONMENT").ok();
        let own = outbox.settings().environment.clone();
        let own = own.or_else(|| of_process().filter(|name| !name.is_empty()));
        own.as_deref().map(check_environment).transpose()?;
        Ok(Self {
            own,
            command: outbox.settings().table.command(),
            found: Mutex::default(),
        })
    }

    /// Fails if the tables belong to another environment. Tables without an environment are assigned to the relay's.
    pub(in crate::relay) async fn check(&self, connection: &mut Connection) -> Result<(), Error> {
        let Some(own) = &self.own else {
            return Ok(());
        };
        let at = self.found().at;
        if at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return Ok(());
        }
        let theirs = Box::pin(theirs(connection, own, &self.command, at.is_none())).await?;
        self.note(theirs.filter(|theirs| theirs != own).map(|theirs| {
            format!(
                "the tables belong to the environment {theirs:?}, and this relay to {own:?}, so they may be a copy; \
                 to deliver their messages here, run `{} adopt {own}`",
                self.command
            )
        }))
    }

    /// Fails if the tables have an environment, and the relay has none. A running relay does not repeat this check, so that a fleet keeps
    /// delivering while its relays get their name one by one.
    pub(super) async fn check_unnamed(&self, connection: &mut Connection) -> Result<(), Error> {
        if self.own.is_some() {
            return Ok(());
        }
        self.note(read(connection).await?.map(|theirs| {
            format!(
                "the tables belong to the environment {theirs:?}, and this relay to none, so they may be a copy; if this relay runs in \
                 that environment, set OUTBOX_ENVIRONMENT to {theirs:?}, also in a rollback; to deliver the messages of a copy, set it to another name, and \
                 run `{} adopt NAME` on the copy",
                self.command
            )
        }))
    }

    /// Records the result of a check: the text of a mismatch, if there is one.
    fn note(&self, mismatch: Option<String>) -> Result<(), Error> {
        let mut found = self.found();
        match mismatch {
            Some(why) => {
                let since = found
                    .differs
                    .take()
                    .map_or_else(SystemTime::now, |(_, since)| since);
                found.differs = Some((why.clone(), since));
                found.at = None;
                Err(Error::config(why))
            }
            None => {
                found.differs = None;
                found.at = Some(Instant::now());
                Ok(())
            }
        }
    }

    /// Returns the topics of these routes as unavailable, if the tables belong to another environment.
    pub(in crate::relay) fn leaves(&self, routes: &[Route]) -> Vec<Unavailable> {
        let found = self.found();
        let Some((why, since)) = &found.differs else {
            return Vec::new();
        };
        let mut topics: Vec<_> = routes.iter().map(|route| route.queue).collect();
        topics.dedup();
        let topics = topics.into_iter();
        topics
            .map(|queue| Unavailable::new(&queue.to_string(), why, *since))
            .collect()
    }

    /// No code panics while holding this lock.
    fn found(&self) -> MutexGuard<'_, Found> {
        self.found.lock()
    }
}

/// Returns the tables' environment, first assigning `own` if they have none. The role may lack the privilege to assign it.
async fn theirs(
    connection: &mut Connection,
    own: &str,
    command: &str,
    is_first: bool,
) -> Result<Option<String>, Error> {
    if let Some(theirs) = read(connection).await? {
        return Ok(Some(theirs));
    }
    let mut entry = Entry::new(&Signature::default(), "adopt");
    entry.filter = Some(serde_json::json!({ "environment": own }).to_string());
    match with_session!(connection, "assigning the environment", |session| session
        .adopt(own, &entry))
    {
        Ok(_) => read(connection).await,
        Err(error) => {
            if is_first {
                tracing::warn!(
                    "could not assign the tables to the environment {own:?}, so a restored copy of them would deliver messages \
                     too; have an operator run `{command} adopt {own}`: {error}"
                );
            }
            Ok(None)
        }
    }
}

async fn read(connection: &mut Connection) -> Result<Option<String>, Error> {
    with_session!(connection, "reading the tables' environment", |session| {
        session.environment()
    })
}
