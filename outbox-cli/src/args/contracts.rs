//! The arguments of the commands that write and read service files.

use std::path::PathBuf;

use clap::{ArgGroup, Args as Group};

/// Write the service file of a service in another language, or of a ready-made relay
///
/// `outbox check` and `outbox catalogue` read the file. Each PATH is a schema file, or a folder that contains them. Needs no database,
/// and none of the relay's secrets.
#[derive(Debug, Group)]
#[command(
    group = ArgGroup::new("contents").required(true).multiple(true),
    after_help = "\
Examples:
  outbox describe orders --publishes schemas --relay outbox.toml --out service.json
  outbox describe mailer --handles schemas --out service.json --check
  outbox describe orders-relay --relay outbox.toml --outbox-of orders --out relay.json

Exit codes:
  0  the file is written, or is up to date
  1  the file can't be written, or --check found that it is out of date
  2  invalid arguments, or an invalid file"
)]
pub(crate) struct Describe {
    /// Name of the service, which all its builds share
    pub(crate) name: String,
    /// Messages that the service publishes
    #[arg(long, value_name = "PATH", num_args = 1.., group = "contents")]
    pub(crate) publishes: Vec<PathBuf>,
    /// Messages that the service gets from a webhook or a broker
    #[arg(long, value_name = "PATH", num_args = 1.., group = "contents")]
    pub(crate) handles: Vec<PathBuf>,
    /// Topics that a program without a service file publishes or forwards
    #[arg(long, value_name = "TOPICS", value_delimiter = ',')]
    pub(crate) external: Vec<String>,
    /// TOML file of the `outbox relay` that runs on the service's table
    #[arg(long, value_name = "FILE", group = "contents")]
    pub(crate) relay: Option<PathBuf>,
    /// Schemas that the relay gets with --schemas
    #[arg(long, value_name = "PATH", num_args = 1.., requires = "relay")]
    pub(crate) relay_schemas: Vec<PathBuf>,
    /// Other services that publish into the relay's table
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "relay")]
    pub(crate) outbox_of: Vec<String>,
    /// File to write
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Write nothing, and fail if the file is missing or out of date
    #[arg(long)]
    pub(crate) check: bool,
}

/// Check whether a build can be deployed without breaking other services
///
/// Compares the build's service file with the files of the deployed builds, including the service's own. `outbox describe` writes
/// the file, or in Rust a test with `outbox::schema::Service`. Only --live needs a database. The file `service.allowed` beside
/// `service.json` lists the ids of the findings that you accept.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox check schemas/service.json --against ../deployed
  outbox check schemas/service.json --against ../deployed --expect billing,mailer --live

Exit codes:
  0  the deploy is safe
  1  database error
  2  invalid arguments, or an invalid file
  4  the deploy would break something
  5  unknown, for example because a file is missing")]
pub(crate) struct Check {
    /// Service file of the build that you want to deploy
    pub(crate) file: PathBuf,
    /// Service files of the deployed builds, or folders that contain them
    #[arg(long, value_name = "PATH", num_args = 0..)]
    pub(crate) against: Option<Vec<PathBuf>>,
    /// Also check against the running relays and the stored messages in the service's database
    #[arg(long)]
    pub(crate) live: bool,
    /// Services that must have a file; without one, the verdict is unknown
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub(crate) expect: Vec<String>,
    /// The service has no deployed build yet
    #[arg(long)]
    pub(crate) first_deploy: bool,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Write a catalogue of the messages of all services
///
/// Writes index.html, a static page with a diagram of each topic's publishers and readers, and asyncapi.json. Needs no database.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox catalogue ../deployed --out site --title Shop")]
pub(crate) struct Catalogue {
    /// Service files, or folders that contain them
    #[arg(required = true, value_name = "PATH")]
    pub(crate) files: Vec<PathBuf>,
    /// Folder in which to write the two files
    #[arg(long, value_name = "FOLDER")]
    pub(crate) out: PathBuf,
    /// Title of the page and of the document
    #[arg(long, default_value = "Messages")]
    pub(crate) title: String,
    /// Version in the AsyncAPI document's `info`
    #[arg(long, value_name = "VERSION", default_value = "1.0.0")]
    pub(crate) api_version: String,
}
