//! Features in combination.

mod exclusions;
mod messages;
mod model;
mod random;
