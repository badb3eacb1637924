//! The web service answers, delivers after the commit, and stops on one signal.
#![cfg(unix)]

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    process::{Child, ChildStdout, Command, Stdio},
    time::Duration,
};

mod support;

/// The running service, with its own database and port. It is killed if the test fails.
struct Service {
    process: Child,
    printed: BufReader<ChildStdout>,
    address: String,
    _folder: tempfile::TempDir,
}

impl Drop for Service {
    fn drop(&mut self) {
        // The process has already exited, unless the test failed.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Service {
    fn start() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("shop.db");
        let mut process = Command::new(support::example("axum-service"))
            .env("DATABASE_URL", format!("sqlite://{}", file.display()))
            .env("PORT", "0")
            .stdout(Stdio::piped())
            .spawn()
            .expect("the example starts");
        let mut printed = BufReader::new(process.stdout.take().expect("its output"));
        let line = line(&mut printed);
        let address = line.strip_prefix("listening on http://");
        Self {
            process,
            address: address.expect("its address").to_owned(),
            printed,
            _folder: folder,
        }
    }

    /// Sends a request, and returns the status line and the body of the response.
    fn ask(&self, method: &str, path: &str, json: &str) -> (String, String) {
        let mut stream = TcpStream::connect(&self.address).expect("it listens");
        let time = Some(Duration::from_secs(30));
        stream.set_read_timeout(time).expect("a timeout");
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{json}",
            json.len()
        )
        .expect("it takes the request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("it answers");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        let status = head.lines().next().expect("a status line");
        (status.to_owned(), body.to_owned())
    }
}

fn line(printed: &mut BufReader<ChildStdout>) -> String {
    let mut line = String::new();
    printed.read_line(&mut line).expect("it prints");
    line.trim_end().to_owned()
}

#[test]
fn a_request_is_answered_delivered_and_the_service_stops_on_sigterm() {
    let mut service = Service::start();
    assert_eq!(
        service.ask("GET", "/health", ""),
        ("HTTP/1.1 200 OK".to_owned(), "live\n".to_owned())
    );

    let (status, body) = service.ask("POST", "/orders", r#"{"item": "cup", "quantity": 0}"#);
    assert_eq!(status, "HTTP/1.1 422 Unprocessable Entity");
    assert!(body.contains("`quantity`"), "{body}");

    // The refused order was rolled back, so this one is the first.
    let (status, body) = service.ask("POST", "/orders", r#"{"item": "teapot", "quantity": 1}"#);
    assert_eq!(
        (status.as_str(), body.as_str()),
        ("HTTP/1.1 201 Created", "order 1 is placed\n")
    );
    let confirmed = line(&mut service.printed);
    assert!(
        confirmed.starts_with("order 1: 1 x teapot is confirmed (message "),
        "{confirmed}"
    );

    // The shell's builtin, because the `kill` program is not installed on every machine.
    let killed = Command::new("/bin/sh")
        .args(["-c", &format!("kill -TERM {}", service.process.id())])
        .status();
    assert!(killed.expect("`kill` runs").success());
    assert_eq!(line(&mut service.printed), "stopped; messages delivered: 1");
    let ended = service.process.wait().expect("it ends");
    assert!(ended.success(), "{ended}");
}

/// The page of the manual quotes this example, line by line.
#[test]
fn the_page_quotes_the_example() {
    let source = include_str!("../axum-service.rs");
    let lines = |text: &str| -> Vec<String> {
        let lines = text.lines().map(|line| line.trim().to_owned());
        lines.collect()
    };
    let source = lines(source);
    let page = include_str!("../../outbox/docs/start/axum.md");
    let quotes: Vec<_> = page.split("```rust,ignore\n").skip(1).collect();
    assert!(quotes.len() > 4, "{} quotes", quotes.len());
    for quote in quotes {
        let quote = lines(quote.split("```").next().unwrap_or_default());
        assert!(
            source.windows(quote.len()).any(|lines| lines == quote),
            "the example does not have these lines: {quote:#?}"
        );
    }
}
