//! The arguments of `outbox web`.

use std::path::PathBuf;

use clap::Args as Group;

/// Serve the web interface, locally or behind a reverse proxy
///
/// By default, the server accepts only local connections, and prints a URL that contains a secret. To share the interface with a team,
/// put it behind a reverse proxy that does the login. The manual's page `web-proxy` shows the setup.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  outbox --as ann web
  outbox --as ann web --port 8080
  outbox web --config outbox.toml

Example configuration:
  [web.proxy]
  listen = \"127.0.0.1:8080\"
  secret = \"${OUTBOX_WEB_SECRET}\"    # the proxy sends it in X-Outbox-Secret
  hosts = [\"ops.example.com\"]
  user_header = \"X-Forwarded-User\"
  users.ann = [\"redrive\", \"pause\"]")]
pub(crate) struct Web {
    /// Port to listen on [default: any free port]
    #[arg(long, default_value_t = 0, hide_default_value = true, conflicts_with_all = ["config", "dry_run"])]
    pub(crate) port: u16,
    /// TOML file with a `[web]` table; other tables are ignored
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Size limit of a corrected payload
    #[arg(long, value_name = "BYTES", default_value_t = crate::database::MAX_PAYLOAD)]
    pub(crate) max_payload: usize,
    /// Check the file and print the permissions that it grants, but serve nothing
    #[arg(long, requires = "config")]
    pub(crate) dry_run: bool,
}
