//! Migrations, and the tables and programs of released versions.

mod format_6;
mod migrations;
mod released;
mod released_programs;
mod status;
mod transition;
mod upgrades;
