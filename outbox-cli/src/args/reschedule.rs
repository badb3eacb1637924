//! The arguments of `outbox reschedule`.

use std::time::Duration;

use clap::{ArgGroup, Args as Group};
use outbox_text::parse;
use uuid::Uuid;

use super::{How, id};

/// Change when a pending message is due, or retry a topic's failing messages now
///
/// If the topic has subscribers, the published id changes all copies of the message or none, and a copy's id changes only that copy.
#[derive(Debug, Group)]
#[command(
    group = ArgGroup::new("selection").args(["id", "dedup_key", "all"]).required(true),
    group = ArgGroup::new("when").args(["in", "now"]).required(true),
    after_help = "\
Examples:
  outbox reschedule 01890a5d-ac96-774b-bcce-b302099a8057 --now      also ends a backoff
  outbox reschedule --topic reminders.due --dedup-key inv-42 --in 2h
  outbox reschedule --topic orders.placed --all --now               after an outage"
)]
pub(crate) struct Reschedule {
    /// Message id
    #[arg(value_parser = id::of_waiting, conflicts_with_all = ["topic", "How"])]
    pub(crate) id: Option<Uuid>,
    /// Topic name; use with --dedup-key or --all
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// Dedup key that the message was published with
    #[arg(
        long,
        value_name = "KEY",
        requires = "topic",
        conflicts_with = "How",
        allow_hyphen_values = true
    )]
    pub(crate) dedup_key: Option<String>,
    /// With --now, end the backoff of all failing messages of the topic and its subscribers. Spares delayed and postponed messages
    #[arg(long, requires = "topic", conflicts_with = "in")]
    pub(crate) all: bool,
    /// Make the message due after this delay, such as 10m or 2h
    #[arg(long, value_name = "TIME", value_parser = parse::duration)]
    pub(crate) r#in: Option<Duration>,
    /// Make the message due immediately
    #[arg(long)]
    pub(crate) now: bool,
    #[command(flatten)]
    pub(crate) how: How,
}
