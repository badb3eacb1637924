//! How a row records that its handler has postponed it.

/// The start of the last entry in `errors` while a message is postponed. The handler's reason follows. It must never change, because
/// other builds read it.
pub(crate) const POSTPONED: &str = "postponed by its handler: ";
