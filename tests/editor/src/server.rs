//! A client of the Language Server Protocol, with its rust-analyzer process.

use std::{
    io::{BufRead, BufReader, Write as _},
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

use crate::sources::Sources;

/// The error codes that ask the client to repeat a request: `ContentModified` and `ServerCancelled`.
const REPEAT: [i64; 2] = [-32801, -32802];

pub(crate) struct Server {
    process: Child,
    messages: Receiver<Value>,
    root: String,
    open: Sources,
    /// Numbers both requests and versions of files.
    counter: u64,
    pub(crate) token_types: Value,
}

impl Server {
    /// Starts rust-analyzer, and waits until it has loaded the project.
    pub(crate) fn start(toolchain: &Path, root: &Path) -> Result<Self> {
        let mut process = Command::new(toolchain.join("bin/rust-analyzer"))
            .env("CARGO_TARGET_DIR", root.join("target"))
            .env("RA_LOG", "error")
            .current_dir(root)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start rust-analyzer")?;
        let mut output = BufReader::new(process.stdout.take().context("no pipe")?);
        let (sender, messages) = mpsc::channel();
        thread::spawn(move || {
            while read(&mut output).is_some_and(|message| sender.send(message).is_ok()) {}
        });
        let mut server = Self {
            process,
            messages,
            root: format!("file://{}", root.display()),
            open: Sources::default(),
            counter: 0,
            token_types: Value::Null,
        };
        let answer = server.request("initialize", &settings(toolchain, &server.root))?;
        server.token_types =
            answer["capabilities"]["semanticTokensProvider"]["legend"]["tokenTypes"].clone();
        server.send(json!({ "method": "initialized", "params": {} }))?;
        loop {
            let status = &server.receive()?["params"];
            if status["quiescent"] == true {
                ensure!(
                    status["health"] == "ok",
                    "rust-analyzer cannot load the project: {status}"
                );
                return Ok(server);
            }
        }
    }

    pub(crate) fn uri(&self, file: &str) -> String {
        format!("{}/src/{file}", self.root)
    }

    /// Puts the sources into the editor, without saving them.
    pub(crate) fn show(&mut self, sources: &Sources) -> Result<()> {
        for (file, text) in &sources.0 {
            self.counter += 1;
            let (uri, version) = (self.uri(file), self.counter);
            match self.open.0.insert(file.clone(), text.clone()) {
                None => self.send(json!({
                    "method": "textDocument/didOpen",
                    "params": { "textDocument": { "uri": uri, "version": version, "languageId": "rust", "text": text } },
                }))?,
                Some(old) if old != *text => self.send(json!({
                    "method": "textDocument/didChange",
                    "params": { "textDocument": { "uri": uri, "version": version }, "contentChanges": [{ "text": text }] },
                }))?,
                Some(_) => {}
            }
        }
        Ok(())
    }

    pub(crate) fn request(&mut self, method: &str, params: &Value) -> Result<Value> {
        for _ in 0..100 {
            self.counter += 1;
            self.send(json!({ "id": self.counter, "method": method, "params": params }))?;
            let mut answer = self.receive()?;
            while answer["id"] != self.counter || !answer["method"].is_null() {
                answer = self.receive()?;
            }
            match answer["error"]["code"].as_i64() {
                None => return Ok(answer["result"].take()),
                Some(code) if REPEAT.contains(&code) => {}
                Some(_) => bail!("{method} failed: {}", answer["error"]["message"]),
            }
        }
        bail!("rust-analyzer keeps cancelling {method}")
    }

    fn send(&mut self, mut message: Value) -> Result<()> {
        message["jsonrpc"] = "2.0".into();
        let (body, input) = (
            message.to_string(),
            self.process.stdin.as_mut().context("no pipe")?,
        );
        Ok(write!(
            input,
            "Content-Length: {}\r\n\r\n{body}",
            body.len()
        )?)
    }

    fn receive(&self) -> Result<Value> {
        self.messages
            .recv_timeout(Duration::from_mins(15))
            .context("rust-analyzer does not answer")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // These fail only if the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn settings(toolchain: &Path, root: &str) -> Value {
    json!({
        "rootUri": root,
        "capabilities": {
            "experimental": { "serverStatusNotification": true },
            "workspace": {
                "workspaceEdit": { "documentChanges": true },
                // The server then watches no files, so saving for cargo does not disturb it.
                "didChangeWatchedFiles": { "dynamicRegistration": true },
            },
            "textDocument": {
                "diagnostic": {},
                "hover": { "contentFormat": ["markdown"] },
                "codeAction": { "codeActionLiteralSupport": { "codeActionKind": { "valueSet": [] } } },
                "completion": {
                    "completionItem": { "snippetSupport": true, "resolveSupport": { "properties": ["additionalTextEdits"] } },
                },
            },
        },
        "initializationOptions": {
            "cachePriming": { "enable": false },
            "checkOnSave": false,
            "cargo": {
                "sysrootSrc": toolchain.join("lib/rustlib/src/rust/library"),
                "buildScripts": { "useRustcWrapper": false },
            },
            "diagnostics": { "experimental": { "enable": true }, "disabled": ["inactive-code"] },
            "workspace": { "symbol": { "search": { "kind": "all_symbols", "limit": 100_000 } } },
        },
    })
}

fn read(output: &mut impl BufRead) -> Option<Value> {
    let headers = output
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty());
    let length = headers
        .filter_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok())
        .last()?;
    let mut body = vec![0; length];
    output.read_exact(&mut body).ok()?;
    serde_json::from_slice(&body).ok()
}

pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn number(value: &Value) -> usize {
    value.as_u64().unwrap_or_default() as usize
}
