//! The arguments of `outbox migrate`.

use clap::{Args as Group, ValueEnum};

/// Create or update the outbox's tables
///
/// You can run several migrations at once, and while publishers are running. If a migration is interrupted, run it again to finish it.
///
/// An upgrade from table format 7 or earlier stops the relays of those formats. It starts a transition, during which their publishers
/// keep working. End the transition once you have updated them all.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox migrate
  outbox migrate --check && deploy
  outbox migrate --print --for sqlx > migrations/0007_outbox.sql
  outbox migrate --print --for psql --from 6 | psql    upgrade from table format 6 manually
  outbox migrate --end-transition                      once every program is updated")]
pub(crate) struct Migrate {
    /// Only check that this command supports the table format; exit with code 1 if it does not
    #[arg(long, conflicts_with = "print")]
    pub(crate) check: bool,
    /// Print the SQL without connecting to the database
    #[arg(long)]
    pub(crate) print: bool,
    /// With --print, print for this tool, with a lock timeout; a new database gets its tables directly
    #[arg(
        long = "for",
        requires = "print",
        conflicts_with = "check",
        value_name = "TOOL"
    )]
    pub(crate) tool: Option<Tool>,
    /// With --print, print the upgrade from table format N; 0 means a new database
    #[arg(long, requires = "print", value_name = "N", default_value_t = 0)]
    pub(crate) from: u32,
    /// With --for and --from, end the upgrade at table format N
    #[arg(long, requires = "tool", value_name = "N", conflicts_with_all = ["check", "inbox", "end_transition", "down", "take_over"])]
    pub(crate) to: Option<u32>,
    /// Create the inbox table instead, which deduplicates messages from other services
    #[arg(long, conflicts_with_all = ["check", "from"])]
    pub(crate) inbox: bool,
    /// End the transition, after which publishers of older table formats no longer work
    #[arg(long, conflicts_with_all = ["check", "from", "inbox"])]
    pub(crate) end_transition: bool,
    /// With --print, print the script that takes the tables back to format 6
    #[arg(long, requires = "print", conflicts_with_all = ["check", "from", "inbox", "end_transition"])]
    pub(crate) down: bool,
    /// With --for, print the script that moves the unsent rows of your own outbox table
    #[arg(long, requires = "tool", value_name = "TABLE", conflicts_with_all = ["check", "from", "inbox", "end_transition", "down"])]
    pub(crate) take_over: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tool {
    /// A file for `sqlx migrate`
    Sqlx,
    /// A versioned migration for Flyway
    Flyway,
    /// Python to append to a new revision
    Alembic,
    /// Python to append to an empty migration
    Django,
    /// One transaction for each table format; stops at the first error
    Psql,
    /// SQL for any tool or client that runs a file in one transaction
    Plain,
}
