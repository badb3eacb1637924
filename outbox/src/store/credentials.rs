//! Credentials that the application supplies for each new connection.

use std::{
    error::Error as StdError,
    fmt, io,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::time::{Instant, timeout};

/// The credentials for one new connection. See [`with_credentials`](crate::with_credentials).
///
/// The default keeps the user name and the password of the database's address.
#[derive(Clone, Default)]
#[must_use]
pub struct Credentials {
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) is_cleartext: bool,
}

impl Credentials {
    /// Logs in with this password or token.
    pub fn password(password: impl Into<String>) -> Self {
        Self {
            password: Some(password.into()),
            ..Self::default()
        }
    }

    /// Logs in as this user. Default: the user of the database's address.
    pub fn user(mut self, name: impl Into<String>) -> Self {
        self.user = Some(name.into());
        self
    }

    /// Declares that the server asks for the password in cleartext, as it does for a cloud provider's tokens.
    ///
    /// The connection is then refused unless its address has `sslmode=verify-full` (Postgres) or `ssl-mode=verify_identity` (MySQL and
    /// MariaDB). On MySQL and MariaDB, this also enables the plugin `mysql_clear_password`.
    pub fn cleartext(mut self) -> Self {
        self.is_cleartext = true;
        self
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .field("has_password", &self.password.is_some())
            .field("is_cleartext", &self.is_cleartext)
            .finish()
    }
}

/// The server for which [`Credentials`] are needed. A provider's token is often valid for one host only.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Login {
    /// The host name or IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The user of the database's address.
    pub user: String,
    /// The database, if the address names one.
    pub database: Option<String>,
}

pub(super) type BoxError = Box<dyn StdError + Send + Sync>;

type Function = dyn Fn(Login) -> BoxFuture<'static, Result<Credentials, BoxError>> + Send + Sync;

/// A call that takes longer than this would delay a relay noticeably, so its answer is reused.
const SLOW: Duration = Duration::from_millis(500);

/// Within this time, a relay uses each of its connections, so one call is enough to replace them all.
const REUSED_FOR: Duration = Duration::from_secs(15);

/// The application's function.
#[derive(Clone)]
pub(crate) struct Provider(Arc<Shared>);

struct Shared {
    function: Box<Function>,
    answers: Mutex<Answers>,
    /// Connections wait for one slow call, instead of each making its own.
    slow_call: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Answers {
    /// The logins whose last call was slow, each with its answer and the time until which that is reused.
    slow: Vec<(Login, Option<(Credentials, Instant)>)>,
    /// The user of the last answer, and since when the answers have named it.
    user: Option<(Option<String>, Instant)>,
}

impl Provider {
    pub(super) fn new(function: Box<Function>) -> Self {
        Self(Arc::new(Shared {
            function,
            answers: Mutex::default(),
            slow_call: ().into(),
        }))
    }

    /// Whether a new connection would get its credentials without a slow call.
    pub(crate) fn is_prepared(&self) -> bool {
        self.slow_logins()
            .iter()
            .all(|login| self.reusable(login).is_some())
    }

    /// Makes the slow calls that a new connection needs, so that they do not count against its time limit.
    pub(crate) async fn prepare(&self) -> Result<(), sqlx::Error> {
        let mut answers = Vec::new();
        for login in self.slow_logins() {
            answers.push(self.ask(login).await.map(drop));
        }
        // With several servers, the one that the connection needs may be any of them.
        answers.into_iter().reduce(Result::or).unwrap_or(Ok(()))
    }

    /// Stops reusing answers, because the server has refused one.
    pub(crate) fn forget(&self) {
        self.answers()
            .slow
            .iter_mut()
            .for_each(|(_, answer)| *answer = None);
    }

    /// Whether a connection of this age has logged in as an earlier user.
    #[cfg(any(feature = "mysql", feature = "postgres"))]
    pub(super) fn has_new_user(&self, age: Duration) -> bool {
        self.answers()
            .user
            .as_ref()
            .is_some_and(|(_, since)| since.elapsed() < age)
    }

    pub(super) async fn ask(&self, login: Login) -> Result<Credentials, sqlx::Error> {
        let _slow_call = match self.slow_logins().contains(&login) {
            true => Some(self.0.slow_call.lock().await),
            false => None,
        };
        if let Some(credentials) = self.reusable(&login) {
            return Ok(credentials);
        }
        let mut call = pin!(self.call(login.clone()));
        let quick = timeout(SLOW, &mut call).await.ok();
        {
            let slow = &mut self.answers().slow;
            slow.retain(|(other, _)| *other != login);
            slow.extend(quick.is_none().then(|| (login.clone(), None)));
        }
        let credentials = match quick {
            Some(answer) => answer?,
            None => call.await?,
        };
        let mut answers = self.answers();
        if let Some((_, answer)) = answers.slow.iter_mut().find(|(other, _)| *other == login) {
            *answer = Some((credentials.clone(), Instant::now() + REUSED_FOR));
        }
        if answers
            .user
            .as_ref()
            .is_none_or(|(user, _)| *user != credentials.user)
        {
            answers.user = Some((credentials.user.clone(), Instant::now()));
        }
        Ok(credentials)
    }

    fn answers(&self) -> MutexGuard<'_, Answers> {
        self.0
            .answers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn slow_logins(&self) -> Vec<Login> {
        self.answers()
            .slow
            .iter()
            .map(|(login, _)| login.clone())
            .collect()
    }

    fn reusable(&self, login: &Login) -> Option<Credentials> {
        let (credentials, until) = self
            .answers()
            .slow
            .iter()
            .find(|(other, _)| other == login)?
            .1
            .clone()?;
        (Instant::now() < until).then_some(credentials)
    }

    /// A failure counts as an I/O error, so that a relay retries as it does for an unreachable server.
    async fn call(&self, login: Login) -> Result<Credentials, sqlx::Error> {
        let answer = AssertUnwindSafe(async { (self.0.function)(login).await })
            .catch_unwind()
            .await;
        let answer = answer.unwrap_or_else(|_| Err("the function panicked".into()));
        answer.map_err(|error| {
            io::Error::other(format!("cannot get the credentials: {error}")).into()
        })
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Provider")
    }
}
