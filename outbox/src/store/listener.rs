//! The address at which a relay listens for notifications.

use std::fmt;

/// The address of the database at which a relay listens for notifications.
///
/// You can create one from a URL or from sqlx's `PgConnectOptions`, such as those that `pool.connect_options()` returns.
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
impl ListenerAddress {
    pub(super) fn postgres(&self) -> Result<Vec<sqlx::postgres::PgConnectOptions>, crate::Error> {
        match &self.0 {
            Address::Postgres(options) => Ok(vec![(**options).clone()]),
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
                super::postgres::addresses(url).map_err(|_| none())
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
