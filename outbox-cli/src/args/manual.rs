//! Checks the repository's documentation against the arguments, and generates the command's reference. No command is run.

use std::{fs, path::Path};

use clap::{Command, CommandFactory as _, error::ErrorKind};
use regex::Regex;

use super::{
    Args,
    help::{GROUPS, overview},
};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

#[test]
fn every_command_is_in_one_group() {
    let command = Args::command();
    let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    let mut visible = Vec::from_iter(visible.map(Command::get_name));
    let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
    visible.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, visible);
}

#[test]
fn the_reference_matches_the_help() {
    let mut page =
        "# Commands\n\nThis page is generated from the help of the [`outbox` command][cli]. \
        The database and journal options apply to every command.\n\n"
            .to_owned();
    page += &help_block(overview());
    let command = Args::command();
    for (title, names) in GROUPS {
        page += &format!("## {title}\n\n");
        for name in names.split(' ') {
            page += &section("outbox", command.find_subcommand(name).expect("a command"));
        }
    }
    page += "[cli]: ../operate/cli.md\n";

    let path = Path::new(ROOT).join("outbox/docs/reference/commands.md");
    if fs::read_to_string(&path).expect("the page") != page {
        assert!(
            std::env::var("INSTA_UPDATE").is_ok_and(|value| value == "always"),
            "commands.md is out of date; run `INSTA_UPDATE=always scripts/test args::manual`"
        );
        fs::write(path, page).expect("writes");
    }
}

/// The full description of a command and its subcommands, in the compact layout of `-h`.
fn section(parent: &str, command: &Command) -> String {
    let name = format!("{parent} {}", command.get_name());
    let about = command.get_long_about().or(command.get_about());
    let shown = command
        .clone()
        .bin_name(&name)
        .about(about.expect("a description").clone())
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .mut_args(|arg| match arg.get_long_help().cloned() {
            Some(help) => arg.help(help),
            None => arg,
        });
    let mut text = format!("### `{name}`\n\n{}", help_block(shown));
    text.extend(command.get_subcommands().map(|sub| section(&name, sub)));
    text
}

fn help_block(command: Command) -> String {
    let help = command.term_width(100).render_help().to_string();
    let lines = Vec::from_iter(help.lines().map(str::trim_end));
    format!("```text\n{}\n```\n\n", lines.join("\n"))
}

/// The reference is among the pages, so this also covers the examples in the help.
#[test]
#[ignore = "needs git; run scripts/test"]
fn every_documented_command_parses() {
    // A command ends at a shell operator or a comment. In the help, two spaces begin a comment.
    let in_block =
        r"(?m)(?:^ {0,4}|\$ |-- |/bin/|Example: |<\()(outbox [a-z-].*?)(?:  | [|>&#]|\)?$)";
    let in_block = Regex::new(in_block).expect("a pattern");
    let in_prose = Regex::new(r"`(outbox\s[a-z-][^`|>]*)").expect("a pattern");
    let continuation = Regex::new(r"\\\n *").expect("a pattern");
    let files = std::process::Command::new("git")
        .args(["-C", ROOT, "ls-files", "*.md", "alerts/rules.yml"])
        .output();
    let files = String::from_utf8(files.expect("git runs").stdout).expect("UTF-8");

    let mut count = 0;
    let mut errors = String::new();
    for file in files.lines() {
        let text = fs::read_to_string(Path::new(ROOT).join(file)).expect("a page");
        let text = continuation.replace_all(&text, "");
        let blocks = text.split("```").skip(1).step_by(2);
        let complete = blocks.flat_map(|block| in_block.captures_iter(block));
        let mentioned = in_prose.captures_iter(&text).map(|found| (found, false));
        for (found, is_complete) in complete.map(|found| (found, true)).chain(mentioned) {
            count += 1;
            if let Err(error) = parse(&found[1], is_complete) {
                errors += &format!("{file}: {}\n{error}\n", &found[1]);
            }
        }
    }
    assert!(errors.is_empty(), "{errors}");
    assert!(count > 300, "found only {count} commands");
}

/// A command in a sentence need not be complete, as in "run `outbox unsubscribe --to`".
fn parse(line: &str, is_complete: bool) -> Result<(), clap::Error> {
    let words = shlex::split(line).unwrap_or_else(|| panic!("unbalanced quotes: {line}"));
    let words = words.iter().map(|word| match word.as_str() {
        "<COMMAND>" => "stats",
        "ID" => "01890a5d-ac96-774b-bcce-b302099a8057",
        "SHELL" => "bash",
        "TOOL" => "sqlx",
        word => word,
    });
    let Err(error) = Args::command().try_get_matches_from(words) else {
        return Ok(());
    };
    let is_accepted = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => !is_complete,
        ErrorKind::InvalidValue => !is_complete && error.to_string().contains("none was supplied"),
        _ => false,
    };
    if is_accepted { Ok(()) } else { Err(error) }
}
