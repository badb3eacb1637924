//! The arguments of `outbox generate`.

use std::path::PathBuf;

use clap::{Args as Group, ValueEnum};

/// Generate a typed publisher for TypeScript or Python
///
/// Writes one file that needs no package at run time. It has the types of the messages, their validation, publishing in your
/// transaction, parsing, the inbox, and the check of a webhook's signature. Needs no database. Use --table if your table is not named
/// `outbox`.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox generate typescript schemas --out src/outbox.ts
  outbox generate python schemas --out shop/outbox.py --dialect postgres,sqlite --check

Exit codes:
  0  the file is written, or is up to date
  1  the file can't be written, or --check found that it is out of date
  2  invalid arguments, or a schema that is invalid or can't be generated")]
pub(crate) struct Generate {
    /// Language of the generated file
    pub(crate) language: Language,
    /// Schema files, or folders that contain them
    #[arg(required = true)]
    pub(crate) schemas: Vec<PathBuf>,
    /// File to write
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Write nothing, and fail if the file is missing or out of date
    #[arg(long)]
    pub(crate) check: bool,
    /// Databases to publish to; `mysql` includes MariaDB
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        default_value = "postgres"
    )]
    pub(crate) dialect: Vec<Dialect>,
    /// Leave out these topics, or single versions such as orders.placed/v1
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    pub(crate) skip: Vec<String>,
    /// Size limit of a payload
    #[arg(long, value_name = "BYTES", default_value_t = 1024 * 1024, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_payload: u32,
    /// Do not notify relays on Postgres, so that messages wait for the next poll
    #[arg(long)]
    pub(crate) no_wake: bool,
    /// Insert messages as already delivered, because change data capture reads them instead of a relay
    #[arg(long)]
    pub(crate) captured: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Language {
    Typescript,
    Python,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Dialect {
    Postgres,
    Mysql,
    Sqlite,
}
