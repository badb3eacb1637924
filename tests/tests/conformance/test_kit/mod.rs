//! The users' test kit.

mod repeats;
mod testing;
pub(crate) mod testing_published;
mod testing_settle;
