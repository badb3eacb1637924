//! The service file that a relay registers. Only `outbox check` interprets its contents.

use std::{collections::HashMap, fmt, sync::Arc};

use serde::de::IgnoredAny;

use crate::{Error, relay::RelayBuilder};

/// Half of MariaDB's default `max_allowed_packet`.
const MAX_BYTES: usize = 8 << 20;

/// The member that distinguishes a service file from other JSON files, such as the schema of a message.
const MARKER: &str = "x-outbox-service";

/// The text of a service file, shared by all outboxes of a relay.
#[derive(Clone)]
pub(in crate::relay) struct ServiceFile(Arc<str>);

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Registers this build's service file while the relay runs, so that `outbox check --live` can compare a new build with it.
    /// Default: none.
    ///
    /// Pass the file's contents: `.service_file(include_str!("../schemas/service.json"))`. `build` fails unless the text is a JSON
    /// object with the member `x-outbox-service`, of at most 8 MiB. [`Outbox::inventory`](crate::Outbox::inventory) returns the text.
    ///
    /// The relay sends the text only when its row in `outbox_relays` lacks it. On MySQL and MariaDB, a row-based binary log still
    /// records the whole row at each heartbeat, unless `binlog_row_image` is `NOBLOB` or `MINIMAL`.
    pub fn service_file(mut self, text: impl Into<String>) -> Self {
        self.config.service_file = Some(ServiceFile(text.into().into()));
        self
    }
}

impl ServiceFile {
    pub(in crate::relay) fn text(&self) -> &str {
        &self.0
    }

    pub(in crate::relay) fn check(&self) -> Result<(), Error> {
        let text = self.text();
        if text.len() > MAX_BYTES {
            return Err(Error::config(format!(
                "the relay's `service_file` has {} bytes; the maximum is 8 MiB",
                text.len()
            )));
        }
        let json = text.trim_prefix('\u{feff}');
        let problem = match serde_json::from_str::<HashMap<String, IgnoredAny>>(json) {
            Ok(members) if members.contains_key(MARKER) => return Ok(()),
            Ok(_) => format!("lacks the member `{MARKER}`"),
            Err(error) if error.is_data() => "is not a JSON object".to_owned(),
            Err(error) => format!("is not valid JSON ({error})"),
        };
        Err(Error::config(format!(
            "the relay's `service_file` {problem}; pass the contents of the service file: \
             `.service_file(include_str!(\"../schemas/service.json\"))`"
        )))
    }
}

impl fmt::Debug for ServiceFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ServiceFile({} bytes)", self.0.len())
    }
}
