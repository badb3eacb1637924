//! How the library reaches a server: addresses, credentials, TLS, and what it learns about the server.

#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(super) mod connector;
pub(super) mod credentials;
#[cfg(any(feature = "mysql", feature = "sqlite"))]
pub(super) mod lent;
pub(super) mod listener;
#[cfg(any(feature = "mysql", feature = "postgres"))]
pub(super) mod plaintext;
pub(super) mod server;
pub mod tls_options;
