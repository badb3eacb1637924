//! Publishing: which messages are stored, which are rejected, and when a message is due.

mod abandoned;
mod cancels;
mod capture;
mod dedup_periods;
mod dedup_races;
mod dedup_windows;
mod default_outbox;
mod dropped_calls;
mod due_times;
mod ended_periods;
mod events;
mod found_rows;
mod keyring;
mod limits;
mod options;
mod payloads;
pub(crate) mod plain_sql;
mod publishing;
mod raw_rows;
mod recurring;
mod recurring_patterns;
mod replacements;
mod revisions;
mod seals;
mod steps;
mod transactions;
mod versions;
