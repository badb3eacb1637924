//! Messages in the transactions of other drivers, on real servers: one story for all.

mod story;

mod axum;
mod blocking;
mod connect;
mod diesel_async;
mod idempotency;
mod neighbours;
mod requests;
mod sea_orm;
mod sqlx_0_8;
mod tokio_postgres;
