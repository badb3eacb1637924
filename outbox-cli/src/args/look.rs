//! The arguments of `outbox show`, `outbox find`, `outbox journal` and `outbox erase`.

use clap::Args as Group;
use uuid::Uuid;

use super::{dead::not_empty, id};

/// Show a message's history: its state, why it is waiting, and its errors
///
/// Works for messages in any state, including discarded ones. A message that is no longer stored has no history. If the
/// topic has subscribers, the output lists their copies, and the published id shows the copy that most needs attention.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox show 01890a5d-ac96-774b-bcce-b302099a8057
  outbox show 01890a5d-ac96-774b-bcce-b302099a8057 --payload --json | jq -r .payload")]
pub(crate) struct Story {
    /// Message id
    #[arg(value_parser = id::of_any)]
    pub(crate) id: Uuid,
    /// Also print the payload and headers; the journal records this access
    #[arg(long)]
    pub(crate) payload: bool,
    /// Print JSON; the payload is a string, exactly as stored in the table
    #[arg(long)]
    pub(crate) json: bool,
}

/// Find messages in any state
///
/// With only a topic, lists its ten newest messages in each state. --dedup-key uses an index and returns immediately. --key and
/// --correlation-id have no index, so they scan for about a second and report how many messages were searched.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox find --topic mail.due
  outbox find --topic mail.due --key customer-7
  outbox find --correlation-id request-42
  outbox find --topic reminders.due --dedup-key inv-42")]
pub(crate) struct Find {
    /// Topic name; optional with --key and --correlation-id
    #[arg(long, required_unless_present_any = ["key", "correlation_id"])]
    pub(crate) topic: Option<String>,
    #[command(flatten)]
    pub(crate) by: By,
    /// Continue a search that stopped at this id
    #[arg(long, value_name = "ID", value_parser = id::of_any)]
    pub(crate) after: Option<Uuid>,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// The key to search for
#[derive(Debug, Group)]
#[group(multiple = false)]
pub(crate) struct By {
    /// Only messages with this key
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) key: Option<String>,
    /// Only messages with this correlation id
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub(crate) correlation_id: Option<String>,
    /// Dedup key that the message was published with
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub(crate) dedup_key: Option<String>,
}

/// Show the journal of operator actions, newest first
///
/// The journal records redrives, corrected payloads, discards, pauses, purges and payload views. Each entry has the operator, the
/// time, the number of messages and the reason.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox journal --topic orders.placed
  outbox journal --message 01890a5d-ac96-774b-bcce-b302099a8057
  outbox --as ann --because \"ticket 7\" dead redrive --topic orders.placed")]
pub(crate) struct Journal {
    /// Only entries for this topic, and those without a topic
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// Only actions that named this message by its id
    #[arg(long, value_name = "ID", value_parser = id::of_any)]
    pub(crate) message: Option<Uuid>,
    /// List at most this many entries
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: u32,
    /// Continue after this entry, which is in the previous page's note and in the JSON's `next`
    #[arg(long, value_name = "CURSOR")]
    pub(crate) after: Option<Uuid>,
    /// Print JSON, including the payloads that were replaced
    #[arg(long)]
    pub(crate) json: bool,
}

/// Erase personal data from the messages of a key
///
/// Removes payloads, headers, keys and error texts from dead letters, retained messages, the records of discarded messages, and the
/// journal. Ids, topics and times are kept. Pending messages are not erased, unless you pass --waiting. If any message with the key
/// is left, including an unrouted record of a source, the command lists it and exits with 6.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox erase --topic mail.due --key customer-7 --dry-run
  outbox --as ann --because \"request 4711\" erase --topic mail.due --key customer-7")]
pub(crate) struct Erase {
    /// Topic name
    #[arg(long)]
    pub(crate) topic: String,
    /// Key whose messages to erase
    #[arg(long, allow_hyphen_values = true, value_parser = not_empty)]
    pub(crate) key: String,
    /// Also discard pending messages, so that they are never delivered
    #[arg(long)]
    pub(crate) waiting: bool,
    /// Report what would be erased, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}
