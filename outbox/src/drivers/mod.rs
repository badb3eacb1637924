//! Support for the transactions of other drivers. Each has a feature that names the driver and its version.
//!
//! A driver only has to run one statement with one text parameter. See [`Driver`](crate::driver::Driver).

#[cfg(feature = "diesel-2")]
mod diesel;
#[cfg(feature = "diesel-async-0_10")]
pub(crate) mod diesel_async;
#[cfg(feature = "rusqlite-0_43")]
mod rusqlite;
#[cfg(any(feature = "sea-orm-1", feature = "sea-orm-2"))]
mod sea_orm;
#[cfg(feature = "sqlx-0_8")]
mod sqlx_0_8;
#[cfg(feature = "tokio-postgres-0_7")]
mod tokio_postgres;
