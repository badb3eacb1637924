//! Tries many changes in one pair of programs, because each program takes seconds to compile.

use outbox_ui_cases::cases;

use crate::{MANIFEST, accept};

/// One change of the message `M`, as Rust code.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Case {
    /// The items beside the message, and its fields, in each build.
    pub(crate) was: [&'static str; 2],
    pub(crate) is: [&'static str; 2],
    /// The edits of the step. Without them, the version stays the same.
    pub(crate) step: Option<&'static str>,
    /// A part of the refusal, or an empty string if the change is accepted.
    pub(crate) refusal: &'static str,
    /// Payloads of version 1, and the messages that they become.
    pub(crate) reads: &'static [[&'static str; 2]],
}

pub(crate) const CASE: Case = Case {
    was: ["", ""],
    is: ["", ""],
    step: Some(""),
    refusal: "",
    reads: &[],
};

const HELPERS: &str = r#"
    #![allow(warnings)]
    use {serde_json::Value, std::collections::{BTreeMap, HashSet}};
    fn is<T: PartialEq + From<u8>, const N: u8>(value: &T) -> bool { *value == N.into() }
    fn of<T: From<u8>, const N: u8>() -> T { N.into() }
    fn cents(euros: u16) -> u32 { u32::from(euros) * 100 }
    fn euros(cents: u32) -> Result<u16, &'static str> { (cents / 100).try_into().map_err(|_| "is too large") }
    fn json(text: &str) -> Value { text.parse().expect("JSON") }
    fn read<M: outbox::Message>(payload: &str) -> Value { serde_json::json!(M::from_earlier(1, payload).expect("converted")) }
"#;

pub(crate) fn program(cases: &[Case], module: impl Fn(usize, &Case) -> String) -> String {
    let modules = cases.iter().enumerate();
    let modules =
        modules.map(|(n, case)| format!("mod c{n} {{ use super::*; {} }}\n", module(n, case)));
    HELPERS.to_owned() + &String::from_iter(modules)
}

pub(crate) fn message(n: usize, [items, fields]: [&str; 2], arguments: &str) -> String {
    format!("{items} #[outbox::message(topic = \"t{n}\", {arguments})] pub struct M {{ {fields} }}")
}

/// The output of a case's failed tests.
pub(crate) fn failures(output: &str, n: usize) -> String {
    let (details, _) = output.rsplit_once("\nfailures:\n").unwrap_or_default();
    let parts = details.split("\n---- ");
    parts
        .filter(|part| part.starts_with(&format!("c{n}::")))
        .collect()
}

#[track_caller]
pub(crate) fn assert_cases(all: &[Case]) {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &program(all, |n, case| message(n, case.was, ""))).expect("accepted");
    let second = program(all, |n, case| {
        let arguments = case
            .step
            .map_or_default(|edits| format!("version = 2, step(from = 1, {edits})"));
        let reads = case.reads.iter().map(|[payload, message]| {
            format!("assert_eq!(read::<M>({payload:?}), json({message:?}));")
        });
        format!(
            "{} #[test] fn reads() {{ {} }}",
            message(n, case.is, &arguments),
            String::from_iter(reads)
        )
    });
    let output = accept(&package, &second).unwrap_or_else(|output| output);
    let wrong = all.iter().enumerate().filter_map(|(n, case)| {
        let failures = failures(&output, n);
        let is_right =
            failures.is_empty() == case.refusal.is_empty() && failures.contains(case.refusal);
        (!is_right).then(|| format!("{case:?}:\n{failures}\n\n"))
    });
    let wrong = String::from_iter(wrong);
    assert!(wrong.is_empty(), "{wrong}");
}
