//! Finds and checks the database URL. It may contain a password, so errors never quote it.

use crate::failure::Failure;

/// The environment variables that may hold the database URL, in order of precedence.
pub(crate) const VARIABLES: [&str; 2] = ["OUTBOX_DATABASE_URL", "DATABASE_URL"];

pub(crate) const FORMS: &str =
    "use postgres://user@host/database, mysql://user@host/database or sqlite:path/to/file";

pub(crate) const ENCODING: &str =
    "special characters in a user name or password must be percent-encoded, such as %2F for /";

/// Returns the URL from `--database`, or else from the environment.
pub(crate) fn url(given: Option<&str>) -> Result<String, Failure> {
    if let Some(url) = given {
        if holds_password(url) {
            return Err(Failure::Usage(
                "the --database URL contains a password, which other users of this machine can see; pass it in the environment \
                 instead: OUTBOX_DATABASE_URL, PGPASSWORD for Postgres, or MYSQL_PWD for MySQL"
                    .to_owned(),
            ));
        }
        return Ok(url.to_owned());
    }
    VARIABLES
        .into_iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|url| !url.is_empty())
        .ok_or_else(|| {
            Failure::Usage(format!(
                "no database URL is set; {FORMS} in OUTBOX_DATABASE_URL, DATABASE_URL or --database"
            ))
        })
}

pub(crate) fn holds_password(url: &str) -> bool {
    has_password_before_host(url) || url.contains("password=")
}

pub(crate) fn has_password_before_host(url: &str) -> bool {
    let user = authority(url).rsplit_once('@').map_or("", |(user, _)| user);
    user.contains(':')
}

/// Whether the parsed host, port and database may be part of a password. An unencoded `/`, `?` or `#` in a password ends the host
/// early, which leaves an `@` after the host.
pub(crate) fn may_be_cut(url: &str) -> bool {
    let after = rest(url).split_once(['/', '?', '#']);
    after.is_some_and(|(_, after)| after.contains('@'))
}

pub(crate) fn has_several_hosts(url: &str) -> bool {
    let hosts = authority(url).rsplit('@').next();
    hosts.is_some_and(|hosts| hosts.contains(','))
}

fn authority(url: &str) -> &str {
    rest(url).split(['/', '?']).next().unwrap_or_default()
}

fn rest(url: &str) -> &str {
    url.split_once("://").map_or("", |(_, rest)| rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_detected_anywhere_in_the_url() {
        for url in [
            "postgres://app:secret@host/db",
            "postgres://app:@host/db",
            "postgres://app:se@cret@host:5432/db",
            "postgres://host/db?user=app&password=secret",
            "mysql://app:secret@host/db",
        ] {
            assert!(holds_password(url), "{url}");
        }
        for url in [
            "postgres://app@host:5432/db",
            "postgres://host:5432/db",
            "postgres://host/db?application_name=a:b@c",
            "mysql://app@host:3306/db",
            "sqlite:some:file@place",
            "sqlite://data/app.db?mode=ro",
        ] {
            assert!(!holds_password(url), "{url}");
        }
    }

    #[test]
    fn a_password_that_ends_the_host_early_is_detected() {
        for url in [
            "postgres://app:12/34@host/db",
            "postgres://app:12?34@host/db",
            "postgres://app:12#34@host/db",
            "postgres://app:1@2/34@host/db",
        ] {
            assert!(may_be_cut(url), "{url}");
        }
        for url in [
            "postgres://app:se@cret@host:5432/db?sslmode=require",
            "postgres://app:12%2F34@host/db",
            "postgres://host",
        ] {
            assert!(!may_be_cut(url), "{url}");
        }
    }
}
