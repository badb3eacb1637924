//! Warns about connections that are unencrypted only because the build has no TLS.
//!
//! An application can enable TLS in sqlx without our features. So the check tries a connection that requires TLS.

use std::{
    net::IpAddr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use sqlx::{ConnectOptions as _, Connection as _};

use super::connector::{Networked, Options};
use crate::error::{ENABLE_TLS, lacks_tls};

static IS_CHECKED: AtomicBool = AtomicBool::new(cfg!(any(
    feature = "tls-rustls",
    feature = "tls-native-tls"
)));

/// Call this after a connection with these options has succeeded. It opens one more connection, at most once in a process.
pub(in crate::store) async fn warn_once<DB: Networked>(options: &Options<DB>) {
    let host = DB::login(options).host;
    if !is_local(&host)
        && let Some(required) = DB::require_preferred_tls(options)
        && !IS_CHECKED.swap(true, Relaxed)
    {
        match required.connect().await {
            Ok(connection) => drop(connection.close().await),
            Err(error) if lacks_tls(&error) => tracing::warn!(
                host,
                "the relay's database connections are not encrypted, because this build has no TLS; {ENABLE_TLS}, or add `{}` to the URL",
                DB::DISABLED_TLS
            ),
            Err(_) => {}
        }
    }
}

fn is_local(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost")
        || host.starts_with('/')
        || address.is_ok_and(|address| address.is_loopback())
}
