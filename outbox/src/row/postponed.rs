//! The text with which a row records that its handler has postponed it.

/// Precedes the handler's reason in `errors`, for older releases, which do not know the entry's field `postponed`.
pub(crate) const POSTPONED: &str = "postponed by its handler: ";
