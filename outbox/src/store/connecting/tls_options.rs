//! Finds the TLS options of a database URL that have no effect. The driver skips them, so a connection would be less protected than it
//! appears.

use crate::Error;

/// The spellings that sqlx reads in the URL of each database.
const MODE: [&str; 2] = ["sslmode", "ssl-mode"];
const CLIENT: [&str; 4] = ["sslcert", "ssl-cert", "sslkey", "ssl-key"];
const POSTGRES_CA: &[&str] = &["sslrootcert", "ssl-root-cert", "ssl-ca"];
const MYSQL_CA: &[&str] = &["ssl-ca", "sslca"];

/// The values of PGSSLMODE. sqlx takes any other for `prefer`, whereas it refuses one in a URL.
const POSTGRES_MODES: [&str; 6] = [
    "disable",
    "allow",
    "prefer",
    "require",
    "verify-ca",
    "verify-full",
];

/// The options with which libpq refuses a server that does not prove its identity, and their variables.
const UNSUPPORTED: [(&str, &str); 4] = [
    ("channel_binding", "PGCHANNELBINDING"),
    ("gssencmode", "PGGSSENCMODE"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
];

/// Refuses a database URL with ignored options. Call it before the first connection sends the password.
pub(in crate::store) fn check(url: &str, place: &str) -> Result<(), Error> {
    match &*ignored(url, place) {
        [] => Ok(()),
        found => Err(Error::config(found.join("; "))),
    }
}

/// Describes the ignored options of a database URL, which is called `place`.
#[must_use]
pub fn ignored(url: &str, place: &str) -> Vec<String> {
    if url.starts_with("sqlite") {
        return Vec::new();
    }
    let is_postgres = is_postgres(url);
    let ca = if is_postgres { POSTGRES_CA } else { MYSQL_CA };
    let mode = mode(url);
    let verify = verifying_mode(url);
    let unverified = (!mode.starts_with("verify"))
        .then(|| format!("the server's certificate is checked only with `{verify}`"));
    let mut found = Vec::new();
    let has_own_mode = parameters(url).any(|(name, _)| MODE.contains(&name));
    if !has_own_mode && !mode.is_empty() && !POSTGRES_MODES.contains(&&*mode) {
        found.push(format!(
            "PGSSLMODE is ignored for {place}, because {mode:?} is not a mode; use one of {}",
            POSTGRES_MODES.join(", ")
        ));
    }
    if mode.is_empty() && variable(url, "PGREQUIRESSL").is_some_and(|value| value.starts_with('1'))
    {
        found.push(format!(
            "PGREQUIRESSL is ignored for {place}; use `{verify}`"
        ));
    }
    let unsupported = format!("the driver does not support it; remove it, and use `{verify}`");
    for (_, name) in UNSUPPORTED {
        if variable(url, name).is_some_and(|value| is_demand(&value)) {
            found.push(format!("{name} is ignored for {place}; {unsupported}"));
        }
    }
    for (name, value) in parameters(url).filter(|(name, _)| !MODE.contains(name)) {
        let why = if UNSUPPORTED.iter().any(|(option, _)| *option == name) {
            is_demand(value).then(|| unsupported.clone())
        } else if ca.contains(&name) {
            unverified.clone()
        } else if CLIENT.contains(&name) || (!is_postgres && name == "tls-sni-servername") {
            (mode.starts_with("disable") || mode == "allow")
                .then(|| format!("turn on TLS with `{verify}`"))
        } else {
            is_about_tls(name).then(|| {
                format!(
                    "remove it, because the only TLS options are `{verify}`, `{}`, `sslcert` and `sslkey`",
                    ca[0]
                )
            })
        };
        found.extend(why.map(|why| format!("`{name}` in {place} is ignored; {why}")));
    }
    // The variable may be meant for other servers.
    if variable(url, "PGSSLROOTCERT").is_some() && mode != "disable" {
        found.extend(unverified.map(|why| format!("PGSSLROOTCERT is ignored for {place}; {why}")));
    }
    found
}

/// Warns about the mode that does not compare the host name, because sqlx adds the given CA to the public ones. The mode is not refused,
/// because some servers have no certificate for their name.
#[must_use]
pub fn warning(url: &str, place: &str) -> Option<String> {
    let mode = mode(url);
    ["verify-ca", "verify_ca"].contains(&&*mode).then(|| {
        format!("`{mode}` for {place} accepts every publicly issued certificate, for any host; use `{}`", verifying_mode(url))
    })
}

fn mode(url: &str) -> String {
    let given = parameters(url).filter(|(name, _)| MODE.contains(name));
    let mode = given.last().map(|(_, mode)| mode.to_owned());
    let mode = mode.or_else(|| variable(url, "PGSSLMODE"));
    mode.unwrap_or_default().to_ascii_lowercase()
}

fn verifying_mode(url: &str) -> &'static str {
    if is_postgres(url) {
        "sslmode=verify-full"
    } else {
        "ssl-mode=verify_identity"
    }
}

/// One of libpq's variables, if it applies to this URL.
fn variable(url: &str, name: &str) -> Option<String> {
    let value = std::env::var(name).ok();
    value.filter(|value| is_postgres(url) && !value.is_empty())
}

fn is_postgres(url: &str) -> bool {
    url.starts_with("postgres")
}

/// The names and values in a URL's query and fragment. Text that may be part of a password is left out.
pub fn parameters(url: &str) -> impl Iterator<Item = (&str, &str)> {
    let host = if has_host_and_path(url) {
        url
    } else {
        url.rsplit('@').next().unwrap_or(url)
    };
    let pairs = host.split(['?', '&', '#']).skip(1);
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// Whether a host and a path precede the query. A later `@` then belongs to a parameter, and does not end an unencoded password.
fn has_host_and_path(url: &str) -> bool {
    let before_query = url.split(['?', '&', '#']).next().unwrap_or(url);
    let parts = before_query
        .split_once("://")
        .and_then(|(_, rest)| rest.split_once('/'));
    parts.is_some_and(|(authority, _)| {
        let host = authority
            .rsplit(['@', ']', ','])
            .next()
            .unwrap_or(authority);
        host.split_once(':')
            .is_none_or(|(_, port)| port.parse::<u16>().is_ok())
    })
}

fn is_demand(value: &str) -> bool {
    !["", "disable", "prefer"].contains(&value)
}

/// Whether the name of an option suggests that it configures TLS.
#[must_use]
pub fn is_about_tls(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace(['-', '_'], "");
    let parts = "ssl tls slmode cert verify secure cafile keyfile servername";
    name == "ca" || parts.split(' ').any(|part| name.contains(part))
}
