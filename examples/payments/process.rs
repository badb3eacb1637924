//! Runs a relay in a separate process, as a service would, by starting this program again with the argument `relay`.

use std::{
    io,
    process::{Child, Command, Stdio},
};

/// A running relay process. It watches its standard input, so it stops by itself when this program exits and the pipe
/// closes.
pub(crate) struct RelayProcess(Child);

impl RelayProcess {
    pub(crate) fn start() -> io::Result<Self> {
        let child = Command::new(std::env::current_exe()?)
            .arg("relay")
            .stdin(Stdio::piped())
            .spawn()?;
        Ok(Self(child))
    }

    /// Sends SIGKILL, so the relay has no chance to clean up.
    pub(crate) fn kill(mut self) -> io::Result<()> {
        self.0.kill()?;
        self.0.wait()?;
        Ok(())
    }

    /// Shuts the relay down gracefully, so that its running handlers finish.
    pub(crate) fn stop(mut self) -> anyhow::Result<()> {
        // `wait` closes the pipe first.
        let status = self.0.wait()?;
        anyhow::ensure!(status.success(), "the relay failed: {status}");
        Ok(())
    }
}
