//! Programs in which a router reads a message in each possible way, or omits it.

use std::collections::BTreeSet;

use outbox_ui_cases::{Target, cases};

const HERE: &str = "[package.metadata.outbox]\nreaders = 'here'";
const ELSEWHERE: &str = "\u{feff}[package]\r\nmetadata.outbox = { readers = \"elsewhere\" }\r\n";

const SINK: &str = "#[derive(Clone)] pub struct Bus; impl outbox::sink::Sink for Bus { async fn deliver(&self, _: Vec<outbox::sink::Outgoing>) {} }";

/// Each declares `Taken`. With it come the messages that need a reader, and those that a reader of `Taken` leaves unread.
const TYPES: &[(&str, &[&str], &[&str])] = &[
    (
        r#"#[message(topic = "a")] pub struct Taken;"#,
        &["Taken"],
        &[],
    ),
    (
        r#"#[message(topic = "a")] pub struct A; pub type Taken = A;"#,
        &["A"],
        &[],
    ),
    (
        r#"#[message(topic = "a")] pub struct Taken; #[message(topic = "a")] pub struct Copied;"#,
        &["Taken", "Copied"],
        &["Copied"],
    ),
    (
        r#"#[message(topic = "a", read_elsewhere)] pub struct Taken; #[message(topic = "b", role = publisher)] pub struct B;"#,
        &[],
        &[],
    ),
    (r#"VERSIONS pub type Taken = New;"#, &["Old", "New"], &[]),
    (
        r#"VERSIONS pub type Taken = Old;"#,
        &["Old", "New"],
        &["New"],
    ),
    (
        r#"#[event(prefix = "a")] pub enum Taken { A, B }"#,
        &["TakenA", "TakenB"],
        &[],
    ),
    (
        r#"#[event(prefix = "a")] pub enum E { A, B, #[outbox(read_elsewhere)] C } pub type Taken = EA;"#,
        &["EA", "EB"],
        &["EB"],
    ),
    (
        r#"VERSIONS #[event(prefix = "b")] pub enum E { A } #[derive(Event)] pub enum Taken { A(Box<New>), B(E) }"#,
        &["Old", "New", "EA"],
        &[],
    ),
];

const VERSIONS: &str = r#"#[message(topic = "a")] pub struct Old; #[message(topic = "a", version = 2, from = Old)] pub struct New;
    impl From<Old> for New { fn from(_: Old) -> Self { Self } }"#;

/// Each has items, the entries of the router, and whether that reads `Taken`.
const READERS: &[(&str, &str, bool)] = &[
    ("#[handler] pub async fn on(_: Taken) {}", "on", true),
    (
        r#"#[handler(subscriber = "s")] pub async fn on(_: Taken) {}"#,
        "on",
        true,
    ),
    (
        "#[handler(batch = 9)] pub async fn on(_: Vec<Taken>) {}",
        "on",
        true,
    ),
    (
        "#[handler] pub async fn on(_: Taken) {} static INNER: Router = router![on];",
        "..INNER",
        true,
    ),
    ("", "Taken => crate::Bus", true),
    ("#[handler] pub async fn on(_: Taken) {}", "", false),
    (
        "#[handler] pub async fn on(_: Taken) {}",
        "#[cfg(any())] on",
        false,
    ),
];

/// A program with one module on each line, and the line and the name of each message that no router reads.
fn program() -> (String, BTreeSet<(usize, String)>) {
    let (mut lines, mut unread) = (vec![format!("{SINK} pub fn main() {{}}")], BTreeSet::new());
    for (types, all, others) in TYPES {
        for (items, entries, is_read) in READERS {
            let (line, types) = (
                lines.len() + 1,
                types.replace("VERSIONS", VERSIONS).replace('\n', ""),
            );
            lines.push(format!(
                "pub mod m{line} {{ use outbox::*; {types} {items} pub fn routes() -> Router<crate::Bus> {{ router![{entries}] }} }}"
            ));
            let names = if *is_read { others } else { all };
            unread.extend(names.iter().map(|name| (line, (*name).to_owned())));
        }
    }
    (lines.join("\n"), unread)
}

fn warned(manifest: &str, code: &str, target: Target) -> BTreeSet<(usize, String)> {
    let messages = cases!()
        .package(manifest)
        .compile(code, target)
        .unwrap_or_else(|errors| panic!("{errors}"));
    let warning = |message: &str| {
        let name = message
            .split_once("warning: constant `no_router_reads_")?
            .1
            .split_once("__")?
            .0;
        Some((message.split(':').nth(1)?.parse().ok()?, name.to_owned()))
    };
    messages.lines().filter_map(warning).collect()
}

#[test]
fn exactly_the_messages_that_no_router_reads_cause_a_warning() {
    let (code, unread) = program();
    assert_eq!(warned("", &code, Target::Program), unread);
    assert_eq!(warned(HERE, &code, Target::Library), unread);
}

#[test]
fn a_reader_that_does_not_name_the_type_counts_too() {
    let view = r#"#[message(topic = "b", role = reader)] pub struct View; #[handler] async fn on(_: View) {}"#;
    let generic = "#[derive(Event)] pub enum Only<M: Message> { It(M) } type Taken = Only<New>; #[handler] async fn on(_: Taken) {}";
    let nested = &generic.replace(
        "type Taken = Only<New>;",
        "#[derive(Event)] enum Taken { A(Only<New>) }",
    )[..];
    let other_router = r#"mod inner { pub fn routes() -> outbox::Router<crate::Bus> { outbox::router!["b" => crate::Bus] } }"#;
    for (items, entries, expected) in [
        ("", r#""b" => Bus"#, &["New", "Old"][..]),
        (other_router, r#""b" => Bus"#, &["New", "Old"]),
        // A forward by name reads only the first version.
        ("", r#""a" => Bus"#, &["B", "New"]),
        (
            "",
            r#""c" => Bus, #[cfg(any())] "b" => Bus"#,
            &["B", "New", "Old"],
        ),
        (view, "on", &["New", "Old"]),
        (generic, "on", &[]),
        (nested, "on", &[]),
    ] {
        let code = format!(
            r#"use outbox::*; {SINK} {VERSIONS} const NAME: &str = "b"; #[message(topic = NAME)] struct B; {items}
            fn main() {{ let _: Router<Bus> = router![{entries}]; }}"#
        );
        let warnings = warned("", &code.replace('\n', ""), Target::Program);
        assert_eq!(
            Vec::from_iter(warnings.iter().map(|(_, name)| name)),
            expected,
            "{items} {entries}"
        );
    }
}

#[test]
fn the_target_and_the_manifest_decide_which_messages_need_a_reader() {
    let code = r#"#[outbox::message(topic = "a")] pub struct Exported; #[outbox::message(topic = "b")] struct Private; fn main() {}"#;
    for (manifest, target, expected) in [
        ("", Target::Program, &["Exported", "Private"][..]),
        ("", Target::Library, &["Private"]),
        (HERE, Target::Tests, &[]),
        (ELSEWHERE, Target::Program, &[]),
    ] {
        let names = Vec::from_iter(
            warned(manifest, code, target)
                .into_iter()
                .map(|(_, name)| name),
        );
        assert_eq!(names, expected, "{manifest} {target:?}");
    }
    let errors = cases!()
        .package(&HERE.replace("here", "there"))
        .compile(code, Target::Program)
        .expect_err("invalid");
    assert!(errors.contains(r#"write `readers = "here"`"#), "{errors}");
}

#[test]
fn a_program_that_forbids_dead_code_compiles() {
    let code = format!(
        r#"#![forbid(dead_code)] {SINK}
        #[outbox::message(topic = "a")] struct Handled;
        #[outbox::message(topic = "b")] pub struct ForwardedByName;
        #[outbox::handler] async fn on(_: Handled) {{}}
        fn main() {{ let _: outbox::Router<Bus> = outbox::router![on, "b" => Bus]; }}"#
    );
    assert_eq!(
        cases!().package("").compile(&code, Target::Program),
        Ok(String::new())
    );
}

#[test]
fn a_build_finds_a_circle_in_a_generic_router() {
    let case = include_str!("../../fail/receives_and_forwards.rs");
    let (items, rest) = case.split_once("static FORWARDS").expect("routers");
    let generic = &rest[rest.find("fn generic").expect("a function")..];
    let code = format!(
        "{items}const {generic} static ROUTER: Router<Queue> = generic(); #[test] fn used() {{ std::hint::black_box(&ROUTER); }}"
    );
    let errors = cases!()
        .package("")
        .compile(&code, Target::Tests)
        .expect_err("a circle");
    assert!(errors.contains("could circle forever"), "{errors}");
}
