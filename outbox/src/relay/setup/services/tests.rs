//! The rules and the inheritance of patterns, case by case.

use super::{Rules, Start, Topic, add, left_to};
use crate::{
    relay::builder::service::Service,
    router::forwards::kept,
    store::{ServiceEntry, ServiceRole, Topics},
};

/// Reads `service topic@subscriber code`, followed by `+service` for sharing and `-topic` for an exception. A source's code is `source`.
fn entry(text: &str) -> ServiceEntry {
    let words = Vec::from_iter(text.split(' '));
    let (topic, subscriber) = words[1].split_once('@').unwrap_or((words[1], ""));
    let marked = |mark| {
        words[3..]
            .iter()
            .filter_map(|word| word.strip_prefix(mark))
            .map(str::to_owned)
            .collect()
    };
    ServiceEntry {
        service: words[0].to_owned(),
        topic: topic.to_owned(),
        role: if words[2] == "source" {
            ServiceRole::Receive
        } else {
            ServiceRole::Deliver
        },
        subscriber: subscriber.to_owned(),
        code: words[2].to_owned(),
        shares_with: marked('+'),
        except: marked('-'),
        ..ServiceEntry::default()
    }
}

fn entries(texts: &str) -> Vec<ServiceEntry> {
    texts.split_terminator(", ").map(entry).collect()
}

fn recorded(texts: &str) -> Topics {
    let mut rows = Topics::new();
    for entry in entries(texts) {
        add(&mut rows, &entry);
    }
    rows
}

fn start(texts: &str) -> Start {
    let entries = entries(texts);
    let delivered = entries
        .iter()
        .filter(|entry| entry.delivers() && !entry.is_pattern());
    let shared = entries.iter().flat_map(|entry| {
        entry
            .shares_with
            .iter()
            .map(|other| (other.clone(), entry.topic.clone()))
    });
    Start {
        service: Service {
            name: entries[0].service.clone(),
            shares_with: shared.collect(),
        },
        topics: delivered
            .map(|entry| (kept(&entry.topic), Topic::default()))
            .collect(),
        entries,
        is_ready_made: false,
        has_samples: false,
        command: "outbox".to_owned(),
    }
}

#[test]
fn only_a_new_entry_that_breaks_a_rule_is_refused() {
    const STARTS: &str = "";
    const TAKES: &str = "only a part";
    const RENAMES: &str = "handled twice";
    #[rustfmt::skip]
    let cases = [
        ("", "a t f", STARTS),
        ("a t f", "a t g", STARTS),
        ("a t f", "b t f", TAKES),
        ("a t@x f", "b t@x g", TAKES),
        ("a t f", "b t@x f", STARTS),
        ("a t f", "b t f +a", STARTS),
        ("a t f +b", "b t f", STARTS),
        ("a t f, c t f +a", "b t f +a", "service \"c\""),
        ("a t f, b t f", "a t f", STARTS),
        ("a t source", "b t f", STARTS),
        ("a t source", "b t source", "each other's messages"),
        ("a t source", "b t source +a", STARTS),
        ("a t f", "a t@x f", "`outbox unsubscribe t@ --to=x`"),
        ("a t@x f", "a t f", RENAMES),
        ("a t@x f", "a t@x f, a t@y f", STARTS),
        ("a t@x f, a t@y f", "a t@y f", STARTS),
        ("a t@x f", "a t@y g", STARTS),
        ("a o.t@x f, a o.u@x f", "a o.t@y f, a o.u@y f", "`outbox unsubscribe 'o.*@x' --to=y`"),
        ("a o.t f, a o.u f, b o.v f", "a o.t@y f, a o.u@y f", "o.t@ --to=y` and `outbox unsubscribe o.u@"),
        ("a o.t f, a o.u f", "b o.t f, b o.u f", "`o.t`, `o.u`"),
        ("a o.t f, a o.u f", "b o.t f, b o.u f", r#"`.shares_with("a", "o.*")`"#),
        ("a o.* http", "b o.t f", STARTS),
        ("a * http", "b o.* http", STARTS),
        ("a o.* http", "b o.* http", TAKES),
        ("a o.* http", "b * http", TAKES),
        ("a o.* http", "b * http -o.*", STARTS),
        ("a o.t f", "b o.* http", TAKES),
        ("a o.t f", "b o.* http -o.t", STARTS),
        ("a o.t f", "b o.* http +a", STARTS),
        ("a o.t f", "b o.*@x http", STARTS),
        ("a o.t f, a o.t source", "b o.* http", STARTS),
        ("b o.* http, a o.t f", "b o.* http", STARTS),
        ("a o.* http", "a o.*@x http", RENAMES),
    ];
    for (before, relay, expected) in cases {
        let (rows, start) = (recorded(before), start(relay));
        let refusal = start
            .decide(&rows, Rules::Apply)
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default();
        let is_expected = refusal.is_empty() == expected.is_empty() && refusal.contains(expected);
        assert!(is_expected, "{relay} after {before}: {refusal}");

        let mut rows = rows.clone();
        rows.extend(
            start
                .decide(&rows, Rules::Skip)
                .expect("is never refused")
                .rows,
        );
        let again = start
            .decide(&rows, Rules::Apply)
            .expect("starts on its own entries");
        assert!(again.rows.is_empty(), "{relay} after {before}: {again:?}");
    }
}

#[test]
fn a_new_topic_inherits_the_patterns_that_match_it() {
    #[rustfmt::skip]
    let cases = [
        ("p o.*@audit http", "a o.t f", "a o.t@, p o.t@audit", "o.t@audit"),
        ("p o.* http", "a o.t@x f", "a o.t@x, p o.t@", "o.t@, o.t@x"),
        ("p o.* http", "a o.t f", "a o.t@", ""),
        ("p o.*@audit http -o.t", "a o.t f", "a o.t@", ""),
        ("p o.*@audit http", "a o.t f, a o.t source", "a o.t@, a o.t@", ""),
        ("p o.*@audit http, b o.t@x f", "a o.t f", "b o.t@x, a o.t@", ""),
        ("p *@audit http, q o.*@audit http", "a o.t f", "a o.t@, q o.t@audit", "o.t@audit"),
        ("a o.t f", "p o.*@audit http", "a o.t@, p o.t@audit", "o.t@audit"),
    ];
    for (before, relay, readers, subscribers) in cases {
        let changes = start(relay)
            .decide(&recorded(before), Rules::Apply)
            .expect("starts");
        let entries = changes.rows["o.t"]
            .services
            .iter()
            .map(|entry| format!("{} {}", entry.service, entry.queue()));
        assert_eq!(
            Vec::from_iter(entries).join(", "),
            readers,
            "{relay} after {before}"
        );
        let joined = Vec::from_iter(changes.subscribers.keys().map(ToString::to_string));
        assert_eq!(joined.join(", "), subscribers, "{relay} after {before}");
    }
}

#[test]
fn a_pattern_leaves_the_queues_of_other_services_alone() {
    for (before, expected) in [
        ("", None),
        ("a o.t f", Some("a")),
        ("a o.t@x f", None),
        ("a o.t f +p", None),
        ("a o.t f, p o.t http", None),
        ("a o.t* http", Some("a")),
        ("a * http", None),
    ] {
        assert_eq!(
            left_to("o.*", &entry("p o.t http"), &entries(before)),
            expected,
            "{before}"
        );
    }
}
