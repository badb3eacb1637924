//! Credentials that the application supplies for each new connection.

use std::{
    error::Error as StdError, fmt, io, panic::AssertUnwindSafe, pin::pin, sync::Arc, time::Duration,
};

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, join_all, select_ok},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

/// The credentials for one new connection. See [`with_credentials`](crate::with_credentials).
///
/// The default keeps the user name and the password of the database's address.
#[derive(Clone, Default)]
#[must_use]
pub struct Credentials {
    pub(in crate::store) user: Option<String>,
    pub(in crate::store) password: Option<String>,
    pub(in crate::store) is_cleartext: bool,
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

pub(in crate::store) type BoxError = Box<dyn StdError + Send + Sync>;

type Function = dyn Fn(Login) -> BoxFuture<'static, Result<Credentials, BoxError>> + Send + Sync;

/// A call that takes longer than this would delay a relay noticeably, so its answer is reused.
const SLOW: Duration = Duration::from_millis(500);

/// Within this time, a relay uses each of its connections, so one call is enough to replace them all.
const REUSED_FOR: Duration = Duration::from_secs(15);

/// The application's function.
#[derive(Clone)]
pub(crate) struct Provider(Arc<ProviderState>);

struct ProviderState {
    function: Box<Function>,
    answers: Mutex<Answers>,
}

#[derive(Default)]
struct Answers {
    logins: Vec<(Login, Speed)>,
    /// The user of the last answer, and since when the answers have named it.
    user: Option<(Option<String>, Instant)>,
}

/// How long the last call for a login took.
#[derive(Clone)]
enum Speed {
    Quick,
    Slow {
        /// The answer, and the time until which it is reused.
        answer: Option<(Credentials, Instant)>,
        /// Connections wait for one call, instead of each making its own.
        call: Arc<tokio::sync::Mutex<()>>,
    },
}

impl Speed {
    fn reusable(&self) -> Option<Credentials> {
        match self {
            Self::Slow {
                answer: Some((credentials, until)),
                ..
            } if Instant::now() < *until => Some(credentials.clone()),
            _ => None,
        }
    }
}

impl Answers {
    fn speed(&mut self, login: &Login) -> Option<&mut Speed> {
        self.logins
            .iter_mut()
            .find(|(other, _)| other == login)
            .map(|(_, speed)| speed)
    }

    fn set_speed(&mut self, login: &Login, is_slow: bool) {
        let new = if is_slow {
            Speed::Slow {
                answer: None,
                call: Arc::default(),
            }
        } else {
            Speed::Quick
        };
        match self.speed(login) {
            Some(Speed::Slow { .. }) if is_slow => {}
            Some(speed) => *speed = new,
            None => self.logins.push((login.clone(), new)),
        }
    }
}

impl Provider {
    pub(in crate::store) fn new(function: Box<Function>) -> Self {
        Self(Arc::new(ProviderState {
            function,
            answers: Mutex::default(),
        }))
    }

    /// Whether a new connection would get credentials without a slow call. One server's are enough, because the call for another may hang.
    pub(crate) fn is_prepared(&self) -> bool {
        let logins = &self.answers().logins;
        logins.is_empty()
            || logins
                .iter()
                .any(|(_, speed)| matches!(speed, Speed::Quick) || speed.reusable().is_some())
    }

    /// Makes the slow calls that a new connection needs, so that they do not count against its time limit.
    pub(crate) async fn prepare(&self) -> Result<(), sqlx::Error> {
        if self.is_prepared() {
            return Ok(());
        }
        let logins = self.answers().logins.clone();
        let (_, others) = select_ok(
            logins
                .into_iter()
                .map(|(login, _)| self.ask(login).boxed())
                .collect::<Vec<_>>(),
        )
        .await?;
        let _ = timeout(SLOW, join_all(others)).await;
        Ok(())
    }

    /// Stops reusing answers, because the server has refused one.
    pub(crate) fn forget(&self) {
        for (_, speed) in &mut self.answers().logins {
            if let Speed::Slow { answer, .. } = speed {
                *answer = None;
            }
        }
    }

    /// Whether a connection of this age has logged in as an earlier user.
    #[cfg(any(feature = "mysql", feature = "postgres"))]
    pub(in crate::store) fn has_new_user(&self, age: Duration) -> bool {
        self.answers()
            .user
            .as_ref()
            .is_some_and(|(_, since)| since.elapsed() < age)
    }

    pub(in crate::store) async fn ask(&self, login: Login) -> Result<Credentials, sqlx::Error> {
        let speed = self.answers().speed(&login).cloned();
        let _slow_call = match &speed {
            Some(Speed::Slow { call, .. }) => Some(call.lock().await),
            _ => None,
        };
        if let Some(credentials) = self
            .answers()
            .speed(&login)
            .and_then(|speed| speed.reusable())
        {
            return Ok(credentials);
        }
        let mut call = pin!(self.call(login.clone()));
        let quick = timeout(SLOW, &mut call).await.ok();
        self.answers().set_speed(&login, quick.is_none());
        let credentials = match quick {
            Some(answer) => answer?,
            None => call.await?,
        };
        let mut answers = self.answers();
        if let Some(Speed::Slow { answer, .. }) = answers.speed(&login) {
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
        self.0.answers.lock()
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
