//! Compiles the programs of the manual's pages that need other drivers than sqlx.

// This is not a dev-dependency, so that `cargo doc --workspace` also documents the library's drivers.
use outbox as _;

#[doc = include_str!("../../../outbox/docs/publish/drivers.md")]
pub mod drivers {}
#[doc = include_str!("../../../outbox/docs/handle/exactly-once.md")]
pub mod exactly_once {}
#[doc = include_str!("../../../outbox/docs/handle/idempotent-endpoints.md")]
pub mod idempotent_endpoints {}
