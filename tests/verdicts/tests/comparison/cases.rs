//! Pairs with a known verdict, the report's payloads, and large schemas.

use outbox::schema::Schema;
use outbox_contracts::check::Verdict;
use serde_json::{Value, json};

use crate::{check, payloads, validator};

#[test]
fn each_pair_gets_its_verdict() {
    let mut wrong = Vec::new();
    for case in include_str!("cases.txt").split("\n\n").skip(1) {
        let lines = Vec::from_iter(case.lines());
        let [writer, reader] = [1, 2].map(|at| lines[at].parse::<Value>().expect(case));
        let report = check(&writer, &reader);
        let shows_break = |payload: &Value| match lines.get(3) {
            Some(expected) => *payload == expected.parse::<Value>().expect(case),
            None => validator(&writer).is_valid(payload) && !validator(&reader).is_valid(payload),
        };
        if !case.starts_with(&format!("{:?}:", report.verdict))
            || !payloads(&report).iter().all(shows_break)
        {
            wrong.push(format!("{case}\n{}", report.lines().join("\n")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn a_report_shortens_a_long_payload_except_in_json() {
    let report = |most: u64| check(&json!({ "type": "string" }), &json!({ "maxLength": most }));
    assert_eq!(report(3).lines()[2].trim(), r#"For example: "text""#);
    assert!(report(5000).lines()[2].ends_with("x… (--json prints all of it)"));
    let finding = &json!(report(5000))["findings"][0];
    assert_eq!(finding["payload"].as_str().map(str::len), Some(5003));
    assert!(
        finding["what"]
            .as_str()
            .is_some_and(|what| what.ends_with("which the reader rejects"))
    );

    let huge = report(1 << 40);
    assert_eq!(
        (huge.verdict, huge.findings[0].payload()),
        (Verdict::Breaks, None)
    );
}

#[test]
fn large_and_recursive_schemas_get_a_verdict() {
    let fields = |count: usize| {
        let names = (0..count).map(|n| format!("f{n}"));
        let fields = names.clone().map(|name| {
            (
                name,
                json!({ "type": "string", "pattern": r"^[\w-]{1,64}$" }),
            )
        });
        json!({ "type": "object", "required": Value::from_iter(names), "properties": Value::from_iter(fields) })
    };
    let variants = |count: usize| {
        let variant = |n| json!({ "type": "object", "required": ["tag"], "properties": { "tag": { "const": format!("v{n}") } } });
        json!({ "oneOf": Value::from_iter((0..count).map(variant)) })
    };
    let expression = |leaf: &str| {
        let operator = |n| {
            json!({
                "type": "object",
                "required": ["tag", "left", "right"],
                "properties": { "tag": { "const": format!("v{n}") }, "left": { "$ref": "#" }, "right": { "$ref": "#" } },
            })
        };
        json!({ "oneOf": Value::from_iter((0..20).map(operator).chain([json!({ "type": leaf })])) })
    };
    for (narrow, wide) in [
        (expression("integer"), expression("number")),
        (fields(1001), fields(1000)),
        (variants(200), variants(201)),
    ] {
        assert_eq!(check(&narrow, &wide).verdict, Verdict::Safe);
        assert_eq!(payloads(&check(&wide, &narrow)).len(), 1);
    }
}

#[test]
#[allow(
    unnameable_test_items,
    reason = "messages in a function need no schema files"
)]
fn an_empty_rust_struct_can_get_an_optional_field() {
    #[outbox::message(topic = "t")]
    struct Old {}
    #[outbox::message(topic = "t")]
    struct New {
        note: Option<String>,
    }
    let [old, new] =
        [Schema::of::<Old>(), Schema::of::<New>()].map(|schema| schema.expect("a schema"));
    assert!(!old.changes(&new).iter().any(|change| change.is_breaking()));
    let [old, new] = [old, new].map(|schema| schema.to_json().parse().expect("JSON"));
    assert_eq!(check(&old, &new).verdict, Verdict::Safe);
}

#[test]
fn formats_are_compared_with_simple_patterns() {
    let mut wrong = Vec::new();
    for (format, pattern, expected) in [
        ("email", "^.+@.+$", Verdict::Safe),
        ("email", r"^[^@\s]+@[^@\s]+$", Verdict::Safe),
        ("email", r"^\S+$", Verdict::Safe),
        ("email", "^[^@]{1,64}@.{1,255}$", Verdict::Safe),
        ("email", r"^[^@\s]+@[^@\s]+\.[^@\s]+$", Verdict::Breaks),
        ("email", r"^[\w.+-]+@[\w.-]+$", Verdict::Breaks),
        ("ipv6", "^[0-9a-fA-F:.]+$", Verdict::Safe),
        ("date-time", r"^\d{4}-\d\d-\d\d.+$", Verdict::Safe),
        ("uuid", "^[0-9a-f-]{36}$", Verdict::Safe),
    ] {
        let report = check(
            &json!({ "type": "string", "format": format }),
            &json!({ "pattern": pattern }),
        );
        wrong.extend((report.verdict != expected).then(|| report.lines()));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_check_compares_equal_pairs_once_and_names_the_limit_that_it_reaches() {
    // An automaton for these patterns has to remember 20 characters.
    let report = |readers: Vec<usize>| {
        let readers = Vec::from_iter(
            readers
                .iter()
                .map(|n| json!({ "pattern": format!("a[ab]{{20}}$|{n}") })),
        );
        let report = crate::check_all(
            &json!({ "type": "string", "pattern": "^[ab]*a[ab]{20}$" }),
            &readers,
        );
        assert_eq!(report.verdict, Verdict::Unknown);
        report.lines().join("\n")
    };
    let equal = report(vec![0; 40]);
    assert!(
        equal.contains("a search reached its limit") && !equal.contains("the check reached"),
        "{equal}"
    );
    assert!(report((0..40).collect()).contains("the check reached its limit"));
}
