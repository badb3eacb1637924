//! Migrations, and the tables and programs of released versions.

mod migrations;
mod released;
mod upgrades;
