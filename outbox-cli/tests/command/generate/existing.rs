//! Schemas that other tools wrote. The cases are in `tests/languages/existing.txt`.

use outbox_contracts::document::canonical;
use outbox_generate::Message;
use outbox_tests::{Rng, scaled};
use serde_json::{Value, json};

use super::project::{LANGUAGES, Project, read};

pub(super) fn file(topic: &str, mut schema: Value) -> String {
    schema["x-outbox-topic"] = topic.into();
    schema["x-outbox-version"] = 1.into();
    schema["x-outbox-contract"] = json!({});
    schema.to_string()
}

pub(super) struct Case {
    pub(super) topic: String,
    pub(super) file: String,
    expected: Vec<(char, String)>,
}

pub(super) fn cases() -> Vec<Case> {
    let (text, mut cases) = (read("tests/languages/existing.txt"), Vec::new());
    for block in text.split("\n\n").skip(1) {
        let (mut lines, mut schema, mut expected) = (block.lines(), String::new(), Vec::new());
        let topic = format!("case.{}", lines.next().expect("a name"));
        for line in lines {
            match line.chars().next() {
                Some(sign @ ('+' | '-' | '~' | '!' | '?')) => {
                    expected.extend(line[2..].split(" | ").map(|text| (sign, text.to_owned())));
                }
                _ => schema += line,
            }
        }
        // Without shared results, each level doubles the work.
        if topic == "case.recursive-union" {
            let nested = |last| {
                format!(
                    "{}{last}{}",
                    r#"{"a":1,"b":1,"next":"#.repeat(60),
                    "}".repeat(60)
                )
            };
            expected.extend([('+', nested("{}")), ('-', nested("1"))]);
        }
        let file = file(&topic, serde_json::from_str(&schema).expect(&topic));
        cases.push(Case {
            topic,
            file,
            expected,
        });
    }
    cases
}

#[test]
fn the_relay_enforces_or_lists_every_rule() {
    for Case {
        topic,
        file,
        expected,
    } in cases()
    {
        let message = Message::from_json(&file).expect(&topic);
        let schema = &message.schema().reads;
        assert_eq!(canonical(schema).as_ref(), Ok(schema));
        let mut unchecked = message.unchecked();
        for (sign, text) in expected {
            if sign == '?' {
                let listed = unchecked
                    .extract_if(.., |rule| rule.contains(&text))
                    .count();
                assert_eq!(listed, 1, "{topic}: {text} in {unchecked:?}");
            } else {
                let verdict = message.validate(text.split(" -> ").next().expect("a payload"));
                assert_eq!(verdict.is_ok(), sign != '-', "{topic}: {text}: {verdict:?}");
            }
        }
        assert!(unchecked.is_empty(), "{topic}: {unchecked:?}");
    }
}

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn generated_code_agrees_and_keeps_declared_fields_and_digits() {
    let parsed = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
    let mut differences = Vec::new();
    for language in LANGUAGES {
        let project = Project::new(language);
        add_cases(&project, &[]).await;
        let mut service = project.service(None).await;
        for Case {
            topic, expected, ..
        } in cases()
        {
            for (sign, text) in expected.iter().filter(|(sign, _)| *sign != '?') {
                let (payload, result) = text.split_once(" -> ").unwrap_or((text, text));
                let answer = service
                    .ask(&json!({ "topic": topic, "payload": payload }))
                    .await;
                let agrees = match (sign, &answer) {
                    ('+' | '~', Ok(written)) => parsed(written) == parsed(result),
                    ('-' | '!', Err(why)) => why.ends_with("not published") == (*sign == '!'),
                    _ => false,
                };
                differences.extend(
                    (!agrees).then(|| format!("{language:?}, {topic}: {sign} {text}: {answer:?}")),
                );
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Adds the cases to a project's schemas, and generates its code.
pub(super) async fn add_cases(project: &Project, options: &[&str]) {
    for Case { topic, file, .. } in cases() {
        project.write(&format!("schemas/{topic}.json"), file);
    }
    project.generate(options).await.ok();
}

#[test]
fn patterns_with_large_classes_match_as_in_the_regex_crate() {
    let atoms = Vec::from_iter(
        r"\w \W \d \p{Lu} [\w-] [^\dé] [α-ω] . é a \b (?i:k) (\d+) (é|\s)".split(' '),
    );
    let (characters, mut rng) = (
        Vec::from_iter("aK1-é É٤βΩ\u{212a}\u{a0}\u{e000}🦀\n".chars()),
        Rng::from_env(),
    );
    for _ in 0..scaled(40, 2_000) {
        let parts = (0..2).map(|_| {
            atoms[rng.index(atoms.len())].to_owned() + ["", "?", "+", "{2}"][rng.index(4)]
        });
        let pattern = format!("^{}$", String::from_iter(parts));
        let message =
            Message::from_json(&file("a.b", json!({ "pattern": pattern }))).expect("a schema");
        let regex = regex::Regex::new(&pattern).expect("a pattern");
        for _ in 0..200 {
            let text = String::from_iter(
                (0..rng.index(4)).map(|_| characters[rng.index(characters.len())]),
            );
            assert_eq!(
                message.validate(&json!(text).to_string()).is_ok(),
                regex.is_match(&text),
                "{pattern} on {text:?}"
            );
        }
    }
}
