//! Builds the outbox and its connection pool from the command-line arguments.

use std::{str::FromStr as _, time::Duration};

use outbox::__private::tls_options;
use outbox::{DatabaseUrl, Outbox, OutboxBuilder};
use sqlx::{
    ConnectOptions as _, Connection as _, MySqlPool, PgPool, SqlitePool,
    mysql::{MySqlConnectOptions, MySqlPoolOptions, MySqlSslMode},
    postgres::{PgConnectOptions, PgPoolOptions, PgSslMode},
    sqlite::{SqliteConnectOptions, SqlitePoolOptions},
};

use crate::{
    args,
    credentials::PasswordSource,
    failure::{self, Failure},
    show::{safe, tell},
    url::{self, ENCODING, FORMS},
};

/// An outbox and a pool for its database. The pool connects lazily.
pub(crate) struct Database {
    pub(crate) outbox: Outbox,
    /// For the library's calls. It gets the current password for each connection.
    pub(crate) handle: DatabaseUrl,
    /// For the command's own transactions, after [`reach`](Self::reach).
    pub(crate) pool: Pool,
    password: PasswordSource,
    /// The operator's name, if one was given.
    pub(crate) operator: Option<String>,
    /// The operator's reason, and the other settings of `outbox`.
    reason: Option<String>,
    settings: OutboxBuilder,
    /// Whether the URL points to a pooler.
    #[cfg(any(feature = "relay", feature = "web"))]
    pub(crate) is_pooled: bool,
    /// May contain a password.
    pub(crate) url: String,
    /// The name of the outbox's table.
    pub(crate) table: String,
    /// The connection parameters parsed from the URL, for error messages.
    read: String,
}

pub(crate) enum Pool {
    Mysql(MySqlPool),
    Postgres(PgPool),
    /// A Postgres primary and its replicas, with the URL that lists them.
    Replicated(
        DatabaseUrl,
        #[cfg_attr(
            not(feature = "relay"),
            expect(dead_code, reason = "only a relay listens")
        )]
        String,
    ),
    Sqlite(SqlitePool),
}

/// The library's default for `max_payload`.
pub(crate) const MAX_PAYLOAD: usize = 1024 * 1024;

/// How long to wait for a connection.
const PATIENCE: Duration = Duration::from_secs(10);

fn build(settings: OutboxBuilder) -> Result<Outbox, Failure> {
    settings
        .build()
        .map_err(|error| Failure::Usage(error.to_string()))
}

impl Database {
    /// A missing SQLite file is created only if `may_be_new` is set and the URL asks for it.
    pub(crate) fn find(args: &args::Database, may_be_new: bool) -> Result<Self, Failure> {
        let mut settings = Outbox::builder().transaction_pooling(args.pooler);
        if let Some(table) = &args.table {
            settings = settings.table(table);
        }
        let outbox = build(settings.clone())?;
        let url = url::url(args.database.as_deref())?;
        let pool = Pool::of(&url, args.pooler, may_be_new)?;
        let password = PasswordSource::new(args, &url)?;
        Ok(Self {
            handle: pool.handle(&password),
            password,
            outbox,
            read: pool.read_in(&url),
            pool,
            operator: None,
            reason: None,
            settings,
            #[cfg(any(feature = "relay", feature = "web"))]
            is_pooled: args.pooler,
            url,
            table: args.table.as_deref().unwrap_or("outbox").to_owned(),
        })
    }

    /// Sets the operator name and reason for the journal.
    pub(crate) fn used_by(mut self, who: &args::Who) -> Self {
        let of_environment = || std::env::var("OUTBOX_OPERATOR").ok();
        let name = who.name.clone().or_else(of_environment);
        self.operator = name.filter(|name| !name.trim().is_empty());
        self.reason.clone_from(&who.because);
        self.signed()
    }

    /// Replaces the default limit on the size of a payload.
    pub(crate) fn with_max_payload(mut self, bytes: Option<usize>) -> Result<Self, Failure> {
        if let Some(bytes) = bytes {
            self.outbox = build(self.settings.clone().max_payload(bytes))?;
        }
        Ok(self.signed())
    }

    fn signed(mut self) -> Self {
        if let Some(name) = &self.operator {
            self.outbox = self.outbox.operated_by(name);
        }
        if let Some(reason) = &self.reason {
            self.outbox = self.outbox.because(reason);
        }
        self
    }

    /// Returns the same outbox with a new pool, whose users cannot take the connections of this one.
    #[cfg(feature = "web")]
    pub(crate) fn with_separate_pool(&self) -> Result<Self, Failure> {
        let pool = Pool::of(&self.url, self.is_pooled, false)?;
        Ok(Self {
            outbox: self.outbox.clone(),
            handle: pool.handle(&self.password),
            pool,
            password: self.password.clone(),
            operator: self.operator.clone(),
            reason: self.reason.clone(),
            settings: self.settings.clone(),
            is_pooled: self.is_pooled,
            url: self.url.clone(),
            table: self.table.clone(),
            read: self.read.clone(),
        })
    }

    /// Refuses the URL's TLS options that would have no effect. Call it before the first connection sends the password.
    pub(crate) fn check_tls(&self) -> Result<(), Failure> {
        const PLACE: &str = "the database URL";
        let ignored = tls_options::ignored(&self.url, PLACE);
        if !ignored.is_empty() {
            return Err(Failure::Usage(ignored.join("; ")));
        }
        if let Some(warning) = tls_options::warning(&self.url, PLACE) {
            tell(&format!("warning: {}", safe(&warning)));
        }
        Ok(())
    }

    /// Opens one connection directly to get the real error, because a pool would only report a timeout.
    pub(crate) async fn reach(&self) -> Result<(), Failure> {
        let is_padded = self.pool.set_password(&self.password).await?;
        let connected = async {
            match &self.pool {
                Pool::Mysql(pool) => pool.connect_options().connect().await?.close().await,
                Pool::Postgres(pool) => pool.connect_options().connect().await?.close().await,
                // The first query reports the error of each server.
                Pool::Replicated(..) => Ok(()),
                Pool::Sqlite(pool) => pool.connect_options().connect().await?.close().await,
            }
        };
        let connected = tokio::time::timeout(PATIENCE, connected).await;
        let reason = match connected {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => match (&self.pool, error.as_database_error()) {
                (Pool::Mysql(_) | Pool::Postgres(_), Some(refusal)) => {
                    let hint = if refusal.message().contains("extra_float_digits") {
                        "; add --pooler or, for PgBouncer in session mode, list the parameter in `ignore_startup_parameters`"
                    } else if is_padded {
                        "; the password begins or ends with white space, which counts as a part of it"
                    } else {
                        ""
                    };
                    return Err(Failure::Failed(format!(
                        "the server refused the connection: {}; {}{hint}",
                        refusal.message(),
                        self.read
                    )));
                }
                _ => match failure::tls_problem(&error) {
                    Some(problem) => {
                        return Err(Failure::Failed(format!("{problem}; {}", self.read)));
                    }
                    None => error.to_string(),
                },
            },
            Err(_) => format!("no answer within {PATIENCE:?}"),
        };
        let hint = match self.pool {
            Pool::Mysql(_) | Pool::Postgres(_) | Pool::Replicated(..) => {
                "check that the server is running"
            }
            Pool::Sqlite(_) => {
                "check the path; to create a new file, append `?mode=rwc` to the URL and run `outbox migrate`"
            }
        };
        Err(Failure::Failed(format!(
            "cannot connect to the database: {reason}; {}; {hint}",
            self.read
        )))
    }

    /// Checks that the tables exist and that this command supports their format.
    pub(crate) async fn check(&self) -> Result<(), Failure> {
        Ok(self.outbox.check(&self.handle).await?)
    }
}

impl Pool {
    fn of(url: &str, pooler: bool, may_be_new: bool) -> Result<Self, Failure> {
        const UNREADABLE: &str = "the database URL is invalid";
        match url.split_once(':').map_or("", |(scheme, _)| scheme) {
            "postgres" | "postgresql" if url::has_several_hosts(url) => {
                let servers =
                    outbox::connect(url).map_err(|error| Failure::Usage(error.to_string()))?;
                Ok(Self::Replicated(servers, url.to_owned()))
            }
            "postgres" | "postgresql" => {
                let options = PgConnectOptions::from_str(url)
                    .map_err(|_| Failure::Usage(format!("{UNREADABLE}; {FORMS}; {ENCODING}")))?;
                let mut options = options.application_name("outbox command");
                if pooler {
                    // PgBouncer rejects this session setting.
                    options = options.extra_float_digits(None);
                }
                let pool = PgPoolOptions::new().max_connections(2);
                let pool = pool.acquire_timeout(PATIENCE);
                Ok(Self::Postgres(pool.connect_lazy_with(options)))
            }
            "mysql" | "mariadb" => {
                let mut options = MySqlConnectOptions::from_str(url)
                    .map_err(|_| Failure::Usage(format!("{UNREADABLE}; {FORMS}; {ENCODING}")))?;
                if options.get_database().is_none() {
                    return Err(Failure::Usage(format!(
                        "the URL has no database name; {FORMS}"
                    )));
                }
                // sqlx reads PGPASSWORD by itself, but not the variable of MySQL's own clients.
                let password = std::env::var("MYSQL_PWD").unwrap_or_default();
                if !password.is_empty() && !url::has_password_before_host(url) {
                    options = options.password(&password);
                }
                let pool = MySqlPoolOptions::new().max_connections(2);
                let pool = pool.acquire_timeout(PATIENCE);
                Ok(Self::Mysql(pool.connect_lazy_with(options)))
            }
            "sqlite" => {
                let options = SqliteConnectOptions::from_str(url)
                    .map_err(|_| Failure::Usage(format!("{UNREADABLE}; {FORMS}")))?;
                let mut options =
                    outbox::__private::with_temporary_storage(options).busy_timeout(PATIENCE);
                if !may_be_new {
                    options = options.create_if_missing(false);
                }
                let pool = SqlitePoolOptions::new().max_connections(2);
                let pool = pool.acquire_timeout(PATIENCE);
                Ok(Self::Sqlite(pool.connect_lazy_with(options)))
            }
            _ => Err(Failure::Usage(format!(
                "the database URL has an unsupported scheme; {FORMS}"
            ))),
        }
    }

    fn handle(&self, source: &PasswordSource) -> DatabaseUrl {
        let source = source.clone();
        let credentials = move |login| {
            let source = source.clone();
            async move { Ok(source.credentials(&login).await?) }
        };
        match self {
            Self::Mysql(pool) => outbox::with_credentials(pool, credentials),
            Self::Postgres(pool) => outbox::with_credentials(pool, credentials),
            Self::Replicated(servers, _) => outbox::with_credentials(servers, credentials),
            Self::Sqlite(pool) => outbox::with_credentials(pool, credentials),
        }
    }

    /// Returns whether the password begins or ends with white space.
    async fn set_password(&self, source: &PasswordSource) -> Result<bool, Failure> {
        let mut is_padded = false;
        macro_rules! set {
            ($pool:expr, $options:expr, $verified:pat, $parameter:literal) => {{
                let mut options = $options;
                if source.is_cleartext && !matches!(options.get_ssl_mode(), $verified) {
                    let text = concat!(
                        "--cleartext needs verified TLS; add `",
                        $parameter,
                        "` to the URL"
                    );
                    return Err(Failure::Usage(text.to_owned()));
                }
                let secret = source.read(
                    options.get_host(),
                    options.get_port(),
                    options.get_username(),
                );
                if let Some(secret) = secret.await.map_err(Failure::Failed)? {
                    is_padded = secret.password.trim() != secret.password;
                    options = options.password(&secret.password);
                    if let Some(name) = &secret.username {
                        options = options.username(name);
                    }
                }
                $pool.set_connect_options(options);
            }};
        }
        match self {
            Self::Mysql(pool) => {
                let options = (*pool.connect_options())
                    .clone()
                    .enable_cleartext_plugin(source.is_cleartext);
                set!(
                    pool,
                    options,
                    MySqlSslMode::VerifyIdentity,
                    "ssl-mode=verify_identity"
                );
            }
            Self::Postgres(pool) => set!(
                pool,
                (*pool.connect_options()).clone(),
                PgSslMode::VerifyFull,
                "sslmode=verify-full"
            ),
            Self::Replicated(..) | Self::Sqlite(_) => {}
        }
        Ok(is_padded)
    }

    /// Describes the connection parameters in the URL, without the password.
    fn read_in(&self, url: &str) -> String {
        match self {
            Self::Mysql(_) | Self::Postgres(_) if url::may_be_cut(url) => {
                format!("the URL has an `@` after its host; {ENCODING}")
            }
            Self::Mysql(pool) => {
                let options = pool.connect_options();
                let host = match options.get_socket() {
                    Some(socket) => socket.to_string_lossy().into_owned(),
                    None => options.get_host().to_owned(),
                };
                tried(
                    &host,
                    options.get_port(),
                    options.get_database().unwrap_or_default(),
                    options.get_username(),
                )
            }
            Self::Postgres(pool) => {
                let options = pool.connect_options();
                let host = match options.get_socket() {
                    Some(socket) => socket.to_string_lossy().into_owned(),
                    None => options.get_host().to_owned(),
                };
                let user = options.get_username();
                // Postgres defaults to the database named after the user.
                let database = options.get_database().unwrap_or(user);
                tried(&host, options.get_port(), database, user)
            }
            Self::Replicated(..) => "tried several hosts".to_owned(),
            Self::Sqlite(pool) => {
                let options = pool.connect_options();
                format!("the file is {}", options.get_filename().display())
            }
        }
    }
}

fn tried(host: &str, port: u16, database: &str, user: &str) -> String {
    format!("tried host {host}, port {port}, database {database}, user {user}")
}
