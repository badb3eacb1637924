//! The commands that the output suggests. Each repeats the options with which this one has found its outbox, so that it can be pasted.

use std::{fmt, sync::OnceLock};

use crate::{args, show::word, url};

/// Displays the beginning of a command, such as `outbox --table messages`.
pub(crate) const OUTBOX: Program = Program;

static OPTIONS: OnceLock<String> = OnceLock::new();

pub(crate) struct Program;

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "outbox{}", OPTIONS.get().map_or("", String::as_str))
    }
}

/// Notes the options to repeat. A value that may contain a password gets a placeholder, so that the command cannot reach another database.
pub(crate) fn repeat(args: &args::Database) {
    let url = args.database.as_deref();
    let url = url.map(|given| {
        if url::holds_password(given) || url::may_be_cut(given) {
            "URL"
        } else {
            given
        }
    });
    let command = args.password_command.as_ref().map(|_| "CMD");
    let file = args.password_file.as_deref().and_then(|path| path.to_str());
    let values = [
        ("database", url),
        ("table", args.table.as_deref()),
        ("password-file", file),
        ("password-command", command),
    ];
    let values = values
        .into_iter()
        .filter_map(|(name, value)| Some(format!(" --{name} {}", word(value?))));
    let flags = [(" --pooler", args.pooler), (" --cleartext", args.cleartext)];
    let flags = flags
        .into_iter()
        .filter(|(_, is_set)| *is_set)
        .map(|(flag, _)| flag.to_owned());
    OPTIONS.get_or_init(|| values.chain(flags).collect());
}

/// Adds the options to each quoted command in a fixed text, or in a text of the library.
pub(crate) fn with_options(text: &str) -> String {
    let mut parts = text.split("`outbox ");
    let mut all = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // A relay has added its table already.
        let with_table = part
            .strip_prefix("--table ")
            .and_then(|rest| rest.split_once(' '));
        all += &format!("`{OUTBOX} {}", with_table.map_or(part, |(_, rest)| rest));
    }
    all
}
