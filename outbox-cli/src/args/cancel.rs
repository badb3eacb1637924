//! The arguments of `outbox cancel`.

use clap::{ArgGroup, Args as Group};
use uuid::Uuid;

use super::{How, id};

/// Delete a pending message, or a topic's backlog
///
/// If a single message has copies for subscribers, this deletes all of them, or none if only some are still pending.
#[derive(Debug, Group)]
#[command(
    group = ArgGroup::new("selection").args(["id", "dedup_key", "all"]).required(true),
    after_help = "\
Examples:
  outbox cancel 01890a5d-ac96-774b-bcce-b302099a8057
  outbox cancel --topic reminders.due --dedup-key inv-42
  outbox cancel --topic reminders.due --all --dry-run"
)]
pub(crate) struct Cancel {
    /// Message id
    #[arg(value_parser = id::of_waiting, conflicts_with_all = ["topic", "include_delayed", "How"])]
    pub(crate) id: Option<Uuid>,
    /// Topic name; use with --dedup-key or --all
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// Dedup key that the message was published with
    #[arg(long, value_name = "KEY", requires = "topic", conflicts_with_all = ["include_delayed", "How"], allow_hyphen_values = true)]
    pub(crate) dedup_key: Option<String>,
    /// Delete the due, failing, postponed and blocked messages of the topic and its subscribers. Pause it first to stop deliveries
    #[arg(long, requires = "topic")]
    pub(crate) all: bool,
    /// With --all, also delete delayed messages
    #[arg(long)]
    pub(crate) include_delayed: bool,
    #[command(flatten)]
    pub(crate) how: How,
}
