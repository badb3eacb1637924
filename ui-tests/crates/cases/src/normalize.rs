//! What the compiler says, in a form that holds on each machine and while other files change.

use std::path::Path;

use crate::CRATE;

/// More spaces than this before a line without a gutter, and it continues the list above it.
const CONTINUED: usize = 10;

/// The paths that stand in messages.
pub(crate) struct Places<'a> {
    pub(crate) case: &'a Path,
    pub(crate) package: &'a Path,
    pub(crate) workspace: &'a Path,
}

impl Places<'_> {
    /// One message, as it stands in a `.stderr` file.
    pub(crate) fn of(&self, message: &str) -> String {
        let (mut lines, mut foreign) = (Vec::new(), false);
        for line in without_drivers(message) {
            let start = line.trim_start();
            let mut line = line.trim_end().to_owned();
            if ["--> ", "::: "]
                .iter()
                .any(|arrow| start.starts_with(arrow))
            {
                (line, foreign) = self.place(&line);
            } else if foreign && start.starts_with(|c: char| c.is_ascii_digit() || "|.".contains(c))
            {
                line = without_number(&line);
            } else if is_noise(start) {
                continue;
            } else {
                foreign = false;
                line = without_count(&line).replace(CRATE, "$CRATE");
                // The compiler adds this prefix if an optional dependency has an item of the same name.
                line = line.replace("`_serde::Serialize`", "`Serialize`");
                line = line.replace(&format!("{}/", self.package.display()), "$DIR/");
            }
            lines.push(line);
        }
        let text = moved_left(lines).join("\n");
        match text.trim_end() {
            "" => String::new(),
            text => format!("{text}\n"),
        }
    }

    /// A line that names a place in a file, and whether that is another file than the case: its lines may move.
    fn place(&self, line: &str) -> (String, bool) {
        let at = line.len() - line.trim_start().len() + "--> ".len();
        let (arrow, place) = line.split_at(at);
        if place.starts_with(&*self.case.to_string_lossy()) {
            let place = &place[self.package.as_os_str().len() + 1..];
            return (format!("{arrow}{place}"), false);
        }
        let file = place.trim_end_matches(|c: char| c.is_ascii_digit() || c == ':');
        (format!("{arrow}{}", self.shared(file)), true)
    }

    /// The path of a file without what is this machine's own.
    fn shared(&self, file: &str) -> String {
        if let Some((_, rest)) = file.split_once("/registry/src/") {
            let mut parts = rest.splitn(3, '/').skip(1);
            let (package, file) = (
                parts.next().unwrap_or_default(),
                parts.next().unwrap_or_default(),
            );
            let name = package
                .split_once('.')
                .and_then(|(name, _)| name.rsplit_once('-'));
            return format!(
                "$CARGO/{}-$VERSION/{file}",
                name.map_or(package, |(name, _)| name)
            );
        }
        if let Some((_, file)) = file.split_once("/library/") {
            return format!("$RUST/{file}");
        }
        let file = Path::new(file)
            .strip_prefix(self.workspace)
            .unwrap_or(Path::new(file));
        format!("$WORKSPACE/{}", file.display())
    }
}

/// The lines of a message, without the hints that depend on the drivers in the build, such as the types that implement `Enlist`.
fn without_drivers(message: &str) -> impl Iterator<Item = &str> {
    const HINTS: [&str; 5] = [
        "the trait `Enlist` is implemented for",
        "other types implement trait `Enlist",
        "similarly named trait `hyper_util::",
        "multiple different versions of crate `sqlx_core`",
        "you can use `cargo tree`",
    ];
    let mut is_in_hint = false;
    message.lines().filter(move |line| {
        let text = line.trim_start().trim_prefix("= ");
        if text.starts_with("help: ") || text.starts_with("note: ") {
            is_in_hint = HINTS.iter().any(|hint| text.contains(hint));
        }
        !is_in_hint
    })
}

/// What ends each run of the compiler, and where it puts long names of types.
fn is_noise(line: &str) -> bool {
    let line = line.trim_prefix("= note: ");
    [
        "error: aborting due to ",
        "For more information about ",
        "Some errors have detailed explanations:",
        "the full type name has been written to",
        "the full name for the type has been written to",
        "consider using `--verbose` to print the full type name",
    ]
    .iter()
    .any(|noise| line.starts_with(noise))
}

/// `and 93 others` as `and $N others`.
fn without_count(line: &str) -> String {
    let count = line
        .trim_start()
        .strip_prefix("and ")
        .and_then(|rest| rest.strip_suffix(" others"));
    match count {
        Some(count) if count.parse::<u32>().is_ok() => line.replace(count, "$N"),
        _ => line.to_owned(),
    }
}

/// The line with spaces in place of its number in the source.
fn without_number(line: &str) -> String {
    let end = line
        .find(|c: char| c != ' ' && !c.is_ascii_digit())
        .unwrap_or(line.len());
    " ".repeat(end) + &line[end..]
}

/// Takes away the room for numbers that are longer than all that are left.
fn moved_left(mut lines: Vec<String>) -> Vec<String> {
    let mut at = 0;
    while at < lines.len() {
        let heads = ["error", "warning", "note: "]
            .iter()
            .any(|head| lines[at].starts_with(head));
        at += 1;
        if !heads
            || !lines
                .get(at)
                .is_some_and(|line| line.trim_start().starts_with("--> "))
        {
            continue;
        }
        let (mut end, mut note, mut gutters) = (at, false, Vec::new());
        while let Some(line) = lines.get(end) {
            let is_continued = note && line.starts_with("      ");
            note = is_continued
                || line == "..."
                || line.starts_with("note:")
                || line.starts_with("help:");
            match gutter(line) {
                _ if note => {}
                Some(room) => gutters.push((end, room)),
                None if spaces(line) > CONTINUED => gutters.push((end, usize::MAX)),
                None => break,
            }
            end += 1;
        }
        let least = gutters.iter().map(|&(_, room)| room).min().unwrap_or(0);
        for (line, _) in gutters {
            let cut = lines[line].find(' ').unwrap_or(0);
            lines[line].replace_range(cut..cut + least, "");
        }
        at = end;
    }
    lines
}

/// How many spaces a line with a gutter can do without.
fn gutter(line: &str) -> Option<usize> {
    if let Some(rest) = line.strip_prefix("... ") {
        return Some(spaces(rest));
    }
    let before = spaces(line);
    let digits = line[before..]
        .bytes()
        .take_while(u8::is_ascii_digit)
        .count();
    let after = spaces(&line[before + digits..]);
    let rest = &line[before + digits + after..];
    let marks: &[&str] = if digits > 0 {
        &["|", "~", "+", "-"]
    } else {
        &["|", "-->", ":::", "="]
    };
    let marked = marks
        .iter()
        .any(|mark| rest == *mark || rest.starts_with(&format!("{mark} ")));
    (marked && before + after > 0).then(|| before + after - 1)
}

fn spaces(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}
