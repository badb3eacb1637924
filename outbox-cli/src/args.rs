//! The command line.

mod dead;
mod id;
mod look;
mod time;

use std::{path::PathBuf, time::Duration};

use clap::{Args as Group, Parser, Subcommand};
use uuid::Uuid;

pub(crate) use self::{
    dead::{Dead, Discard, Filter, List, Reasons, Redrive, Show},
    look::{Erase, Find, Journal, Story},
};

/// See what is stuck in an outbox, and why, and let it go.
#[derive(Debug, Parser)]
#[command(
    name = "outbox",
    version,
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "\
The database's URL comes from --database, or else from OUTBOX_DATABASE_URL or DATABASE_URL in
the environment: postgres://user@host/database, mysql://user@host/database (MariaDB as well) or
sqlite:path/to/file. A password belongs into the environment (in the URL there, in PGPASSWORD for
Postgres, or in MYSQL_PWD for MySQL); it is never printed.

Messages of a topic are stuck?
  outbox stats                                  how many wait, since when, and who serves them
  outbox dead reasons --topic orders.placed     why they are dead, and how many for each reason
  outbox dead list --topic orders.placed        which they are
  outbox show ID                                the story of one message, whatever its state
Once the cause is fixed, redrive the messages that it killed:
  outbox dead redrive --topic orders.placed --error timeout

Exit codes:
  0  done
  1  database error, or tables that this build can't use
  2  invalid arguments, or not confirmed
  3  no matching message, or none in the state that the command needs"
)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) database: Database,
    #[command(flatten)]
    pub(crate) who: Who,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Where the outbox is.
#[derive(Debug, Group)]
#[command(next_help_heading = "Where the outbox is")]
pub(crate) struct Database {
    /// The database's URL, without a password [env: OUTBOX_DATABASE_URL, DATABASE_URL]
    #[arg(long, global = true, value_name = "URL")]
    pub(crate) database: Option<String>,
    /// The outbox's table, as `table` or `schema.table` [default: outbox]
    #[arg(long, global = true, value_name = "TABLE")]
    pub(crate) table: Option<String>,
    /// The URL is that of a pooler in transaction mode, such as PgBouncer
    #[arg(long, global = true)]
    pub(crate) pooler: bool,
}

/// Who changes something, for the journal.
#[derive(Debug, Group)]
#[command(next_help_heading = "Who does it")]
pub(crate) struct Who {
    /// Your name: what you change stands in the journal under it, or is not done [env: OUTBOX_OPERATOR]
    #[arg(long = "as", global = true, value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Why you do it, for the journal
    #[arg(long, global = true, value_name = "TEXT")]
    pub(crate) because: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Migrate(Migrate),
    Stats(Stats),
    Show(Story),
    Find(Find),
    #[command(subcommand)]
    Dead(Dead),
    Cancel(Cancel),
    Reschedule(Reschedule),
    Purge(Purge),
    Pause(Pause),
    Resume(Resume),
    Adopt(Adopt),
    Keys(Keys),
    PassOver(PassOver),
    Unorder(Unorder),
    Subscribers(Subscribers),
    Unsubscribe(Unsubscribe),
    Replay(Replay),
    Journal(Journal),
    Erase(Erase),
    Web(Web),
    PlainSql(PlainSql),
    Relay(Relay),
}

/// Create or update the outbox's tables
///
/// All in one transaction, or nothing. Any number of these may run at once, and so may relays and publishers.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox migrate
  outbox migrate --check && deploy
  outbox migrate --print --from 1 | psql        what brings version 1 up to date, by hand")]
pub(crate) struct Migrate {
    /// Only say whether the tables are of a version that this command can use; exit code 1 if not
    #[arg(long, conflicts_with = "print")]
    pub(crate) check: bool,
    /// Only print the SQL; nothing is asked of the database
    #[arg(long)]
    pub(crate) print: bool,
    /// Only print what comes after this version
    #[arg(long, requires = "print", value_name = "VERSION", default_value_t = 0)]
    pub(crate) from: u32,
    /// The table of the inbox instead, for messages that come from elsewhere
    #[arg(long, conflicts_with_all = ["check", "from"])]
    pub(crate) inbox: bool,
}

/// Show how many messages wait, run, are kept and are dead
///
/// Per topic and version: due (their time has come), scheduled (delayed, or in backoff), processing, delivered (and
/// kept), dead, and for how long the oldest due one has been due. Then the relays that were seen within the
/// last 30 s.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox stats
  outbox stats --watch 5
  outbox stats --json | jq '.routes[] | select(.unrouted)'
  outbox stats --prometheus > outbox.prom.new && mv outbox.prom.new outbox.prom || rm -f outbox.prom")]
pub(crate) struct Stats {
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
    /// Print what Prometheus reads: the library's gauges, such as for the textfile collector of node_exporter
    #[arg(long, conflicts_with_all = ["json", "watch"])]
    pub(crate) prometheus: bool,
    /// Print it again every so many seconds
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) watch: Option<u64>,
    /// Count all rows, not only up to 10,000 of a topic and state
    #[arg(long)]
    pub(crate) exact: bool,
}

/// Delete a message that still waits
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox cancel 01890a5d-ac96-774b-bcce-b302099a8057
  outbox cancel --topic reminders.due --dedup-key inv-42")]
pub(crate) struct Cancel {
    #[command(flatten)]
    pub(crate) message: Which,
}

/// Make a message that still waits due at another time
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox reschedule 01890a5d-ac96-774b-bcce-b302099a8057 --now      ends a backoff, too
  outbox reschedule --topic reminders.due --dedup-key inv-42 --in 2h")]
pub(crate) struct Reschedule {
    #[command(flatten)]
    pub(crate) message: Which,
    #[command(flatten)]
    pub(crate) when: When,
}

/// When a message becomes due
#[derive(Debug, Group)]
#[group(required = true, multiple = false)]
pub(crate) struct When {
    /// So long from now
    #[arg(long, value_name = "TIME", value_parser = time::length)]
    pub(crate) r#in: Option<Duration>,
    /// At once
    #[arg(long)]
    pub(crate) now: bool,
}

/// Which message
#[derive(Debug, Group)]
#[group(required = true, multiple = true)]
pub(crate) struct Which {
    /// The message's id
    #[arg(value_parser = id::of_waiting, conflicts_with_all = ["topic", "dedup_key"])]
    pub(crate) id: Option<Uuid>,
    /// The message's topic, for --dedup-key
    #[arg(long, requires = "dedup_key")]
    pub(crate) topic: Option<String>,
    /// The key by which it was published only once
    #[arg(long, value_name = "KEY", requires = "topic")]
    pub(crate) dedup_key: Option<String>,
}

/// How a change of many messages is made
#[derive(Debug, Clone, Group)]
#[command(next_help_heading = "How")]
pub(crate) struct How {
    /// At most so many
    #[arg(long)]
    pub(crate) limit: Option<u64>,
    /// At most so many a second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) per_second: Option<u32>,
    /// Only say how many it would be
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Don't ask before many are changed
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// Delete rows that settled long ago
///
/// Rows that wait or run are never touched.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox purge --delivered 7d --dry-run
  outbox purge --delivered 1d --topic orders.placed
  outbox purge --delivered 7d --dead 90d --yes")]
pub(crate) struct Purge {
    #[command(flatten)]
    pub(crate) what: Settled,
    /// Only of this topic
    #[arg(long)]
    pub(crate) topic: Option<String>,
    #[command(flatten)]
    pub(crate) how: How,
}

/// What is old enough
#[derive(Debug, Group)]
#[group(required = true, multiple = true)]
pub(crate) struct Settled {
    /// What was delivered so long ago or longer, and kept
    #[arg(long, value_name = "AGE", value_parser = time::length)]
    pub(crate) delivered: Option<Duration>,
    /// Dead letters that died so long ago or longer
    #[arg(long, value_name = "AGE", value_parser = time::length)]
    pub(crate) dead: Option<Duration>,
    /// Notes on what was discarded so long ago or longer, of all topics: not together with --topic
    #[arg(long, value_name = "AGE", value_parser = time::length, conflicts_with = "topic")]
    pub(crate) discarded: Option<Duration>,
    /// Entries of the journal that were written so long ago or longer
    #[arg(long, value_name = "AGE", value_parser = time::length, conflicts_with = "topic")]
    pub(crate) journal: Option<Duration>,
    /// What the consumers of the inbox handled so long ago or longer: if it comes again, it is handled again
    #[arg(long, value_name = "AGE", value_parser = time::length, conflicts_with = "topic")]
    pub(crate) inbox: Option<Duration>,
}

/// Have no relay claim messages of a topic
///
/// Each relay follows within one of its poll intervals; what it has by then it delivers. Messages can be
/// published all the same, and wait.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox pause orders.placed --reason 'a bad release'
  outbox pause --all --reason 'release 42'")]
pub(crate) struct Pause {
    #[command(flatten)]
    pub(crate) what: Topics,
    /// Why; `outbox stats` shows it
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

/// End a pause
///
/// Relays go on with the topic within one of their poll intervals. What was paused by its name does not go on with --all.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox resume orders.placed
  outbox resume --all")]
pub(crate) struct Resume {
    #[command(flatten)]
    pub(crate) what: Topics,
}

/// One topic, or all of them
#[derive(Debug, Group)]
#[group(required = true, multiple = false)]
pub(crate) struct Topics {
    /// The topic
    pub(crate) topic: Option<String>,
    /// All topics, those that get their first message later as well
    #[arg(long)]
    pub(crate) all: bool,
}

/// Give the tables to an environment, whose relays then deliver
///
/// Relays that have a name, by OUTBOX_ENVIRONMENT or in their code, leave the tables of another environment alone: a restored copy
/// does not send. Those that wait are delivered once the tables are adopted, so look at them first.
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox adopt staging")]
pub(crate) struct Adopt {
    /// The environment's name
    pub(crate) environment: String,
    /// Don't ask before messages are delivered
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// Show which keys of an ordered topic are held up, and why
///
/// A message that failed holds up the next ones of its key: until it is handled, or, once it is dead, until it is
/// redriven, discarded or passed over.
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox keys accounts.changed")]
pub(crate) struct Keys {
    /// The topic
    pub(crate) topic: String,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Let a key of an ordered topic go on behind its dead letter
///
/// The dead letter stays one, and can be redriven later: then it comes after those that were handled meanwhile.
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox pass-over accounts.changed 42")]
pub(crate) struct PassOver {
    /// The topic
    pub(crate) topic: String,
    /// The key
    pub(crate) key: String,
}

/// Take the order from the messages of a topic that wait, for relays that know of none
///
/// For a rollback to relays of version 0.1. Stop the newer ones first, which would order them again.
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox unorder accounts.changed")]
pub(crate) struct Unorder {
    /// The topic
    pub(crate) topic: String,
}

/// Show who subscribes to which topics
///
/// Where a topic has several subscribers, each has its messages for itself, as the topic `orders.placed@mailer`. The handler
/// without a name has `orders.placed@`.
#[derive(Debug, Group)]
pub(crate) struct Subscribers {
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// End a subscription for good, or hand it over to a new name
///
/// The messages that wait for the subscriber are deleted, unless another one gets them. A service that still has the handler
/// subscribes again when it starts.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox unsubscribe orders.placed@search --dry-run
  outbox unsubscribe orders.placed@search --to finder     it has a new name
  outbox unsubscribe orders.placed --all                  before you go back to relays of version 0.1")]
pub(crate) struct Unsubscribe {
    /// The subscriber, as `topic@name`; with --all the topic
    #[arg(value_name = "TOPIC@NAME")]
    pub(crate) subscriber: String,
    /// Hand all that it has over to this name
    #[arg(long, value_name = "NAME", conflicts_with = "all")]
    pub(crate) to: Option<String>,
    /// End all subscriptions to the topic: what waits for the handler without a name goes back to it
    #[arg(long)]
    pub(crate) all: bool,
    /// Only say how many messages it would be
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Don't ask before messages are deleted or moved
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// Give a subscriber again what is still kept of its topic
///
/// Each message once: what was delivered and kept, what is dead, and what still waits for others. What the subscriber has yet to
/// handle it does not get twice. Ctrl-C stops it; what was given by then stays.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox replay orders.placed --to search --since 30d --dry-run
  outbox replay orders.placed --to search --since 30d --per-second 500")]
pub(crate) struct Replay {
    /// The topic
    pub(crate) topic: String,
    /// The subscriber's name
    #[arg(long, value_name = "NAME")]
    pub(crate) to: String,
    /// Only what was published so long ago or later
    #[arg(long, value_name = "AGE", value_parser = time::length)]
    pub(crate) since: Duration,
    #[command(flatten)]
    pub(crate) how: How,
}

/// Serve the page on which all of this can be seen and done, for you alone
///
/// It listens on this machine only, and prints its address with a secret. A team mounts the crate `outbox-web` in a service,
/// behind its login.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox --as ann web
  outbox --as ann web --port 8080")]
pub(crate) struct Web {
    /// The port [default: any free one]
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(crate) port: u16,
}

/// Print the SQL by which a program in any language publishes
///
/// Nothing is asked of the database. What else a row may have stands in the library's page `plain_sql`.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox plain-sql
  outbox plain-sql --table msg.outbox")]
pub(crate) struct PlainSql {}

/// Forward messages to brokers, as a file says
///
/// For services in any language: what they publish by SQL goes to Kafka, NATS, RabbitMQ, Redis, SNS, SQS or webhooks,
/// without a program of yours. Ends at Ctrl-C or SIGTERM, once what is under way has its answer.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox relay --config outbox.toml --dry-run   what would go where
  outbox relay --config outbox.toml

A file:
  [forward]
  \"orders.*\" = \"kafka.events\"

  [kafka.events]
  config.bootstrap.servers = \"kafka:9092\"
  config.sasl.password = \"${KAFKA_PASSWORD}\"    # from the environment")]
pub(crate) struct Relay {
    /// What goes where
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// Only say what would go where; nothing is sent
    #[arg(long)]
    pub(crate) dry_run: bool,
}
