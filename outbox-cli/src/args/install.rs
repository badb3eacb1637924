//! The arguments of the commands that write shell completions and man pages.

use std::path::PathBuf;

use clap::Args as Group;
use clap_complete::Shell;

/// Print the completion script for a shell
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  source <(outbox completions bash)
  outbox completions fish > ~/.config/fish/completions/outbox.fish")]
pub(crate) struct Completions {
    /// The shell that will run the script
    pub(crate) shell: Shell,
}

/// Write a man page for each command, for packaging
#[derive(Debug, Group)]
pub(crate) struct ManPages {
    /// The folder to write to
    pub(crate) folder: PathBuf,
}
