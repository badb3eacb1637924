//! Seeded searches over generated schemas and over damaged files. An independent validator decides what a reader accepts.

use outbox_contracts::{
    catalogue::Catalogue,
    check::{Kind, Verdict},
    schema::Schema,
    service::{Entry, Reader},
};
use serde_json::{Map, Value, json};

use crate::{File, assert_says, check, random::Random, shop};

/// A Rust type, as far as serde shows it.
#[derive(Debug, Clone)]
enum Type {
    Integer(usize, usize),
    Text(usize, usize),
    Names(usize, usize),
    Option(Box<Type>),
    List(Box<Type>, usize),
    Map(Box<Type>),
    /// Each field has a name, and may be required.
    Struct(Vec<(String, bool, Type)>),
    /// An internally tagged enum whose variants have one field.
    Enum(Vec<Type>),
}

impl Type {
    fn random(random: &mut Random, depth: usize) -> Self {
        let (least, more) = (random.below(3), random.below(3));
        let inner = |random: &mut Random| Self::random(random, depth - 1);
        match random.below(if depth == 0 { 3 } else { 9 }) {
            0 => Self::Integer(least, least + more),
            1 => Self::Text(least, least + more),
            2 => Self::Names(least, least + more),
            3 => Self::Option(inner(random).into()),
            4 => Self::List(inner(random).into(), 1 + more),
            5 => Self::Map(inner(random).into()),
            6 => Self::Enum((0..=more).map(|_| inner(random)).collect()),
            _ => Self::Struct(
                (least..=least + more)
                    .map(|n| (format!("f{n}"), random.below(2) == 0, inner(random)))
                    .collect(),
            ),
        }
    }

    fn change(&mut self, random: &mut Random) {
        let (choice, at) = (random.below(8), random.below(6));
        match self {
            _ if choice == 0 => *self = Self::random(random, 1),
            Self::Integer(least, most) | Self::Text(least, most) | Self::Names(least, most) => {
                (*least, *most) = (at % 3, at % 3 + choice % 3)
            }
            Self::Option(inner) if choice == 1 => *self = (**inner).clone(),
            Self::List(_, most) if choice == 1 => *most = 1 + at,
            Self::Option(inner) | Self::List(inner, _) | Self::Map(inner) => inner.change(random),
            Self::Enum(variants) if choice == 1 => variants.resize(1 + at % 3, Self::Integer(0, 0)),
            Self::Enum(variants) => variants[0].change(random),
            Self::Struct(fields) => match (choice, at % fields.len()) {
                (1, at) => drop(fields.remove(at)),
                (2, at) => fields[at].1 ^= true,
                (_, at) => fields[at].2.change(random),
            },
        }
    }

    /// Adds an optional field to every struct.
    fn extend(&mut self, random: &mut Random) {
        match self {
            Self::Option(inner) | Self::List(inner, _) | Self::Map(inner) => inner.extend(random),
            Self::Enum(variants) => variants
                .iter_mut()
                .for_each(|variant| variant.extend(random)),
            Self::Struct(fields) => {
                fields.iter_mut().for_each(|field| field.2.extend(random));
                fields.push(("added".to_owned(), false, Self::random(random, 1)));
            }
            _ => {}
        }
    }

    fn schema(&self) -> Value {
        match self {
            Self::Integer(least, most) => {
                json!({ "type": "integer", "minimum": least, "maximum": most })
            }
            Self::Text(least, most) => {
                json!({ "type": "string", "minLength": least, "maxLength": most })
            }
            Self::Names(..) => json!({ "type": "string", "enum": self.values() }),
            Self::Option(inner) => json!({ "anyOf": [inner.schema(), { "type": "null" }] }),
            Self::List(inner, most) => {
                json!({ "type": "array", "items": inner.schema(), "maxItems": most })
            }
            Self::Map(inner) => json!({ "type": "object", "additionalProperties": inner.schema() }),
            Self::Struct(fields) if fields.is_empty() => {
                json!({ "type": "object", "additionalProperties": false })
            }
            Self::Struct(fields) => json!({
                "type": "object",
                "properties": Map::from_iter(fields.iter().map(|field| (field.0.clone(), field.2.schema()))),
                "required": Vec::from_iter(fields.iter().filter(|field| field.1).map(|field| &field.0)),
            }),
            Self::Enum(variants) => {
                let variants = variants.iter().enumerate().map(|(n, inner)| {
                    let tag = json!({ "type": "string", "const": format!("v{n}") });
                    json!({ "type": "object", "properties": { "tag": tag, "f0": inner.schema() }, "required": ["tag", "f0"] })
                });
                json!({ "oneOf": Value::from_iter(variants) })
            }
        }
    }

    /// Values that reach every limit of every part.
    fn values(&self) -> Vec<Value> {
        match self {
            Self::Integer(least, most) => vec![json!(least), json!(most)],
            Self::Text(least, most) => vec![json!("x".repeat(*least)), json!("x".repeat(*most))],
            Self::Names(least, most) => (*least..=*most).map(|n| json!(format!("n{n}"))).collect(),
            Self::Option(inner) => [inner.values(), vec![Value::Null]].concat(),
            Self::List(inner, most) => inner
                .values()
                .into_iter()
                .map(|item| json!(vec![item; *most]))
                .chain([json!([])])
                .collect(),
            Self::Map(inner) => {
                let map = |entry: Value| {
                    Value::from_iter((0..5).map(|n| (format!("f{n}"), entry.clone())))
                };
                inner
                    .values()
                    .into_iter()
                    .map(map)
                    .chain([json!({})])
                    .collect()
            }
            Self::Struct(fields) => {
                let required = Map::from_iter(
                    fields
                        .iter()
                        .filter(|field| field.1)
                        .map(|field| (field.0.clone(), field.2.values().remove(0))),
                );
                let entries = fields.iter().flat_map(|field| {
                    field
                        .2
                        .values()
                        .into_iter()
                        .map(|value| Some((field.0.clone(), value)))
                });
                entries
                    .chain([None])
                    .map(|entry| Value::from_iter(required.clone().into_iter().chain(entry)))
                    .collect()
            }
            Self::Enum(variants) => {
                let tagged = |(n, inner): (usize, &Self)| {
                    inner
                        .values()
                        .into_iter()
                        .map(move |value| json!({ "tag": format!("v{n}"), "f0": value }))
                };
                variants.iter().enumerate().flat_map(tagged).collect()
            }
        }
    }

    fn publishing(&self) -> File {
        let file = File {
            name: "orders".to_owned(),
            publishes: vec![Schema::new("t", 1, self.schema(), self.schema())],
            reads: Vec::new(),
        };
        File::from_json(&file.to_json()).expect("the file is read back")
    }
}

/// The file of a service that handles this message.
pub(crate) fn reading(schema: Schema) -> File {
    let handlers = vec![Entry {
        name: "bill".to_owned(),
        subscriber: None,
        converts: false,
        sends: None,
    }];
    let reader = Reader {
        topic: schema.topic.clone(),
        handlers,
        versions: vec![schema],
        ..Reader::default()
    };
    File {
        name: "billing".to_owned(),
        publishes: Vec::new(),
        reads: vec![reader],
    }
}

#[test]
fn verdicts_on_generated_changes_agree_with_validation() {
    let ((mut random, cases), mut broken) = (Random::seeded(), 0);
    for _ in 0..cases {
        let old = Type::random(&mut random, 3);
        let (mut changed, mut extended, orders) = (old.clone(), old.clone(), old.publishing());
        let billing = reading(orders.publishes[0].clone());
        changed.change(&mut random);
        let validator = jsonschema::validator_for(&old.schema()).expect("a schema");
        let rejected = changed
            .values()
            .into_iter()
            .find(|payload| !validator.is_valid(payload));
        let report = check(&changed.publishing(), &[&orders, &billing]);
        let is_reported = report
            .findings
            .iter()
            .any(|finding| finding.kind == Kind::Payload);
        assert_eq!(
            is_reported,
            rejected.is_some(),
            "{old:?}\n{changed:?}\n{rejected:?}\n{report:#?}"
        );
        broken += usize::from(is_reported);

        extended.extend(&mut random);
        assert_says(
            &check(&extended.publishing(), &[&orders, &billing]),
            Verdict::Safe,
            &[],
        );
        assert_says(
            &check(
                &reading(extended.publishing().publishes.remove(0)),
                &[&orders, &billing],
            ),
            Verdict::Safe,
            &[],
        );
    }
    assert!(
        (cases / 10..cases * 9 / 10).contains(&broken),
        "{broken} of {cases} changes break"
    );
}

fn damage(value: &mut Value, random: &mut Random) {
    let odd = json!([null, true, false, -1, 1e308, u64::MAX, "", "#", "#/%é", "<b>", [], [[]], {}, { "$ref": "#" }, { "anyOf": [] }]);
    let mut parts: Vec<_> = match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(members) => members.values_mut().collect(),
        _ => Vec::new(),
    };
    // Most of a file lies in a few deeply nested members.
    if random.below(4) > 0 && parts.iter().any(|part| part.is_object() || part.is_array()) {
        parts.retain(|part| part.is_object() || part.get(0).is_some());
    }
    match parts.len() {
        count if count > 0 && random.below(10) > 0 => damage(parts[random.below(count)], random),
        _ => *value = odd[random.below(15)].clone(),
    }
}

#[test]
fn a_damaged_file_is_refused_or_checked_without_a_panic() {
    let ((mut random, cases), mut accepted) = (Random::seeded(), 0);
    let files = [shop::orders().file, shop::billing().file];
    for case in 0..2 * cases {
        let mut value: Value = serde_json::from_str(&files[case % 2].to_json()).expect("JSON");
        damage(&mut value, &mut random);
        if let Ok(damaged) = File::from_json(&value.to_string()) {
            accepted += 1;
            assert_eq!(
                check(&damaged, &[&files[0], &files[1]]).service,
                damaged.name
            );
            let catalogue = Catalogue::new("Shop", std::slice::from_ref(&damaged));
            assert!(
                !catalogue.page().expect("a small page").contains("<b>")
                    && catalogue.asyncapi("1").is_object()
            );
        }
    }
    assert!(
        (cases / 20..cases).contains(&accepted),
        "{accepted} files are accepted"
    );
}
