//! Parses the table `[web.proxy]`, and refuses settings that would let others pose as the proxy.

use std::{
    fmt,
    net::{Ipv6Addr, SocketAddr},
    ops::Range,
    sync::Arc,
};

use axum::http::HeaderName;
use outbox_contracts::file;
use serde::Deserialize;
use toml::{Spanned, de::DeValue};

#[cfg(unix)]
use super::socket::Socket;
use super::{
    gate::{Gate, SECRET_HEADER, is_user_name, without_port},
    grants::{ByName, Grants},
};
use crate::config::{Variables, Wrong, settings};

const SHORTEST_SECRET: usize = 32;

/// Headers that carry credentials, which the journal would record as a name, or that the page needs for something else.
const RESERVED: [&str; 5] = [
    "authorization",
    "cookie",
    "host",
    "origin",
    "proxy-authorization",
];

pub(super) struct Proxy {
    pub(super) address: Address,
    /// Empty, or a path without a trailing slash.
    pub(super) prefix: String,
    pub(super) gate: Arc<Gate>,
}

pub(super) enum Address {
    Tcp(SocketAddr),
    #[cfg(unix)]
    Unix(Socket),
}

type Text = Spanned<String>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the table [web.proxy]")]
struct Settings {
    listen: Option<Text>,
    socket: Option<Text>,
    socket_mode: Option<Text>,
    secret: Option<Text>,
    secret_file: Option<Text>,
    #[serde(default)]
    hosts: Vec<Text>,
    prefix: Option<Text>,
    /// Neither header has a default, because clients can set any header that the proxy does not know about.
    user_header: Option<Text>,
    groups_header: Option<Text>,
    groups_separator: Option<char>,
    #[serde(default)]
    users: ByName,
    #[serde(default)]
    groups: ByName,
}

impl Proxy {
    pub(super) fn parse(
        mut table: Spanned<DeValue<'_>>,
        variables: &mut Variables,
    ) -> Result<Self, Wrong> {
        let at = table.span();
        if let Some(secret) = table.get_ref().get("secret")
            && !secret.get_ref().as_str().is_some_and(is_variable)
        {
            let what = "the secret must not be written in this file; set `secret = \"${NAME}\"` to read a variable, or use `secret_file`";
            return Err(Wrong::new(secret.span(), what));
        }
        if let DeValue::Table(table) = table.get_mut() {
            variables.put_into(table)?;
        }
        let settings: Settings = settings(table)?;
        let secret = settings.secret()?;
        Ok(Self {
            address: settings.address(at.clone(), secret.is_some())?,
            prefix: settings
                .prefix
                .as_ref()
                .map(prefix)
                .transpose()?
                .unwrap_or_default(),
            gate: Arc::new(settings.gate(at, secret)?),
        })
    }

    /// The address is a parameter, because port 0 is resolved only when it is bound.
    pub(super) fn describe(&self, address: &Address) -> String {
        let hosts = self.gate.hosts.join(", ");
        format!(
            "web page: at {address} under {}/, for the proxy of {hosts}",
            self.prefix
        )
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            #[cfg(unix)]
            Self::Unix(socket) => socket.path.display().fmt(f),
        }
    }
}

impl Settings {
    fn secret(&self) -> Result<Option<String>, Wrong> {
        let (at, text) = match (&self.secret, &self.secret_file) {
            (None, None) => return Ok(None),
            (Some(_), Some(path)) => {
                return Err(Wrong::new(
                    path.span(),
                    "set either `secret` or `secret_file`, not both",
                ));
            }
            (Some(secret), None) => (secret.span(), secret.get_ref().clone()),
            (None, Some(path)) => {
                // The path is left out, in case it is the secret itself.
                let unreadable =
                    |error| Wrong::new(path.span(), format!("cannot read `secret_file`: {error}"));
                (path.span(), file::read(path.get_ref()).map_err(unreadable)?)
            }
        };
        let secret = text.trim();
        if secret.len() < SHORTEST_SECRET || !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
            let what = format!(
                "the secret must have at least {SHORTEST_SECRET} ASCII characters and no spaces; generate one with `openssl rand -hex 32`"
            );
            return Err(Wrong::new(at, what));
        }
        Ok(Some(secret.to_owned()))
    }

    fn address(&self, table: Range<usize>, has_secret: bool) -> Result<Address, Wrong> {
        let (at, what) = match (&self.listen, &self.socket, &self.socket_mode) {
            (Some(_), None, Some(mode)) => (
                mode.span(),
                "`socket_mode` applies only to a `socket`; remove it",
            ),
            (Some(listen), None, None) => match listen.get_ref().parse() {
                Ok(address) if has_secret => return Ok(Address::Tcp(address)),
                Ok(_) => (
                    listen.span(),
                    "anyone who reaches this port could pose as the proxy; set `secret` or `secret_file`, or use a Unix `socket`",
                ),
                Err(_) => (
                    listen.span(),
                    "`listen` must be an IP address and a port, such as \"127.0.0.1:8080\"",
                ),
            },
            #[cfg(unix)]
            (None, Some(path), mode) => {
                let mode = mode
                    .as_ref()
                    .map_or(Ok(0o600), |mode| socket_mode(mode, has_secret))?;
                let path = path.get_ref().into();
                return Ok(Address::Unix(Socket { path, mode }));
            }
            #[cfg(not(unix))]
            (None, Some(path), _) => (
                path.span(),
                "this system has no Unix sockets; use `listen` and a secret",
            ),
            _ => (
                table,
                "[web.proxy] needs exactly one of `listen` and `socket`",
            ),
        };
        Err(Wrong::new(at, what))
    }

    fn gate(self, at: Range<usize>, secret: Option<String>) -> Result<Gate, Wrong> {
        if self.hosts.is_empty() {
            let what = "[web.proxy] needs `hosts`; list the names that browsers use, such as [\"ops.example.com\"]";
            return Err(Wrong::new(at, what));
        }
        let Some(user_header) = self.user_header.as_ref().map(header).transpose()? else {
            let what = "[web.proxy] needs `user_header`; name the header that the proxy sets to the user, such as \"X-Forwarded-User\"";
            return Err(Wrong::new(at, what));
        };
        let groups_header = self.groups_header.as_ref().map(header).transpose()?;
        if groups_header.as_ref() == Some(&user_header) {
            return Err(Wrong::new(
                at,
                "`user_header` and `groups_header` must be different headers",
            ));
        }
        if groups_header.is_none() && !self.groups.is_empty() {
            let what = "`groups` needs `groups_header`; name the header that the proxy sets to the user's groups";
            return Err(Wrong::new(at, what));
        }
        let groups_separator = self.groups_separator.unwrap_or(',');
        check_names(&self.users, is_user_name, "commas")?;
        check_names(
            &self.groups,
            |name| !name.contains(groups_separator),
            "the `groups_separator`",
        )?;
        Ok(Gate {
            secret,
            hosts: self.hosts.into_iter().map(host).collect::<Result<_, _>>()?,
            user_header,
            groups_header,
            groups_separator,
            grants: Grants {
                users: self.users,
                groups: self.groups,
            },
        })
    }
}

fn is_variable(text: &str) -> bool {
    text.starts_with("${") && text.find('}') == Some(text.len() - 1)
}

#[cfg(unix)]
fn socket_mode(text: &Text, has_secret: bool) -> Result<u32, Wrong> {
    let what = match u32::from_str_radix(text.get_ref(), 8) {
        Ok(0o666) if !has_secret => {
            "with this `socket_mode`, every local user could pose as the proxy; use \"660\", or set a secret"
        }
        Ok(mode @ (0o600 | 0o660 | 0o666)) => return Ok(mode),
        _ => "`socket_mode` must be \"600\", \"660\" or, with a secret, \"666\"",
    };
    Err(Wrong::new(text.span(), what))
}

/// Whether the text is a host name or path segment that neither a browser nor axum would reinterpret.
fn is_plain(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !text.is_empty() && !text.starts_with('.') && text.bytes().all(is_allowed)
}

fn prefix(text: &Text) -> Result<String, Wrong> {
    let path = text.get_ref().trim_end_matches('/');
    let mut segments = path.split('/');
    if segments.next() != Some("") || !segments.all(is_plain) {
        let what = "`prefix` must be a path such as \"/tools/outbox\", with ASCII letters, digits, `-`, `_` and `.` in its segments";
        return Err(Wrong::new(text.span(), what));
    }
    Ok(path.to_owned())
}

fn host(text: Text) -> Result<String, Wrong> {
    let name = without_port(text.get_ref());
    let bracketed = name
        .strip_prefix('[')
        .and_then(|name| name.strip_suffix(']'));
    if is_plain(name) || bracketed.is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok()) {
        return Ok(text.into_inner());
    }
    let what = "`hosts` takes ASCII names such as \"ops.example.com\" or \"ops.example.com:8443\", without a scheme, path or wildcard";
    Err(Wrong::new(text.span(), what))
}

fn header(text: &Text) -> Result<HeaderName, Wrong> {
    let name = HeaderName::try_from(text.get_ref()).ok();
    let name = name.filter(|name| *name != SECRET_HEADER && !RESERVED.contains(&name.as_str()));
    let what = "expected the name of a header that has no other purpose, such as \"X-Forwarded-User\" or \"X-Forwarded-Groups\"";
    name.ok_or_else(|| Wrong::new(text.span(), what))
}

fn check_names(
    grants: &ByName,
    is_valid: impl Fn(&str) -> bool,
    forbidden: &str,
) -> Result<(), Wrong> {
    for (name, grant) in grants {
        let is_pattern = name.contains('*') || name.contains("${");
        if name.is_empty() || name.trim() != name || is_pattern || !is_valid(name) {
            let what = format!(
                "cannot grant permissions to {name:?}; write one exact name, without wildcards, variables, surrounding spaces or {forbidden}"
            );
            return Err(Wrong::new(grant.span(), what));
        }
    }
    Ok(())
}
