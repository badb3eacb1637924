//! The command-line arguments. Clap shows the doc comments in this module as help.

mod cancel;
mod contracts;
mod dead;
pub(crate) mod generate;
pub(crate) mod help;
mod id;
mod install;
mod look;
#[cfg(test)]
mod manual;
mod migrate;
mod reschedule;
mod roles;
mod web;

use std::{path::PathBuf, time::Duration};

use clap::{Args as Group, Parser, Subcommand};
use outbox_text::parse;

pub(crate) use self::{
    cancel::Cancel,
    contracts::{Catalogue, Check, Describe},
    dead::{Add, Dead, Discard, Export, Filter, List, Reasons, Redrive, Show},
    install::{Completions, ManPages},
    look::{Erase, Find, Journal, Story},
    migrate::{Migrate, Tool},
    reschedule::Reschedule,
    roles::{Doctor, Grants},
    web::Web,
};

/// Inspect and operate a transactional outbox.
#[derive(Debug, Parser)]
#[command(
    name = "outbox",
    version,
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "\
The database URL comes from --database, OUTBOX_DATABASE_URL or DATABASE_URL, in that order. Use
postgres://user@host/database, mysql://user@host/database (also for MariaDB) or sqlite:path/to/file.
Pass the password through the environment: in the URL variable, in PGPASSWORD for Postgres, or in
MYSQL_PWD for MySQL. The password is never printed.

If messages of a topic are stuck:
  outbox stats                                  show the backlog, its age, and the live relays
  outbox dead reasons --topic orders.placed     count dead letters by error
  outbox dead list --topic orders.placed        list the dead letters
  outbox show ID                                show the history of one message, in any state
After you fix the cause, redrive the affected dead letters:
  outbox dead redrive --topic orders.placed --error timeout

Exit codes:
  0  success
  1  database error, or missing or incompatible tables
  2  invalid arguments, or the change was not confirmed
  3  no matching message, or the message is not in the required state
  4  `check` found that the deploy would break something, or `doctor` found an error
  5  `check` could not determine whether the deploy is safe
  6  a bulk change left locked messages, or `erase` left messages that have the key"
)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) database: Database,
    #[command(flatten)]
    pub(crate) who: Who,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The database and table of the outbox.
#[derive(Debug, Group)]
#[command(next_help_heading = "Database options")]
pub(crate) struct Database {
    /// Database URL, without a password [env: OUTBOX_DATABASE_URL, DATABASE_URL]
    #[arg(long, global = true, value_name = "URL")]
    pub(crate) database: Option<String>,
    /// Outbox table, as `table` or `schema.table` [env: OUTBOX_TABLE] [default: outbox]
    #[arg(long, global = true, value_name = "TABLE")]
    pub(crate) table: Option<String>,
    /// Set this if the URL points to a transaction-mode pooler, such as PgBouncer
    #[arg(long, global = true)]
    pub(crate) pooler: bool,
    /// Read the password from this file, for each connection
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        conflicts_with = "password_command"
    )]
    pub(crate) password_file: Option<PathBuf>,
    /// Run this program, without a shell, for each connection's password
    #[arg(long, global = true, value_name = "CMD")]
    pub(crate) password_command: Option<String>,
    /// Send the password in cleartext, as tokens need; requires verified TLS
    #[arg(long, global = true)]
    pub(crate) cleartext: bool,
}

/// The operator name and reason that the journal records.
#[derive(Debug, Group)]
#[command(next_help_heading = "Journal options")]
pub(crate) struct Who {
    /// Operator name to record in the journal. With a name set, a change fails if its journal entry cannot be written [env:
    /// OUTBOX_OPERATOR]
    #[arg(long = "as", global = true, value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Reason to record in the journal
    #[arg(long, global = true, value_name = "TEXT")]
    pub(crate) because: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Migrate(Migrate),
    Grants(Grants),
    Doctor(Doctor),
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
    Ungroup(Ungroup),
    Services(Services),
    Subscribers(Subscribers),
    Unsubscribe(Unsubscribe),
    Replay(Replay),
    Journal(Journal),
    Erase(Erase),
    Describe(Describe),
    Check(Check),
    Catalogue(Catalogue),
    Generate(generate::Generate),
    Web(Web),
    PlainSql(PlainSql),
    Relay(Relay),
    Completions(Completions),
    #[command(hide = true)]
    ManPages(ManPages),
}

/// Show problems, message counts by topic and state, and the live relays
///
/// Begins with the problems, most severe first, and what to do about them. For each topic and version, it then shows how many messages are
/// due, delayed, running, kept (after delivery), dead, failing and postponed, and how long the oldest due message has been due. It ends
/// with the relays seen in the last 30 s.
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
    /// Print the library's gauges in Prometheus text format, for example for the textfile collector of node_exporter
    #[arg(long, conflicts_with_all = ["json", "watch"])]
    pub(crate) prometheus: bool,
    /// Refresh the output at this interval
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) watch: Option<u64>,
    /// Count all rows, instead of stopping at 10,000 per topic and state
    #[arg(long)]
    pub(crate) exact: bool,
}

/// Options of a bulk change
#[derive(Debug, Clone, Group)]
#[command(next_help_heading = "Execution options")]
pub(crate) struct How {
    /// Change at most this many messages
    #[arg(long)]
    pub(crate) limit: Option<u64>,
    /// Change at most N messages per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) per_second: Option<u32>,
    /// Report how many messages would be affected, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// Delete old delivered messages, dead letters and other records
///
/// Pending and in-flight messages are never deleted.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox purge --delivered 7d --dry-run
  outbox purge --delivered 1d --topic orders.placed
  outbox purge --delivered 7d --dead 90d --yes")]
pub(crate) struct Purge {
    #[command(flatten)]
    pub(crate) what: Settled,
    /// Only messages of this topic
    #[arg(long)]
    pub(crate) topic: Option<String>,
    #[command(flatten)]
    pub(crate) how: How,
}

/// The kinds of rows to purge, each with its minimum age
#[derive(Debug, Group)]
#[group(required = true, multiple = true)]
pub(crate) struct Settled {
    /// Delete retained messages that were delivered at least AGE ago
    #[arg(long, value_name = "AGE", value_parser = parse::duration)]
    pub(crate) delivered: Option<Duration>,
    /// Delete messages that were dead-lettered at least AGE ago
    #[arg(long, value_name = "AGE", value_parser = parse::duration)]
    pub(crate) dead: Option<Duration>,
    /// Delete the records of messages discarded at least AGE ago. Applies to all topics, so it cannot be combined with --topic
    #[arg(long, value_name = "AGE", value_parser = parse::duration, conflicts_with = "topic")]
    pub(crate) discarded: Option<Duration>,
    /// Delete journal entries written at least AGE ago
    #[arg(long, value_name = "AGE", value_parser = parse::duration, conflicts_with = "topic")]
    pub(crate) journal: Option<Duration>,
    /// Delete the inbox entries of messages handled at least AGE ago. If such a message arrives again, it is handled again
    #[arg(long, value_name = "AGE", value_parser = parse::duration, conflicts_with = "topic")]
    pub(crate) inbox: Option<Duration>,
}

/// Stop relays from claiming messages of a topic
///
/// Each relay notices the pause within one poll interval, and still delivers the messages that it has claimed by then. You can keep
/// publishing to a paused topic; the messages wait until you resume it. The pause includes the topic's present and future subscribers.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox pause orders.placed --reason \"a bad release\"
  outbox pause --all --reason \"release 42\"")]
pub(crate) struct Pause {
    #[command(flatten)]
    pub(crate) what: Topics,
    /// Reason for the pause, shown by `outbox stats`
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

/// Resume a paused topic
///
/// Relays resume the topic within one poll interval. Resuming a topic also ends the pauses of its subscribers; to resume only one,
/// name it as TOPIC@NAME. --all only undoes `outbox pause --all`: topics that you paused by name stay paused.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox resume orders.placed
  outbox resume --all")]
pub(crate) struct Resume {
    #[command(flatten)]
    pub(crate) what: Topics,
}

/// One topic, or all topics
#[derive(Debug, Group)]
#[group(required = true, multiple = false)]
pub(crate) struct Topics {
    /// A topic, a subscriber as TOPIC@NAME, or a subscriber on several topics, such as 'orders.*@mailer'
    pub(crate) topic: Option<String>,
    /// The pause of all topics, including those that have no messages yet
    #[arg(long)]
    pub(crate) all: bool,
}

/// Assign the tables to an environment, so that its relays deliver from them
///
/// A relay that has an environment name (from OUTBOX_ENVIRONMENT or its code) does not deliver from tables that belong to another
/// environment. This keeps a restored copy of a database from sending messages. Pending messages are delivered as soon as you adopt
/// the tables, so review them first.
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox adopt staging")]
pub(crate) struct Adopt {
    /// Environment name
    pub(crate) environment: String,
    /// Do not ask for confirmation when messages are pending
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// Show the blocked keys of an ordered topic, and why they are blocked
///
/// A failed message blocks the later messages of its key until it is handled. If it is dead-lettered, the key stays blocked until you
/// redrive, discard or skip it (`outbox pass-over`).
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox keys accounts.changed")]
pub(crate) struct Keys {
    /// Topic name
    pub(crate) topic: String,
    /// Show the next 100 keys
    #[arg(long, value_name = "CURSOR", conflicts_with = "json")]
    pub(crate) after: Option<outbox::operator::BlockedKeysCursor>,
    /// Print all keys as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// Skip the dead letter that blocks a key of an ordered topic
///
/// The skipped message remains a dead letter. If you redrive it later, it is delivered after the messages that were handled in the
/// meantime.
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox pass-over accounts.changed 42")]
pub(crate) struct PassOver {
    /// Topic name
    pub(crate) topic: String,
    /// The blocked key
    #[arg(allow_hyphen_values = true)]
    pub(crate) key: String,
}

/// Make a topic's waiting messages unordered
///
/// Use this when you remove `ordered` from a message type, because a relay without it cannot deliver the messages that were published
/// as ordered. First stop the publishers and relays that still have `ordered`. The change includes the topic's subscribers; to change
/// only one, pass a name such as `accounts.changed@audit`.
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox unorder accounts.changed")]
pub(crate) struct Unorder {
    /// Topic name
    pub(crate) topic: String,
}

/// Take a topic out of its order group
///
/// The topic stays ordered by itself. Run this before you start relays whose message type has another group or none, because they
/// refuse to start otherwise.
#[derive(Debug, Group)]
#[command(after_help = "Example: outbox ungroup orders.cancelled")]
pub(crate) struct Ungroup {
    /// Topic name
    pub(crate) topic: String,
}

/// List the services and what they read, or forget a retired one
///
/// A relay records its service's topics when it starts, and they stay recorded while it is stopped. No other service can take them
/// without `shares_with`. --forget frees them. It changes no message, and ends no subscription.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox services
  outbox services --forget shop              the service is retired
  outbox services --forget shop 'orders.*'   it has handed these topics over")]
pub(crate) struct Services {
    /// Remove the entries of the service with this name
    #[arg(long, value_name = "NAME", conflicts_with = "json")]
    pub(crate) forget: Option<String>,
    /// With --forget, only this topic, or those that match a pattern
    #[arg(value_name = "TOPICS", requires = "forget")]
    pub(crate) topics: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// List the subscribers of each topic
///
/// When a topic has several subscribers, each gets its own copy of every message, shown under a name such as `orders.placed@mailer`.
/// The copies for the unnamed handler are shown under `orders.placed@`.
#[derive(Debug, Group)]
pub(crate) struct Subscribers {
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// End a subscription, or transfer its messages to another subscriber
///
/// The subscriber's pending messages are deleted, unless you transfer them, and it gets no later ones. A service that still has the
/// handler subscribes again the next time it starts.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox unsubscribe orders.placed@search --dry-run
  outbox unsubscribe 'orders.*@search' --to finder        rename the subscriber
  outbox unsubscribe orders.placed --all                  return to a single unnamed handler")]
pub(crate) struct Unsubscribe {
    /// The subscriber, as `topic@name`, or with a pattern such as 'orders.*@mailer'; with --all, only the topic
    #[arg(value_name = "TOPIC@NAME")]
    pub(crate) subscriber: String,
    /// Transfer all of the subscriber's messages to the subscriber with this name
    #[arg(long, value_name = "NAME", conflicts_with = "all")]
    pub(crate) to: Option<String>,
    /// End all subscriptions to the topic, and move the unnamed handler's pending messages back to the topic
    #[arg(long)]
    pub(crate) all: bool,
    /// Report how many messages would be affected, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation before deleting or moving messages
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// Deliver a topic's stored messages to a subscriber again
///
/// Replays each stored message once: retained delivered messages, dead letters, and messages that are still pending for other
/// subscribers. Messages that the subscriber has yet to handle are not duplicated. Ctrl-C stops the replay, but does not undo it.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox replay orders.placed --to search --since 30d --dry-run
  outbox replay orders.placed --to search --since 30d --per-second 500")]
pub(crate) struct Replay {
    /// Topic name
    pub(crate) topic: String,
    /// Name of the subscriber
    #[arg(long, value_name = "NAME")]
    pub(crate) to: String,
    /// Only messages published within AGE
    #[arg(long, value_name = "AGE", value_parser = parse::duration)]
    pub(crate) since: Duration,
    #[command(flatten)]
    pub(crate) how: How,
}

/// Print the SQL for publishing messages from any language
///
/// Does not connect to the database. The manual's page `plain-sql` describes the optional columns.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox plain-sql
  outbox plain-sql --table msg.outbox")]
pub(crate) struct PlainSql {}

/// Forward messages to brokers and receive from them, as configured in a file
///
/// Services in any language can publish with plain SQL, and this command forwards their messages to Kafka, NATS, RabbitMQ, Redis, SNS,
/// SQS or webhooks. On Ctrl-C or SIGTERM, it waits for in-flight messages and then exits. If the file has a `[web.proxy]` table, it
/// also serves the web interface.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox relay --config outbox.toml --dry-run   show each topic's destination
  outbox relay --config outbox.toml

Example configuration:
  [relay]
  name = \"${SERVICE_NAME}\"

  [forward]
  \"orders.*\" = \"kafka.events\"

  [kafka.events]
  config.bootstrap.servers = \"${KAFKA_SERVERS}\"    # from the environment")]
pub(crate) struct Relay {
    /// TOML file that maps topics to destinations
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
    /// Dead-letter messages that break their schema file in this folder; can be repeated
    #[arg(long, value_name = "DIR")]
    pub(crate) schemas: Vec<PathBuf>,
    /// Deliver the messages that are due, and exit
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) once: bool,
    /// With --once, exit with 1 if messages remain due or have to be retried
    #[arg(long, requires = "once")]
    pub(crate) strict: bool,
    /// Make the checks of a start and print each topic's destination, but send no messages
    #[arg(long)]
    pub(crate) dry_run: bool,
}
