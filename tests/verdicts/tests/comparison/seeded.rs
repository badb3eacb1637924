//! Holds the verdicts on random pairs against an independent validator.

use outbox_contracts::check::Verdict;
use serde_json::{Value, json};

use crate::{check, models::Model, payloads, producers::Producer, random::Random, validator};

#[test]
fn verdicts_on_the_schemas_of_each_producer_agree_with_a_validator() {
    let (mut random, cases) = Random::seeded();
    for producer in Producer::ALL {
        let mut verdicts = Vec::new();
        for case in 0..(cases / 3).min(500) {
            let old = Model::random(&mut random, 3);
            let mut new = old.clone();
            new.edit(&mut random);
            let other = [producer, Producer::ALL[random.below(5)]][case % 2];
            for (writer, reader) in [(&old, &new), (&new, &old)] {
                let values = Vec::from_iter(
                    writer
                        .values()
                        .iter()
                        .map(|value| json!({ "value": value })),
                );
                verdicts.push(confirmed(
                    &producer.message(writer),
                    &other.message(reader),
                    &values,
                ));
            }
        }
        assert_decided(&format!("{producer:?}"), &verdicts);
    }
}

#[test]
fn verdicts_on_random_patterns_agree_with_a_validator() {
    fn pattern(random: &mut Random, depth: usize) -> String {
        let choice = random.below(5);
        if depth == 0 {
            return ["a", "b", "[ab]", "[^a]", "é"][choice].to_owned();
        }
        let [one, other] = [0, 1].map(|_| pattern(random, depth - 1));
        let [start, end] =
            ["^", "$"].map(|anchor| if random.below(5) < depth { anchor } else { "" });
        match choice {
            0 => format!("{start}{one}|{other}{end}"),
            1 => format!("{start}{one}{other}{end}"),
            _ => format!(
                "{start}({one}){}{end}",
                ["*", "+", "?", "{2}", "{1,2}"][random.below(5)]
            ),
        }
    }
    let (mut random, cases) = Random::seeded();
    let text =
        |n: usize| String::from_iter((0..4).map(|at| ["", "a", "b", "é"][(n >> (2 * at)) % 4]));
    let texts = Vec::from_iter((0..256).map(|n| json!(text(n))));
    let verdicts = (0..cases).map(|_| {
        let [writer, reader] = [0, 1].map(|_| json!({ "type": "string", "pattern": pattern(&mut random, 3), "maxLength": 3 + random.below(2) }));
        confirmed(&writer, &reader, &texts)
    });
    assert_decided("patterns", &Vec::from_iter(verdicts));
}

/// Returns the verdict, after confirming a break by its payloads and "safe" by the given values.
fn confirmed(writer: &Value, reader: &Value, values: &[Value]) -> Verdict {
    let (report, writes, reads) = (check(writer, reader), validator(writer), validator(reader));
    let breaks = |payload: &&Value| writes.is_valid(payload) && !reads.is_valid(payload);
    let payloads = payloads(&report);
    let wrong = match report.verdict {
        Verdict::Safe => values.iter().find(breaks),
        _ => payloads.iter().find(|payload| !breaks(payload)),
    };
    assert_eq!(
        wrong,
        None,
        "\nwriter: {writer}\nreader: {reader}\n{}",
        report.lines().join("\n")
    );
    report.verdict
}

/// Answering "unknown" is never wrong, so its share is limited.
fn assert_decided(name: &str, verdicts: &[Verdict]) {
    let [safe, breaks, unknown] =
        [Verdict::Safe, Verdict::Breaks, Verdict::Unknown].map(|wanted| {
            verdicts
                .iter()
                .filter(|verdict| **verdict == wanted)
                .count()
        });
    println!("{name}: {safe} safe, {breaks} breaks, {unknown} unknown");
    assert!(safe.min(breaks) > verdicts.len() / 5 && unknown < verdicts.len() / 25);
}
