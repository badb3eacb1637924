//! Groups the commands in `outbox --help`. Clap itself has only one heading for them.

use clap::{
    Command, CommandFactory as _, FromArgMatches as _,
    error::{ContextKind, ContextValue},
};

use super::Args;

pub(super) const GROUPS: [(&str, &str); 8] = [
    ("Set up", "migrate grants doctor adopt completions"),
    ("Run", "relay web"),
    ("Inspect", "stats show find journal"),
    ("Operate", "dead cancel reschedule pause resume purge erase"),
    ("Ordered topics", "keys pass-over unorder ungroup"),
    (
        "Services and subscribers",
        "services subscribers unsubscribe replay",
    ),
    ("Contracts", "check describe catalogue"),
    ("Other languages", "generate plain-sql"),
];

/// Parses the arguments of this process.
pub(crate) fn parse() -> Result<Args, clap::Error> {
    let mut command = Args::command().override_help(overview().render_help());
    let matches = command
        .try_get_matches_from_mut(std::env::args_os())
        .map_err(with_usual_guesses)?;
    Args::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
}

/// Clap suggests the most similar name, which for these words does something else.
fn with_usual_guesses(mut error: clap::Error) -> clap::Error {
    let meant = match error
        .get(ContextKind::InvalidSubcommand)
        .map(ToString::to_string)
        .as_deref()
    {
        Some("redrive" | "retry" | "requeue") => "dead redrive",
        Some("discard") => "dead discard",
        Some("list") => "find",
        _ => return error,
    };
    error.insert(
        ContextKind::SuggestedSubcommand,
        ContextValue::Strings(vec![meant.to_owned()]),
    );
    error
}

/// A copy of the command that only renders the help. Parsing with it would drop the list of commands from errors.
pub(super) fn overview() -> Command {
    let command = Args::command();
    let styles = command.get_styles();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let groups = GROUPS.map(|(title, names)| {
        let mut text = format!("{header}{title}:{header:#}");
        for name in names.split(' ') {
            if let Some(about) = command.find_subcommand(name).and_then(Command::get_about) {
                text += &format!("\n  {literal}{name:11}{literal:#}  {about}");
            }
        }
        text
    });
    command
        .mut_subcommands(|subcommand| subcommand.hide(true))
        .override_usage("outbox [OPTIONS] <COMMAND>\n       outbox help <COMMAND>")
        .before_help(groups.join("\n\n"))
        .help_template("{about}\n\n{usage-heading} {usage}\n\n{before-help}{all-args}{after-help}")
}
