//! The operator's API: dead letters, pauses, purges and statistics.

mod corrections;
mod dead_letters;
mod diagnosis;
mod erasing;
mod inventory;
mod journal;
mod pauses;
mod pauses_of_all;
mod purges;
mod redrives;
mod rehearsals;
mod replays;
mod retentions;
mod retries;
mod simultaneous_sweeps;
mod statistics;
mod stories;
mod stories_in_combination;
mod traffic;
