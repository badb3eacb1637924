//! Random steps on fields with defaults and aliases, in both directions. The earlier type says what each payload means.
//!
//! A step sometimes lacks a clause that it needs. If the schema test accepts it, no value may arrive changed: neither an earlier payload
//! in the new type, nor a new message in the earlier type, behind a real pinned forward.

use std::process::Command;

use outbox_ui_cases::{Package, Target, cases};

use crate::{SEEDS, runtime::Random};

const MESSAGES_PER_SEED: usize = 16;

/// The last default is none of the values that the schema test tries.
const DEFAULTS: [u32; 3] = [0, 1, 5000];

const PRELUDE: &str = r#"
    #![allow(warnings)]
    use {outbox::{Message, sink::*}, serde_json::{Value, json}, std::sync::Mutex};
    fn of<const N: u32>() -> u32 { N }
    fn is<const N: u32>(value: &u32) -> bool { *value == N }
    fn up(old: u32) -> Result<u32, &'static str> { old.checked_mul(100).ok_or("is too large") }
    fn down(new: u32) -> u32 { new / 100 }

    static SENT: Mutex<Vec<String>> = Mutex::new(Vec::new());
    #[derive(Clone)] struct Partner;
    impl Sink for Partner {
        async fn deliver(&self, messages: Vec<Outgoing>) {
            for message in messages { SENT.lock().unwrap().push(message.payload().to_owned()); message.ack(); }
        }
    }

    /// Each field is missing, or has one of the values under one of its names.
    fn payloads(fields: &[&[&str]], values: &[u32]) -> Vec<String> {
        let objects = fields.iter().fold(vec![json!({})], |objects, names| {
            let members = Vec::from_iter(names.iter().flat_map(|name| values.iter().map(move |value| (*name, *value))));
            let with = |object: &Value, (name, value): (&str, u32)| { let mut object = object.clone(); object[name] = json!(value); object };
            objects.iter().flat_map(|object| members.iter().map(|member| with(object, *member)).chain([object.clone()])).collect()
        });
        objects.iter().map(|part| json!({ "one": part, "many": [part] }).to_string()).collect()
    }

    fn forwarded(router: &outbox::Router<Partner>, topic: &str, payload: &[String]) -> Vec<String> {
        let run = async {
            let file = sqlx::sqlite::SqliteConnectOptions::new().filename(format!("{topic}.db")).create_if_missing(true);
            let pool = sqlx::SqlitePool::connect_with(file.journal_mode(sqlx::sqlite::SqliteJournalMode::Wal)).await.unwrap();
            outbox::migrate(&pool).await.unwrap();
            let kit = outbox::testing::Kit::new(outbox::Relay::builder("lab", &pool, router).state(Partner).build().await.unwrap());
            for payload in payload {
                let insert = sqlx::query("INSERT INTO outbox (topic, version, payload) VALUES (?, 2, ?)");
                insert.bind(topic).bind(payload).execute(&pool).await.unwrap();
                kit.drain().await.unwrap();
            }
        };
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(run);
        std::mem::take(&mut SENT.lock().unwrap())
    }
"#;

/// A field in one version.
#[derive(Clone)]
struct Field {
    name: String,
    alias: Option<String>,
    default: Option<u32>,
    is_omitted: bool,
}

impl Field {
    fn random(name: String, random: &mut Random) -> Self {
        let default = (!random.one_in(3)).then(|| random.pick(&DEFAULTS));
        Self {
            alias: random.one_in(3).then(|| format!("{name}_alias")),
            is_omitted: default.is_some() && random.one_in(3),
            name,
            default,
        }
    }

    fn code(&self) -> String {
        let alias = self
            .alias
            .iter()
            .map(|alias| format!("#[serde(alias = {alias:?})]"));
        let default = self
            .default
            .map(|value| format!("#[serde(default = \"of::<{value}>\")]"));
        let omitted = self.default.filter(|_| self.is_omitted);
        let omitted =
            omitted.map(|value| format!("#[serde(skip_serializing_if = \"is::<{value}>\")]"));
        format!(
            "{} pub {}: u32,",
            String::from_iter(alias.chain(default).chain(omitted)),
            self.name
        )
    }
}

/// A message with the type `Part` in two places, and a change of that type's fields.
struct Change {
    /// The earlier field, the new one, and the factor between their values.
    fields: Vec<(Field, Field, u32)>,
    is_reversible: bool,
    clauses: Vec<String>,
}

impl Change {
    fn random(random: &mut Random) -> Self {
        let is_reversible = random.one_in(2);
        let (mut fields, mut clauses) = (Vec::new(), Vec::new());
        for number in 0..=random.below(2) {
            let old = Field::random(format!("f{number}"), random);
            let name = format!("{}{number}", random.pick(&["f", "g"]));
            let mut new = Field::random(name.clone(), random);
            new.alias = old.alias.clone().filter(|_| random.one_in(2));
            let factor = random.pick(&[1, 100]);
            let convert = if is_reversible {
                "up, back = down"
            } else {
                "up"
            };
            // The field's own conversion is never forgotten, because no test can see a change of meaning.
            let mut needed = Vec::from_iter(
                old.default
                    .map(|value| ("default", &old.name, format!("of::<{value}>"), true)),
            );
            needed.extend(
                (name != old.name).then(|| ("rename", &old.name, format!("{name:?}"), true)),
            );
            needed.extend((factor > 1).then(|| ("convert", &old.name, convert.to_owned(), false)));
            if let Some(alias) = &old.alias {
                needed.push(("rename", alias, format!("{name:?}"), true));
                needed.extend((factor > 1).then(|| ("convert", alias, convert.to_owned(), true)));
            }
            for (edit, field, argument, may_forget) in needed {
                let places = match random.below(8) {
                    0 if may_forget => &[][..],
                    1 if may_forget => &["\"one."],
                    2 | 3 => &["\"one.", "\"many[]."],
                    _ => &["Part, \""],
                };
                clauses.extend(
                    places
                        .iter()
                        .map(|place| format!("{edit}({place}{field}\", {argument})")),
                );
            }
            fields.push((old, new, factor));
        }
        Self {
            fields,
            is_reversible,
            clauses,
        }
    }

    /// The types of one version, and a function that lists a message's values in the new unit.
    fn types(&self, number: usize, is_new: bool, arguments: &str) -> String {
        let fields = self
            .fields
            .iter()
            .map(|(old, new, factor)| if is_new { (new, 1) } else { (old, *factor) });
        let values = fields
            .clone()
            .map(|(field, factor)| format!("part.{} * {factor},", field.name));
        format!(
            "#[outbox::payload] pub struct Part {{ {} }}
            #[outbox::message(topic = \"t{number}\", {arguments})] pub struct M {{ one: Part, many: Vec<Part> }}
            pub fn values(m: &M) -> Vec<u32> {{ m.many.iter().chain([&m.one]).flat_map(|part| [{}]).collect() }}",
            String::from_iter(fields.map(|(field, _)| field.code())),
            String::from_iter(values),
        )
    }

    fn second(&self, number: usize) -> String {
        let mark = if self.is_reversible {
            "reversible,"
        } else {
            ""
        };
        let step = format!(
            "version = 2, step(from = 1, {mark} {})",
            self.clauses.join(", ")
        );
        let names = self
            .fields
            .iter()
            .map(|(old, ..)| format!("&{:?}", Vec::from_iter(old.alias.iter().chain([&old.name]))));
        let names = Vec::from_iter(names).join(", ");
        let new_names = String::from_iter(
            self.fields
                .iter()
                .map(|(_, new, _)| format!("&[{:?}],", new.name)),
        );
        let factors = Vec::from_iter(self.fields.iter().map(|(.., factor)| factor));
        let back = self.is_reversible.then(|| format!(
            r#"static ROUTER: outbox::Router<Partner> = outbox::router![M => Partner(sends = 1)];
            let messages = payloads(&[{new_names}], &[0, 1, 700, 5000]).into_iter().filter_map(|payload| serde_json::from_str::<M>(&payload).ok());
            let is_exact = |m: &M| values(m).iter().zip({factors:?}.iter().cycle()).all(|(value, factor)| value % factor == 0);
            let messages = Vec::from_iter(messages.filter(is_exact));
            let sent = forwarded(&ROUTER, M::TOPIC, &Vec::from_iter(messages.iter().map(|m| json!(m).to_string())));
            let got = Vec::from_iter(sent.iter().map(|payload| old::values(&serde_json::from_str(payload).expect(payload))));
            assert_eq!(got, Vec::from_iter(messages.iter().map(values)), "{{sent:?}}");"#
        ));
        format!(
            r#"{} mod old {{ use crate::*; {} }}
            #[test] fn values_arrive() {{
                for payload in payloads(&[{names}], &[0, 1, 7, 5000]) {{
                    let Ok(meant) = serde_json::from_str(&payload) else {{ continue }};
                    assert_eq!(values(&M::from_earlier(1, &payload).expect(&payload)), old::values(&meant), "{{payload}}");
                }}
                {}
            }}"#,
            self.types(number, true, &step),
            self.types(number, false, "schema = false"),
            back.unwrap_or_default(),
        )
    }
}

#[test]
#[ignore = "compiles hundreds of steps; run scripts/test --full schema-edits"]
fn no_accepted_step_changes_a_value_in_either_direction() {
    let seeds = std::env::var("OUTBOX_TEST_EDITS").unwrap_or_else(|_| SEEDS.to_owned());
    let (mut accepted, mut reversible, mut rightly_refused, mut wrongly_refused) = (0, 0, 0, 0);
    let mut misses = String::new();
    for seed in seeds.split(',') {
        let mut random = Random(seed.parse().expect("a seed is a number"));
        let changes = Vec::from_iter((0..MESSAGES_PER_SEED).map(|_| Change::random(&mut random)));
        let cases = cases!();
        let package = cases.package("[package.metadata.outbox]\nschema = true");
        let first = run(&package, &changes, |number, change| {
            change.types(number, false, "")
        });
        assert!(first.contains("test result: ok"), "{first}");
        let output = run(&package, &changes, |number, change| change.second(number));
        assert!(output.contains("test result: "), "{output}");
        for (number, change) in changes.iter().enumerate() {
            let failure = |test: &str| {
                let mut parts = output.split("\n---- ");
                parts.find(|part| part.starts_with(&format!("c{number}::{test}")))
            };
            match (failure("outbox_schema_of_m"), failure("values_arrive")) {
                (None, Some(harm)) => {
                    misses += &format!("seed {seed}:\n{}\n{harm}\n", change.second(number))
                }
                (None, None) => {
                    accepted += 1;
                    reversible += usize::from(change.is_reversible);
                }
                (Some(_), Some(_)) => rightly_refused += 1,
                (Some(_), None) => wrongly_refused += 1,
            }
        }
    }
    println!(
        "{accepted} steps accepted, of which {reversible} are reversible\n{rightly_refused} harmful and {wrongly_refused} harmless steps refused"
    );
    assert!(misses.is_empty(), "a harmful step was accepted:\n{misses}");
    assert!(reversible > 0 && rightly_refused > 0 && wrongly_refused < accepted);
}

/// Compiles a module for each change, and returns the output of its tests.
fn run(package: &Package<'_>, changes: &[Change], code: fn(usize, &Change) -> String) -> String {
    let modules = changes.iter().enumerate();
    let modules = modules.map(|(number, change)| {
        format!(
            "mod c{number} {{ use crate::*; {} }}\n",
            code(number, change)
        )
    });
    if let Err(errors) = package.compile(
        &(PRELUDE.to_owned() + &String::from_iter(modules)),
        Target::Tests,
    ) {
        panic!("{errors}");
    }
    let ran = Command::new(package.path("case"))
        .arg("--test-threads=1")
        .envs([("OUTBOX_SCHEMA", "accept"), ("RUST_BACKTRACE", "0")])
        .current_dir(package.path(""))
        .output()
        .expect("the program starts");
    String::from_utf8_lossy(&ran.stdout).into_owned()
}
