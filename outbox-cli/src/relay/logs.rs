//! Logging to standard error. Values that the configuration took from the environment are redacted.

use std::{
    io::{self, Write},
    sync::Arc,
};

use tracing_subscriber::{filter::Targets, fmt, prelude::*};

use crate::{config::Variables, failure::Failure};

/// The log filter if `RUST_LOG` is not set.
const FILTER: &str = "warn,outbox=info";

/// Installs the logger.
pub(crate) fn begin(secrets: Arc<Variables>) -> Result<(), Failure> {
    let filter = std::env::var("RUST_LOG").unwrap_or_else(|_| FILTER.to_owned());
    let filter: Targets = filter
        .parse()
        .map_err(|error| Failure::Usage(format!("RUST_LOG is invalid: {error}")))?;
    let lines = fmt::layer()
        .with_ansi(false)
        .with_writer(move || Lines(Arc::clone(&secrets)));
    tracing_subscriber::registry()
        .with(lines.with_filter(filter))
        .init();
    Ok(())
}

/// Redacts secrets from each log line and writes it. Each call receives a whole line.
struct Lines(Arc<Variables>);

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = self.0.hidden_in(&String::from_utf8_lossy(line));
        io::stderr().write_all(text.as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
