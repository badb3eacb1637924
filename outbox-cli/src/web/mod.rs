//! The table `[web]`, with which `outbox web` and `outbox relay` serve the web page behind a reverse proxy. Only `outbox web` can also
//! serve it on loopback, with a secret in its URL.

mod gate;
mod grants;
mod proxy;
mod serve;
#[cfg(unix)]
mod socket;

use std::{ops::Range, path::Path};

use toml::de::{DeTable, DeValue};

use self::proxy::Proxy;
use crate::{
    config::{ConfigFile, Variables, Wrong, settings},
    failure::Failure,
    show::safe,
};

/// The validated settings of the page.
pub(crate) struct Page {
    mode: Mode,
    /// The position of the table in the file.
    #[cfg_attr(
        not(feature = "relay"),
        expect(dead_code, reason = "only a relay can refuse a valid table")
    )]
    at: Option<Range<usize>>,
}

enum Mode {
    Local { port: u16 },
    Proxy(Proxy),
}

impl Page {
    /// The page for one person, on a loopback port.
    pub(crate) fn local(port: u16) -> Self {
        Self {
            mode: Mode::Local { port },
            at: None,
        }
    }

    /// Reads only `[web]`, so the variables and the build features that other tables need may be missing.
    pub(crate) fn read(path: &Path, variables: &mut Variables) -> Result<Self, Failure> {
        let file = ConfigFile::read(path)?;
        let mut parse = || {
            Self::take(DeTable::parse(&file.text)?.get_mut(), variables)?.ok_or_else(|| Wrong {
                at: None,
                what: "the [web] table is missing; add it, or leave out `--config` to serve the page locally".to_owned(),
            })
        };
        parse().map_err(|wrong| file.failure(wrong, variables))
    }

    /// Removes `[web]` from a file whose variables have not been expanded yet, and parses it.
    pub(crate) fn take(
        file: &mut DeTable<'_>,
        variables: &mut Variables,
    ) -> Result<Option<Self>, Wrong> {
        let Some(table) = file.remove("web") else {
            return Ok(None);
        };
        let at = table.span();
        let DeValue::Table(mut table) = table.into_inner() else {
            return Err(Wrong::new(
                at,
                "`web` must be a table; write [web] to serve the page, or leave it out",
            ));
        };
        let port = table.remove("port");
        let proxy = table.remove("proxy");
        if let Some(key) = table.keys().next() {
            let what = format!(
                "unknown setting `{}` in [web], which takes only a loopback `port`; the settings for a team belong in [web.proxy]",
                key.get_ref()
            );
            return Err(Wrong::new(key.span(), what));
        }
        let mode = match (port, proxy) {
            (Some(port), Some(_)) => {
                let what = "`port` cannot be combined with [web.proxy]; remove it, and set `listen` in [web.proxy]";
                return Err(Wrong::new(port.span(), what));
            }
            (None, Some(proxy)) => Mode::Proxy(Proxy::parse(proxy, variables)?),
            (Some(port), None) => Mode::Local {
                port: settings(port)?,
            },
            (None, None) => Mode::Local { port: 0 },
        };
        Ok(Some(Self { mode, at: Some(at) }))
    }

    /// Refuses the local page, whose URL would reach a relay's log, and gives all permissions to anyone who reads it there.
    #[cfg(feature = "relay")]
    pub(crate) fn require_proxy(&self) -> Result<(), Wrong> {
        match self.mode {
            Mode::Proxy(_) => Ok(()),
            Mode::Local { .. } => Err(Wrong {
                at: self.at.clone(),
                what: "a relay serves the web page only behind a proxy, because it would log a URL that gives all permissions; \
                       replace [web] with [web.proxy], or remove it and run `outbox web` when you need the page"
                    .to_owned(),
            }),
        }
    }

    /// Refuses the port of another server even on a different IP address, because firewall rules often name only the port.
    #[cfg(feature = "relay")]
    pub(crate) fn refuse_same_port(&self, other: Option<u16>, owner: &str) -> Result<(), Wrong> {
        let port = match &self.mode {
            Mode::Local { .. } => return Ok(()),
            Mode::Proxy(proxy) => match &proxy.address {
                proxy::Address::Tcp(address) => address.port(),
                #[cfg(unix)]
                proxy::Address::Unix(_) => return Ok(()),
            },
        };
        if port != 0 && other == Some(port) {
            return Err(Wrong {
                at: self.at.clone(),
                what: format!(
                    "the web page cannot share port {port} with {owner}; give the page another port"
                ),
            });
        }
        Ok(())
    }

    /// Describes who can use the page, for a dry run.
    pub(crate) fn report(&self, secrets: &Variables) -> String {
        match &self.mode {
            Mode::Local { .. } => {
                "web page: on 127.0.0.1, with all permissions for anyone who has the printed URL"
                    .to_owned()
            }
            Mode::Proxy(proxy) => {
                let place = secrets.hidden_in(&proxy.describe(&proxy.address));
                format!("{}\n{}", safe(&place), proxy.gate.grants.table())
            }
        }
    }
}
