//! Migrations, and the tables and programs of released versions.

mod format_12;
mod format_13;
mod format_14;
mod format_6;
mod gaps;
mod grants;
mod install;
mod migrations;
mod protection;
mod publisher_role;
mod released;
mod released_programs;
mod shop;
mod status;
mod stored_keys;
mod take_over;
mod take_over_shapes;
mod take_over_times;
mod transition;
mod upgrades;
