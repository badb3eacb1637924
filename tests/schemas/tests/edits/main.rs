//! Compares the verdicts of the schema test and of `outbox check` with serde, on random edits of random messages.
//!
//! Each seed gives one program with both builds of every pair. The program builds random values of its types, and lets each build read
//! the other's payloads. `OUTBOX_TEST_EDITS` names other seeds, separated by commas.

mod edit;
#[expect(dead_code, reason = "the generated programs use it")]
mod judge;
mod model;
#[expect(dead_code, reason = "the generated programs use it")]
mod runtime;
mod source;
mod steps;

use std::process::Command;

use outbox_ui_cases::{Target, cases};

use crate::{judge::Outcome, model::Message, runtime::Random};

const SEEDS: &str = "1,2,3,4,5,6,7,8,9,10,11,12,13";
const MESSAGES_PER_SEED: usize = 20;
const EDITS_PER_MESSAGE: usize = 5;

const PRELUDE: &str = concat!(
    "#![allow(warnings)]
    #[macro_use] #[path = \"",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/edits/runtime.rs\"] mod runtime;
    #[path = \"",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/edits/judge.rs\"] mod judge;
    use {judge::Build, runtime::*, std::collections::BTreeMap};
    "
);

/// A message, and its edits with their names.
type Family = (Message, Vec<(Message, &'static str)>);

#[derive(Default)]
struct Tally {
    messages: usize,
    unreadable_messages: usize,
    harmful: usize,
    harmless: usize,
    harmful_bodies: usize,
    harmful_steps: usize,
    harmless_steps: usize,
    refused_steps: Vec<String>,
    /// The reports of each kind of wrong verdict.
    misses: Vec<String>,
    check_misses: Vec<String>,
    limits: Vec<String>,
    refusals: Vec<String>,
    objections: Vec<String>,
    refused_messages: Vec<String>,
}

#[test]
#[ignore = "compiles a thousand pairs of types; run scripts/test --full schema-edits"]
fn no_harmful_edit_is_called_compatible() {
    let seeds = std::env::var("OUTBOX_TEST_EDITS").unwrap_or_else(|_| SEEDS.to_owned());
    let mut tally = Tally::default();
    for seed in seeds.split(',') {
        let mut random = Random(seed.parse().expect("a seed is a number"));
        let families = Vec::from_iter((0..MESSAGES_PER_SEED).map(|_| {
            let message = Message::random(&mut random);
            let edits = (0..EDITS_PER_MESSAGE).map(|_| edit::edited(&message, &mut random));
            let mut edits = Vec::from_iter(edits);
            edits.push(edit::stepped(&message, &mut random));
            (message, edits)
        }));
        tally.add(seed, &families, &run(&families));
    }
    println!("{}", tally.report());
    assert!(tally.harmful > 0 && tally.harmless > 0);
    assert!(
        tally.misses.is_empty() && tally.check_misses.is_empty(),
        "a harmful edit was called compatible"
    );
    assert!(
        tally.refusals.len() * 10 <= tally.harmless,
        "more than one in ten harmless edits was refused"
    );
}

fn run(families: &[Family]) -> Vec<Outcome> {
    let mut code =
        format!("{PRELUDE}#[test] fn all() {{ std::panic::set_hook(Box::new(|_| ()));\n");
    for (old, edits) in families {
        let edits = edits.iter();
        let edits =
            edits.map(|(new, _)| format!("|| {{ {} build }},", source::build(new, Some(old))));
        let edits = String::from_iter(edits);
        code += &format!(
            "(|| {{ {} build.judge(&[{edits}]) }})();\n",
            source::build(old, None)
        );
    }
    let cases = cases!();
    let package = cases.package("[package.metadata.outbox]\nschema = true");
    if let Err(errors) = package.compile(&(code + "}"), Target::Tests) {
        panic!("{errors}");
    }
    let ran = Command::new(package.path("case"))
        .args(["--exact", "all", "--nocapture"])
        .env("OUTBOX_SCHEMA", "accept")
        .current_dir(package.path(""))
        .output()
        .expect("the program starts");
    let printed = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{printed}");
    let outcomes = printed
        .lines()
        .filter_map(|line| line.strip_prefix("outcome: "));
    outcomes
        .map(|outcome| serde_json::from_str(outcome).expect("an outcome"))
        .collect()
}

/// The manual's limits: a function may reject any invented value, so a fallback from it does not show that the type can't read itself.
/// And a schema does not show a default that is written as null.
fn is_beyond_limit(outcome: &Outcome, message: &Message) -> bool {
    outcome.is_own_loss && (message.hides_function() || message.hides_default())
}

impl Tally {
    fn add(&mut self, seed: &str, families: &[Family], outcomes: &[Outcome]) {
        let mut outcomes = outcomes.iter();
        for (old, edits) in families {
            let before = source::definitions(old);
            let first = outcomes.next().expect("an outcome for each message");
            self.messages += 1;
            self.unreadable_messages += usize::from(first.harm.is_some());
            let report = |why| format!("seed {seed}, a new message:\n{before}{why}");
            match (&first.harm, &first.refusal) {
                (Some(harm), None) if is_beyond_limit(first, old) => self.limits.push(report(harm)),
                (Some(harm), None) => self.misses.push(report(harm)),
                (None, Some(refusal)) => self.refused_messages.push(report(refusal)),
                _ => {}
            }
            for (new, edit) in edits.iter().filter(|_| first.refusal.is_none()) {
                let outcome = outcomes.next().expect("an outcome for each edit");
                let after = source::definitions(new);
                let changed = after.lines().filter(|line| !before.contains(line));
                let after = Vec::from_iter(changed).join("\n");
                if first.harm.is_none() {
                    self.count(
                        new,
                        *edit == edit::EDIT_OF_BODY,
                        outcome,
                        &format!("seed {seed}, {edit}:\n{before}becomes\n{after}\n"),
                    );
                }
            }
        }
    }

    fn count(&mut self, new: &Message, is_of_body: bool, outcome: &Outcome, pair: &str) {
        let report = |why: &str| format!("{pair}{why}");
        if let Some(harm) = &outcome.harm {
            self.harmful += 1;
            self.harmful_steps += usize::from(new.step.is_some());
            self.harmful_bodies += usize::from(is_of_body);
            // The manual says that the schema test can't see a change inside a function. The check has to.
            let is_missed = outcome.refusal.is_none() && !is_of_body;
            if is_beyond_limit(outcome, new) {
                let is_missed = is_missed || outcome.objection.is_none();
                return self.limits.extend(is_missed.then(|| report(harm)));
            }
            self.misses.extend(is_missed.then(|| report(harm)));
            self.check_misses
                .extend(outcome.objection.is_none().then(|| report(harm)));
            return;
        }
        if new.step.is_some() {
            // A step must also name each field that it drops, so its refusals are counted apart.
            self.harmless_steps += 1;
            return self
                .refused_steps
                .extend(outcome.objection.as_deref().map(report));
        }
        self.harmless += 1;
        self.objections
            .extend(outcome.objection.as_deref().map(report));
        self.refusals.extend(outcome.refusal.as_deref().map(report));
    }

    fn report(&self) -> String {
        let kinds = [
            (
                "harmless steps, but refused or not safe",
                &self.refused_steps,
            ),
            ("harmless, but not safe for the check", &self.objections),
            (
                "readable, but refused as a new message",
                &self.refused_messages,
            ),
            ("harmless, but refused", &self.refusals),
            ("harmful, but beyond the stated limit", &self.limits),
            ("harmful, but safe for the check", &self.check_misses),
            ("harmful, but accepted", &self.misses),
        ];
        let mut details = String::new();
        let mut summary = format!(
            "{} messages, of which {} can't read what they write\n{} harmful and {} harmless edits of the others\n",
            self.messages, self.unreadable_messages, self.harmful, self.harmless
        );
        summary += &format!(
            "{} of the harmful edits are steps, and {} further steps are harmless\n",
            self.harmful_steps, self.harmless_steps
        );
        summary += &format!(
            "{} of the harmful edits are within a function's body\n",
            self.harmful_bodies
        );
        for (kind, reports) in kinds {
            details.extend(
                reports
                    .iter()
                    .map(|report| format!("## {kind}: {report}\n\n")),
            );
            summary += &format!("{:>4} {kind}\n", reports.len());
        }
        details + &summary
    }
}
