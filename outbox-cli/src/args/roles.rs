//! The arguments of the commands that grant and check the privileges of database roles.

use clap::{Args as Group, ValueEnum};
use outbox::operator::Role;

/// Print the GRANT statements for a database role
///
/// Does not connect to the database; the URL only selects the SQL dialect. Run the statements as the owner of the tables.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox grants relay --to outbox_relay | psql -v ON_ERROR_STOP=1
  outbox grants application relay --to shop --inbox     a service with its own relay
  outbox grants operator auditor --to \"ann@10.0.%\"      an account of MySQL or MariaDB")]
pub(crate) struct Grants {
    /// The kinds of work that the role does
    #[arg(required = true, value_name = "KIND")]
    pub(crate) kinds: Vec<Kind>,
    /// Exact name of the database role, or `user@host` on MySQL and MariaDB
    #[arg(long, value_name = "ROLE")]
    pub(crate) to: String,
    /// Include the inbox table, which `outbox migrate --inbox` creates
    #[arg(long)]
    pub(crate) inbox: bool,
}

/// Check the database's setup, and print a fix for each problem
///
/// Looks for an unsupported engine, a read-only server, a pooler, incompatible tables, missing and excessive privileges, and too few
/// connections. Changes nothing. Connect with the URL and the role that your program uses. Exits with code 4 if it finds an error.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox doctor
  outbox doctor application relay --strict && deploy
  outbox doctor --json | jq -r '.findings[].sql[]'")]
pub(crate) struct Doctor {
    /// The kinds of work that the connected role does
    #[arg(value_name = "KIND", default_value = "relay")]
    pub(crate) kinds: Vec<Kind>,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
    /// Exit with code 4 for warnings too
    #[arg(long)]
    pub(crate) strict: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Kind {
    /// Publishes messages
    Publisher,
    /// A publisher that can read and change all messages, which MariaDB requires for dedup keys, chosen ids, generated code and other drivers than sqlx
    MariadbPublisher,
    /// Receives into the inbox
    Consumer,
    /// Publishes, cancels, reschedules, replaces and settles messages
    Application,
    /// Runs a relay
    Relay,
    /// Inspects and repairs the outbox
    Operator,
    /// Reads the journal
    Auditor,
    /// An operator that also erases personal data
    Privacy,
    /// Deletes old journal entries; add it to a relay or an operator
    JournalPurger,
}

impl From<&Kind> for Role {
    fn from(kind: &Kind) -> Self {
        match kind {
            Kind::Publisher => Self::Publisher,
            Kind::MariadbPublisher => Self::MariadbPublisher,
            Kind::Consumer => Self::Consumer,
            Kind::Application => Self::Application,
            Kind::Relay => Self::Relay,
            Kind::Operator => Self::Operator,
            Kind::Auditor => Self::Auditor,
            Kind::Privacy => Self::Privacy,
            Kind::JournalPurger => Self::JournalPurger,
        }
    }
}
