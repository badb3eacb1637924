//! The text with which a row records that its handler has postponed it.

/// Precedes the handler's reason in `errors`, so that a list of a message's errors does not show a postponement as a failure.
pub(crate) const POSTPONED: &str = "postponed by its handler: ";
