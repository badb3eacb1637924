//! Reads what a database has done: its CPU time, its statements, and the bytes of its log.

use std::{collections::BTreeMap, error::Error, fmt, fs, ops::Sub, str::FromStr, time::Duration};

use outbox_benches::processors::{postmaster, precise_cpu_time_of_all, thread_times};
use tokio::time::sleep;

use crate::{Result, database::Session};

/// The cost of some work. A figure that does not apply is NaN.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sample {
    pub(crate) micros: f64,
    pub(crate) cpu_micros: f64,
    pub(crate) statements: f64,
    /// Of Postgres's WAL, or of InnoDB's redo log.
    pub(crate) log_bytes: f64,
    pub(crate) delay_millis: f64,
}

/// The counters are those of the whole server, which must be on this machine and have no other clients.
pub(crate) struct Meter {
    session: Session,
    /// The server's process. SQLite has none, so the processes that use the file are measured.
    processes: Vec<String>,
    /// The process of the meter's own session on Postgres, whose time is left out.
    own: String,
    /// The last known time of each thread. Threads that have ended stay here, so that the sum never falls.
    threads: BTreeMap<u32, Duration>,
    /// InnoDB cannot purge while a snapshot is open.
    pub(crate) is_under_snapshot: bool,
}

impl Meter {
    pub(crate) async fn connect(url: &str, mut processes: Vec<String>) -> Result<Self> {
        let (mut session, mut own) = (Session::connect(url).await?, 0);
        match &mut session {
            Session::Postgres(session) => {
                let prepare =
                    "CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset()";
                sqlx::raw_sql(prepare).execute(&mut *session).await?;
                processes = vec![postmaster(session).await?];
                own = sqlx::query_scalar::<_, i32>("SELECT pg_backend_pid()")
                    .fetch_one(session)
                    .await?;
            }
            Session::Mariadb(session) => {
                let file: String = sqlx::query_scalar("SELECT CAST(@@pid_file AS CHAR)")
                    .fetch_one(session)
                    .await?;
                processes = vec![fs::read_to_string(file)?.trim().to_owned()];
            }
            Session::Sqlite(_) => {}
        }
        Ok(Self {
            session,
            processes,
            own: own.to_string(),
            threads: BTreeMap::new(),
            is_under_snapshot: false,
        })
    }

    /// The counters so far. Subtract an earlier reading to get a cost.
    pub(crate) async fn read(&mut self) -> Result<Sample> {
        let cpu_micros = micros(self.cpu());
        let (statements, log_bytes) = match &mut self.session {
            Session::Postgres(session) => {
                let counters = "SELECT coalesce(sum(calls), 0)::float8, (pg_current_wal_insert_lsn() - '0/0')::float8 \
                                FROM pg_stat_statements(false)";
                sqlx::query_as(counters).fetch_one(session).await?
            }
            Session::Mariadb(session) => {
                let counters = "SHOW GLOBAL STATUS WHERE variable_name IN ('Questions', 'Innodb_os_log_written')";
                let counters: Vec<(String, String)> =
                    sqlx::query_as(counters).fetch_all(session).await?;
                let counters = BTreeMap::from_iter(counters);
                (
                    counters["Questions"].parse()?,
                    counters["Innodb_os_log_written"].parse()?,
                )
            }
            Session::Sqlite(_) => (f64::NAN, f64::NAN),
        };
        Ok(Sample {
            micros: f64::NAN,
            cpu_micros,
            statements,
            log_bytes,
            delay_millis: f64::NAN,
        })
    }

    /// Finishes the database's work for earlier writes, so that the next measurement does not pay for it.
    pub(crate) async fn settle(&mut self) -> Result {
        let statements: &[_] = self.session.pick(
            &["VACUUM ANALYZE", "CHECKPOINT"],
            &[],
            &["PRAGMA wal_checkpoint(TRUNCATE)"],
        );
        for statement in statements {
            self.session.execute(statement).await?;
        }
        self.wait_until_idle().await
    }

    /// Waits until InnoDB has purged the deleted rows, and the server uses less than 2 % of a processor.
    pub(crate) async fn wait_until_idle(&mut self) -> Result {
        const SLICE: Duration = Duration::from_millis(50);
        match self.session {
            Session::Sqlite(_) => return Ok(()),
            Session::Mariadb(_) if !self.is_under_snapshot => {
                // MySQL has no such variable, and skips the comment.
                self.session
                    .execute("SET @purged = 1 /*M!, GLOBAL innodb_max_purge_lag_wait = 0 */")
                    .await?;
            }
            _ => {}
        }
        loop {
            let before = self.cpu();
            sleep(SLICE).await;
            if self.cpu().saturating_sub(before) < SLICE / 50 {
                return Ok(());
            }
        }
    }

    fn cpu(&mut self) -> Duration {
        if let Session::Postgres(_) = self.session {
            return precise_cpu_time_of_all(&self.processes[0], &self.own);
        }
        self.threads.extend(
            self.processes
                .iter()
                .flat_map(|process| thread_times(process)),
        );
        self.threads.values().sum()
    }
}

pub(crate) fn micros(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e6
}

impl Sample {
    pub(crate) const FIGURES: usize = 5;

    pub(crate) fn figures(self) -> [f64; Self::FIGURES] {
        [
            self.micros,
            self.cpu_micros,
            self.statements,
            self.log_bytes,
            self.delay_millis,
        ]
    }

    fn from_figures(
        [micros, cpu_micros, statements, log_bytes, delay_millis]: [f64; Self::FIGURES],
    ) -> Self {
        Self {
            micros,
            cpu_micros,
            statements,
            log_bytes,
            delay_millis,
        }
    }

    pub(crate) fn per(self, deliveries: u64) -> Self {
        Self {
            delay_millis: self.delay_millis,
            ..Self::from_figures(self.figures().map(|figure| figure / deliveries as f64))
        }
    }
}

/// Subtracts the costs, and keeps the delay.
impl Sub for Sample {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            micros: self.micros - other.micros,
            cpu_micros: self.cpu_micros - other.cpu_micros,
            statements: self.statements - other.statements,
            log_bytes: self.log_bytes - other.log_bytes,
            delay_millis: self.delay_millis,
        }
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.figures().map(|figure| figure.to_string()).join(" "))
    }
}

impl FromStr for Sample {
    type Err = Box<dyn Error + Send + Sync>;

    fn from_str(line: &str) -> Result<Self> {
        let figures = line.split_whitespace().map(|figure| Ok(figure.parse()?));
        let figures: Vec<f64> = figures.collect::<Result<_>>()?;
        Ok(Self::from_figures(figures[..].try_into()?))
    }
}
