//! The Rust type, the relay's validator, Node and Python give the same verdict on each payload.

use std::collections::BTreeMap;

use outbox_generate::Message;
use outbox_tests::{Rng, scaled};
use serde_json::{Value, json};

use super::{
    messages::{Numbers, Posted, Shapes, Texts},
    project::{LANGUAGES, Project, TOPICS, read, schema_of},
};

#[derive(Clone)]
struct Case {
    topic: String,
    payload: String,
    is_valid: bool,
}

/// Decodes and validates a payload as a handler's relay does, and writes it again. The topic `class` has no Rust type.
fn in_rust(topic: &str, payload: &str) -> Option<String> {
    fn rewrite<M: outbox::Message>(payload: &str) -> Option<String> {
        serde_json::to_string(
            &serde_json::from_str::<M>(payload)
                .ok()
                .filter(|message| M::validate(message).is_ok())?,
        )
        .ok()
    }
    match topic {
        "corpus.numbers" => rewrite::<Numbers>(payload),
        "corpus.texts" => rewrite::<Texts>(payload),
        "corpus.shapes" => rewrite::<Shapes>(payload),
        "ledger.posted" => rewrite::<Posted>(payload),
        _ => None,
    }
}

fn corpus() -> Vec<Case> {
    let (text, mut topic, mut cases) = (read("tests/languages/corpus.txt"), "", Vec::new());
    for line in text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let [field, verdict, values] = Vec::from_iter(line.splitn(3, ' '))[..] else {
            topic = line.trim_matches(['[', ']']);
            continue;
        };
        cases.extend(values.split(" | ").map(|value| Case {
            topic: topic.to_owned(),
            payload: if field == "." {
                value.to_owned()
            } else {
                format!("{{\"{field}\":{value}}}")
            },
            is_valid: verdict == "+",
        }));
    }
    for (depth, is_valid) in [(126, true), (127, false), (5_000, false)] {
        let payload = format!("{{\"any\":{}{}}}", "[".repeat(depth), "]".repeat(depth));
        cases.push(Case {
            topic: "corpus.shapes".to_owned(),
            payload,
            is_valid,
        });
    }
    // This takes 2^40 steps or more if a variant's children are checked before its tag.
    cases.push(Case {
        topic: "class".to_owned(),
        payload: format!(
            "{{\"filter\":{}{}}}",
            r#"{"op":"not","args":["#.repeat(40),
            "]}".repeat(40)
        ),
        is_valid: true,
    });
    cases
}

/// Changes one character in a value. The Rust type decides whether the result is valid.
fn mutated(case: &Case, rng: &mut Rng) -> Option<Case> {
    let alphabet = Vec::from_iter("0019aefK.:-@é🦀 \"\\,{}".chars());
    // JavaScript writes an untyped `1e2` back as `100`, which the exact comparison would report.
    let (name, value) = case
        .payload
        .split_once(':')
        .filter(|(name, _)| case.topic != "class" && !name.contains("any"))?;
    let mut value = Vec::from_iter(value.chars());
    let (at, other) = (rng.index(value.len()), alphabet[rng.index(alphabet.len())]);
    match rng.index(3) {
        0 => value[at] = other,
        1 => value.insert(at, other),
        _ => drop(value.remove(at)),
    }
    let payload = format!("{name}:{}", String::from_iter(value));
    // Publishers refuse a set with duplicates, which readers accept.
    let parsed = serde_json::from_str::<Value>(&payload).unwrap_or_default();
    if let Some(items) = parsed["set"].as_array()
        && (1..items.len()).any(|at| items[..at].contains(&items[at]))
    {
        return None;
    }
    Some(Case {
        topic: case.topic.clone(),
        is_valid: in_rust(&case.topic, &payload).is_some(),
        payload,
    })
}

fn field_names(payload: &str) -> Vec<String> {
    let fields = serde_json::from_str::<BTreeMap<String, Value>>(payload).expect("an object");
    fields.into_keys().collect()
}

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn every_language_gives_the_verdict_of_rust() {
    let (mut cases, mut rng) = (corpus(), Rng::from_env());
    cases
        .extend(Vec::from_iter((0..scaled(1_500, 50_000)).filter_map(
            |_| mutated(&cases[rng.index(cases.len())], &mut rng),
        )));
    let validators = BTreeMap::from(TOPICS.map(|topic| {
        (
            topic,
            Message::from_json(&schema_of(topic)).expect("a schema"),
        )
    }));
    let mut services = Vec::new();
    for language in LANGUAGES {
        services.push((
            language,
            Project::generated(language, &[]).await.service(None).await,
        ));
    }
    let mut differences = Vec::new();
    for Case {
        topic,
        payload,
        is_valid,
    } in &cases
    {
        let (rust, relay) = (
            in_rust(topic, payload),
            validators[&**topic].validate(payload),
        );
        if relay.is_ok() != *is_valid || topic != "class" && rust.is_some() != *is_valid {
            differences.push(format!("{payload}: Rust {rust:?}, the relay {relay:?}"));
        }
        for (language, service) in &mut services {
            let verdict = service
                .ask(&json!({ "topic": topic, "payload": payload }))
                .await;
            let agrees = match (&verdict, &rust) {
                // The rewritten payload has the same exact values, and every field that Rust writes.
                (Ok(written), Some(rust)) => {
                    in_rust(topic, written).as_ref() == Some(rust)
                        && field_names(rust)
                            .iter()
                            .all(|name| field_names(written).contains(name))
                }
                (Ok(written), None) => *is_valid && validators[&**topic].validate(written).is_ok(),
                (Err(_), _) => !is_valid,
            };
            differences.extend(
                (!agrees).then(|| format!("{payload}: Rust {rust:?}, {language:?} {verdict:?}")),
            );
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));

    let payload = r#"{"internal":{"by":"wrapped","children":[{"children":"secret"}]}}"#;
    let error = "`internal.children[0].children` must be an array";
    assert_eq!(
        validators["corpus.shapes"].validate(payload),
        Err(error.to_owned())
    );
    for (_, service) in &mut services {
        assert_eq!(
            service
                .ask(&json!({ "topic": "corpus.shapes", "payload": payload }))
                .await,
            Err(error.to_owned())
        );
    }
}
