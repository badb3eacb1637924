//! The address at which a relay listens for notifications.

use std::fmt;

#[cfg(feature = "postgres")]
use super::{connector::Connector, credentials::Provider};
#[cfg(feature = "postgres")]
use crate::store::postgres::Servers;

/// The address of the database at which a relay listens for notifications.
///
/// You can create one from a URL, from sqlx's `PgConnectOptions`, or from a `&PgPool`. With a pool, the listener uses the options that
/// the pool has when it connects, so it follows `Pool::set_connect_options`.
///
/// If the relay's database comes from [`with_credentials`](crate::with_credentials), the listener asks that function too, unless its
/// address is a pool or a URL with a password.
#[derive(Clone)]
#[cfg_attr(
    not(feature = "postgres"),
    expect(dead_code, reason = "only Postgres has listeners")
)]
pub struct ListenerAddress(Address);

#[derive(Clone)]
#[cfg_attr(
    not(feature = "postgres"),
    expect(dead_code, reason = "only Postgres has listeners")
)]
enum Address {
    Url(String),
    #[cfg(feature = "postgres")]
    Postgres(Box<sqlx::postgres::PgConnectOptions>),
    #[cfg(feature = "postgres")]
    Pool(sqlx::PgPool),
}

impl From<&str> for ListenerAddress {
    fn from(url: &str) -> Self {
        Self(Address::Url(url.to_owned()))
    }
}

impl From<String> for ListenerAddress {
    fn from(url: String) -> Self {
        Self(Address::Url(url))
    }
}

impl From<&String> for ListenerAddress {
    fn from(url: &String) -> Self {
        url.as_str().into()
    }
}

#[cfg(feature = "postgres")]
impl From<sqlx::postgres::PgConnectOptions> for ListenerAddress {
    fn from(options: sqlx::postgres::PgConnectOptions) -> Self {
        Self(Address::Postgres(Box::new(options)))
    }
}

#[cfg(feature = "postgres")]
impl From<&sqlx::postgres::PgConnectOptions> for ListenerAddress {
    fn from(options: &sqlx::postgres::PgConnectOptions) -> Self {
        options.clone().into()
    }
}

#[cfg(feature = "postgres")]
impl From<std::sync::Arc<sqlx::postgres::PgConnectOptions>> for ListenerAddress {
    fn from(options: std::sync::Arc<sqlx::postgres::PgConnectOptions>) -> Self {
        options.as_ref().into()
    }
}

#[cfg(feature = "postgres")]
impl From<&sqlx::PgPool> for ListenerAddress {
    fn from(pool: &sqlx::PgPool) -> Self {
        Self(Address::Pool(pool.clone()))
    }
}

#[cfg(feature = "postgres")]
impl ListenerAddress {
    /// `provider` has the credentials of the relay's other connections.
    pub(in crate::store) fn servers(
        &self,
        provider: Option<Provider>,
    ) -> Result<std::sync::Arc<Servers>, crate::Error> {
        let has_password = match &self.0 {
            Address::Pool(pool) => {
                return Ok(Servers::new(vec![Connector::borrowing(pool.clone())]));
            }
            Address::Postgres(_) => false,
            Address::Url(url) => {
                let login = url
                    .split(['/', '?'])
                    .nth(2)
                    .and_then(|authority| authority.rsplit_once('@'));
                login.is_some_and(|(login, _)| login.contains(':')) || url.contains("password=")
            }
        };
        let provider = provider.filter(|_| !has_password);
        Ok(Servers::at(
            self.postgres()?,
            &sqlx::postgres::PgPoolOptions::new(),
            provider.as_ref(),
        ))
    }

    fn postgres(&self) -> Result<Vec<sqlx::postgres::PgConnectOptions>, crate::Error> {
        match &self.0 {
            Address::Postgres(options) => Ok(vec![(**options).clone()]),
            Address::Pool(pool) => Ok(vec![(*pool.connect_options()).clone()]),
            // The parser's error may quote the password.
            Address::Url(url) => {
                let none = || {
                    crate::Error::config(
                        "the listener's address is not a Postgres URL; pass a URL such as `postgres://user@host/database`, \
                         or `PgConnectOptions`",
                    )
                };
                // sqlx accepts any scheme.
                let ours = ["postgres://", "postgresql://"];
                if !ours.iter().any(|scheme| url.starts_with(scheme)) {
                    return Err(none());
                }
                super::tls_options::check(url, "the listener's URL")?;
                crate::store::postgres::addresses(url).map_err(|_| none())
            }
        }
    }
}

impl fmt::Debug for ListenerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The address may contain a password.
        f.write_str("ListenerAddress")
    }
}

#[cfg(all(test, feature = "postgres"))]
mod tests {
    use std::sync::Arc;

    use sqlx::postgres::PgConnectOptions;

    use super::ListenerAddress;

    #[test]
    fn an_address_may_be_owned_or_borrowed() {
        let url = "postgres://app@localhost:6432/shop".to_owned();
        let options: PgConnectOptions = url.parse().expect("a URL");
        let addresses: [ListenerAddress; 6] = [
            url.as_str().into(),
            (&url).into(),
            url.into(),
            (&options).into(),
            Arc::new(options.clone()).into(),
            options.into(),
        ];
        for address in addresses {
            let options = &address.postgres().expect("an address")[0];
            assert_eq!(
                (options.get_port(), options.get_database()),
                (6432, Some("shop"))
            );
        }
    }
}
