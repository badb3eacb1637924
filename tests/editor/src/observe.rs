//! Performs an action, and returns what the user sees as a text.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::{
    action::{Action, Kind},
    project::Project,
    server::{Server, list, number, text},
    sources::{Cursor, Sources, file_of},
};

const LONGEST_TOOLTIP: usize = 1000;
const GENERATED_NAMES: [&str; 6] = [
    "__private",
    "__outbox",
    "OUTBOX_",
    "OutboxHandler",
    "OutboxImported",
    "OfThe",
];

pub(crate) fn observe(
    kind: Kind,
    action: &Action,
    mut sources: Sources,
    cursor: &Cursor,
    server: &mut Server,
    project: &Project,
) -> Result<String> {
    server.show(&sources)?;
    let (uri, position, input) = (
        server.uri(&cursor.file),
        sources.position(cursor),
        &action.input,
    );
    let mut ask = |method: &str, mut params: Value| {
        params["textDocument"] = json!({ "uri": uri });
        params["position"] = position.clone();
        server.request(&format!("textDocument/{method}"), &params)
    };
    match kind {
        Kind::Hover => {
            let tooltip = text(&ask("hover", json!({}))?["contents"]["value"]).to_owned();
            ensure!(
                tooltip.len() <= LONGEST_TOOLTIP,
                "the tooltip has {} characters: {tooltip:?}",
                tooltip.len()
            );
            without_generated_names(tooltip)
        }
        Kind::Definition => {
            let targets = ask("definition", json!({}))?;
            let lines = Vec::from_iter(list(&targets).iter().map(|target| sources.line(target)));
            ensure!(
                lines.len() == 1,
                "there are {} definitions: {lines:?}",
                lines.len()
            );
            Ok(lines.concat())
        }
        Kind::References => {
            let found = ask(
                "references",
                json!({ "context": { "includeDeclaration": true } }),
            )?;
            Ok(Vec::from_iter(list(&found).iter().map(|place| sources.line(place))).join("\n"))
        }
        Kind::Symbols => {
            let found = server.request("workspace/symbol", &json!({ "query": input }))?;
            let own = list(&found)
                .iter()
                .filter(|symbol| file_of(text(&symbol["location"]["uri"])).is_some());
            Ok(bracketed(own.map(|symbol| &symbol["name"])))
        }
        Kind::Colour => {
            let tokens = ask("semanticTokens/full", json!({}))?;
            let index =
                token_type(&tokens["data"], &position).context("no token begins at the cursor")?;
            Ok(text(&server.token_types[index]).to_owned())
        }
        Kind::Hints => {
            let end = sources.position(&sources.end_of(&cursor.file));
            let hints = ask(
                "inlayHint",
                json!({ "range": { "start": { "line": 0, "character": 0 }, "end": end } }),
            )?;
            let in_line = list(&hints)
                .iter()
                .filter(|hint| hint["position"]["line"] == position["line"]);
            // A label is a text, or a list of parts.
            let parts = in_line.flat_map(|hint| {
                list(&hint["label"])
                    .iter()
                    .map(|part| &part["value"])
                    .chain([&hint["label"]])
            });
            Ok(parts.map(text).collect())
        }
        Kind::Completion => {
            let offered = ask("completion", json!({}))?;
            Ok(bracketed(
                list(&offered["items"])
                    .iter()
                    .map(|item| &item["textEdit"]["newText"]),
            ))
        }
        Kind::Diagnostics => diagnostics(server, &sources),
        Kind::Fix => {
            let fixes = ask(
                "codeAction",
                json!({ "range": { "start": position, "end": position }, "context": { "diagnostics": [] } }),
            )?;
            let fix = list(&fixes)
                .iter()
                .find(|fix| text(&fix["title"]).starts_with(input));
            sources.apply(&fix.context("the fix is not offered")?["edit"])?;
            project.ensure_compiles(&sources)?;
            Ok(sources.0.into_values().collect())
        }
        Kind::Rename => {
            ask("prepareRename", json!({}))?;
            sources.apply(&ask("rename", json!({ "newName": input }))?)?;
            project.ensure_compiles(&sources)?;
            Ok(sources.0.into_values().collect())
        }
        Kind::Cargo => project.cargo(input, &sources),
        Kind::Page => without_generated_names(project.page(input, &sources)?),
    }
}

fn diagnostics(server: &mut Server, sources: &Sources) -> Result<String> {
    let mut lines = Vec::new();
    for (file, source) in &sources.0 {
        let params = json!({ "textDocument": { "uri": server.uri(file) } });
        for item in list(&server.request("textDocument/diagnostic", &params)?["items"]) {
            lines.push(format!(
                "<{}> {}",
                &source[sources.range(file, &item["range"])],
                text(&item["message"])
            ));
        }
    }
    Ok(lines.join("\n"))
}

/// Each token has five numbers: its line and column relative to the previous token, its length, its type and its modifiers.
fn token_type(data: &Value, position: &Value) -> Option<usize> {
    let (mut line, mut column) = (0, 0);
    list(data).chunks(5).find_map(|token| {
        line += number(&token[0]);
        column = number(&token[1]) + if token[0] == 0 { column } else { 0 };
        (position["line"] == line && position["character"] == column).then(|| number(&token[3]))
    })
}

fn bracketed<'a>(names: impl Iterator<Item = &'a Value>) -> String {
    names.flat_map(|name| ["<", text(name), ">"]).collect()
}

fn without_generated_names(seen: String) -> Result<String> {
    for name in GENERATED_NAMES {
        ensure!(
            !seen.contains(name),
            "the generated name {name:?} is in {seen:?}"
        );
    }
    Ok(seen)
}
