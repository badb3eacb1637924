//! The users' test kit.

mod testing;
pub(crate) mod testing_published;
mod testing_settle;
