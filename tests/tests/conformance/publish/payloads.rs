//! Numbers and nesting in payloads: they either arrive exactly as published, or are rejected before any SQL is sent.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use outbox::{Publish, State, operator::DeadLetters, testing::Kit};
use outbox_tests::{
    Db, Rng, Tx, each, on_every_database, relay, scaled,
    wait::{LONG, within},
};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, value::RawValue};

use crate::{
    support::{insert, row},
    test_kit::testing_published::committed,
};

mod depth;

on_every_database![
    numbers_are_delivered_without_losing_precision,
    numbers_of_an_earlier_version_keep_their_precision,
    a_corrected_text_keeps_its_numbers,
    a_non_finite_number_is_rejected_with_its_path,
    legitimate_null_values_are_published,
];

/// The values that handlers received, one string per delivery.
type Seen = Arc<Mutex<Vec<String>>>;

#[derive(Clone, Default, outbox::FromRef)]
struct Notes {
    seen: Seen,
}

impl Notes {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.seen.lock().expect("no panic"))
    }
}

mod earlier {
    #[outbox::message(topic = "payloads.points")]
    #[derive(Debug)]
    pub(super) struct Points {
        pub(super) doubles: Vec<f64>,
        pub(super) singles: Vec<f32>,
    }
}

#[outbox::message(topic = "payloads.points", version = 2, from = earlier::Points)]
#[derive(Debug, Clone, Default)]
struct Points {
    doubles: Vec<f64>,
    singles: Vec<f32>,
    by_name: BTreeMap<String, f64>,
    // serde buffers flattened fields in an intermediate value first.
    #[serde(flatten)]
    flat: Shallow,
    any: Value,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Shallow {
    latitude: f64,
    longitude: Option<f64>,
}

/// Upgrades the way a program would if it had no type for each part of the old version.
impl From<earlier::Points> for Points {
    fn from(old: earlier::Points) -> Self {
        let mut value = serde_json::to_value(old).expect("it was read from JSON");
        let (flat, empty) = (Shallow::default(), BTreeMap::<String, f64>::new());
        value["by_name"] = serde_json::to_value(empty).expect("an object");
        value["latitude"] = flat.latitude.into();
        value["any"] = Value::Null;
        serde_json::from_value(value).expect("all its fields")
    }
}

impl Points {
    /// Generates arbitrary finite numbers. Most random bit patterns are very small or very large numbers.
    fn random(rng: &mut Rng) -> Self {
        let mut double = || loop {
            let (high, low) = (
                rng.between(0, u32::MAX.into()),
                rng.between(0, u32::MAX.into()),
            );
            let number = match high % 2 {
                0 => f64::from_bits(high << 32 | low),
                // Coordinates, which are typical of real payloads.
                _ => (low as f64 - high as f64) / 2_f64.powi(32) * 180.0,
            };
            if number.is_finite() {
                return number;
            }
        };
        let doubles: Vec<_> = (0..200).map(|_| double()).collect();
        let singles = (0..200).map(|_| double() as f32).filter(|n| n.is_finite());
        Self {
            singles: singles.collect(),
            by_name: (0..20).map(|n| (format!("n{n}"), double())).collect(),
            flat: Shallow {
                latitude: double(),
                longitude: Some(double()),
            },
            any: double().into(),
            doubles,
        }
    }

    /// Formats the exact bits. Otherwise, the two zeros and the values at the ends of the range would look alike.
    fn bits(&self) -> String {
        let double = |number: &f64| number.to_bits();
        let doubles: Vec<_> = self.doubles.iter().map(double).collect();
        let singles: Vec<_> = self.singles.iter().map(|n| n.to_bits()).collect();
        let named: Vec<_> = self.by_name.values().map(double).collect();
        let flat = (
            double(&self.flat.latitude),
            self.flat.longitude.map(f64::to_bits),
        );
        let any = self.any.as_f64().map(f64::to_bits);
        format!("{doubles:x?} {singles:x?} {named:x?} {flat:x?} {any:x?}")
    }
}

#[outbox::handler(max_attempts = 1)]
async fn points(message: Points, State(seen): State<Seen>) {
    seen.lock().expect("no panic").push(message.bits());
}

/// An arbitrary payload, nested as deeply as the test needs.
#[outbox::message(topic = "payloads.deep")]
#[derive(Debug)]
struct Deep {
    value: Value,
}

#[outbox::handler(max_attempts = 1)]
async fn deep(message: Deep, State(seen): State<Seen>) {
    seen.lock()
        .expect("no panic")
        .push(message.value.to_string());
}

/// A message with a part that is left unparsed.
#[outbox::message(topic = "payloads.raw")]
#[derive(Debug)]
struct Raw {
    value: Box<RawValue>,
}

#[outbox::handler(max_attempts = 1)]
async fn raw(message: Raw, State(seen): State<Seen>) {
    seen.lock()
        .expect("no panic")
        .push(message.value.get().to_owned());
}

static ROUTER: outbox::Router<Notes> = outbox::router![points, deep, raw];

fn letters(db: &Db) -> DeadLetters {
    each!(db, pool => db.outbox().dead_letters(pool))
}

async fn drain(db: &Db, notes: &Notes) -> u64 {
    let counts = within(LONG, relay!(db, ROUTER, notes).drain()).await;
    counts.expect("drains").delivered
}

async fn numbers_are_delivered_without_losing_precision(db: Db) {
    let mut rng = Rng::from_env();
    let mut all: Vec<_> = (0..scaled(10, 1_000))
        .map(|_| Points::random(&mut rng))
        .collect();
    // Well-known hard cases: the smallest and largest values, halfway cases, and values that double rounding gets wrong.
    all.push(Points {
        doubles: vec![
            52.520_006_599_999_99,
            -0.0,
            5e-324,
            f64::MAX,
            f64::MIN_POSITIVE,
            2.225_073_858_507_201e-308,
            1e23,
            9_007_199_254_740_993.0,
            0.1 + 0.2,
        ],
        singles: vec![
            0.1,
            -0.0,
            1e-45,
            f32::MAX,
            f32::MIN_POSITIVE,
            7.038_531e-26,
            16_777_216.0,
        ],
        ..Points::default()
    });
    db.publish_all(&all).await;
    let mut expected: Vec<_> = all.iter().map(Points::bits).collect();
    let found = committed::<Points>(&db).await;
    let mut found: Vec<_> = found.iter().map(|found| found.message.bits()).collect();
    let notes = Notes::default();
    assert_eq!(drain(&db, &notes).await, all.len() as u64);
    let mut seen = notes.take();
    for list in [&mut expected, &mut found, &mut seen] {
        list.sort();
    }
    assert!(found == expected, "the test kit sees other numbers");
    assert!(seen == expected, "handlers see other numbers");
}

async fn numbers_of_an_earlier_version_keep_their_precision(db: Db) {
    let mut rng = Rng::from_env();
    let (notes, kit) = (Notes::default(), Notes::default());
    let Points {
        doubles, singles, ..
    } = Points::random(&mut rng);
    let expected = Points {
        doubles: doubles.clone(),
        singles: singles.clone(),
        ..Points::default()
    };
    let old = earlier::Points { doubles, singles };
    db.publish(&old).await;
    assert_eq!(drain(&db, &notes).await, 1);
    let id = db.publish(&old).await.id;
    let tested = Kit::new(relay!(db, ROUTER, kit));
    within(LONG, tested.deliver_one(id))
        .await
        .expect("delivers");
    assert_eq!(notes.take()[0], expected.bits());
    assert_eq!(kit.take()[0], expected.bits());
}

async fn a_corrected_text_keeps_its_numbers(db: Db) {
    let points = Points::random(&mut Rng::from_env());
    let dead = [
        ("topic", "'payloads.points'"),
        ("version", "2"),
        ("state", "'dead'"),
    ];
    let id = insert(&db, "dead", &dead).await;
    let text = serde_json::to_string(&points).expect("it serializes");
    letters(&db)
        .redrive_with_json(id, &text)
        .await
        .expect("redrives");
    assert_eq!(row(&db, id).await.payload, text);
    let notes = Notes::default();
    assert_eq!(drain(&db, &notes).await, 1);
    assert_eq!(notes.take(), [points.bits()]);
}

/// Has a number in every kind of position that serde supports.
#[outbox::message(topic = "payloads.places")]
#[derive(Debug, Clone, Default)]
struct Places {
    // Without this field, the payload would not contain the text `null`.
    nothing: Option<f64>,
    plain: f64,
    single: f32,
    maybe: Option<f64>,
    list: Vec<Inner>,
    pair: (u8, f32),
    by_name: BTreeMap<String, f64>,
    wrapped: Wrapped,
    kind: Kind,
    tagged: Tagged,
    untagged: Option<Untagged>,
    #[serde(flatten)]
    flat: Shallow,
    #[serde(serialize_with = "halved")]
    half: f64,
    #[serde(rename = "called-otherwise")]
    renamed: f64,
    boxed: Option<Box<Places>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Inner {
    x: f64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Wrapped(f64);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
enum Kind {
    #[default]
    None,
    One(f64),
    Two(f64, f64),
    Named {
        x: f32,
    },
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(tag = "type", content = "of")]
enum Tagged {
    #[default]
    None,
    Inner(Inner),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Inner(Inner),
}

fn halved<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(number / 2.0)
}

/// JSON represents a numeric map key as a string.
#[outbox::message(topic = "payloads.keys")]
#[derive(Debug, Clone)]
struct Keys {
    #[serde(with = "keys")]
    by_number: Vec<(f64, u8)>,
}

mod keys {
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(
        pairs: &[(f64, u8)],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_map(pairs.iter().map(|(key, value)| (key, value)))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<(f64, u8)>, D::Error> {
        let map = std::collections::BTreeMap::<String, u8>::deserialize(deserializer)?;
        Ok(map
            .into_iter()
            .filter_map(|(key, value)| Some((key.parse().ok()?, value)))
            .collect())
    }
}

/// Publishes the message and asserts that it is rejected with this path, without any SQL being sent.
async fn refused<P: Publish>(db: &Db, tx: &mut Tx, message: &P, path: &str) {
    let error = db.outbox().publish(message, tx).await.expect_err(path);
    let fields: Vec<_> = error.invalid().expect(path).fields().collect();
    assert_eq!(fields.len(), 1, "{error}");
    assert_eq!(fields[0].0, path, "{error}");
    assert!(fields[0].1.contains("finite"), "{error}");
    assert!(error.is_invalid(), "{error}");
}

async fn a_non_finite_number_is_rejected_with_its_path(db: Db) {
    const NAN: f64 = f64::NAN;
    const INFINITE: f64 = f64::INFINITY;
    let inner = |x| Inner { x };
    type Set = fn(&mut Places);
    let cases: [(&str, Set); 18] = [
        ("plain", |places| places.plain = NAN),
        ("single", |places| places.single = f32::NEG_INFINITY),
        ("maybe", |places| places.maybe = Some(INFINITE)),
        ("list[2].x", |places| {
            places.list = vec![Inner { x: 1.0 }, Inner { x: 2.0 }, Inner { x: NAN }]
        }),
        ("pair[1]", |places| places.pair.1 = f32::NAN),
        ("by_name.length", |places| {
            places.by_name = BTreeMap::from([("a".into(), 1.0), ("length".into(), NAN)])
        }),
        // A map key that does not look like a field name may be personal data, so the path hides it.
        ("by_name.*", |places| {
            places.by_name = BTreeMap::from([("4111 1111".into(), NAN)])
        }),
        ("wrapped", |places| places.wrapped = Wrapped(NAN)),
        ("kind.One", |places| places.kind = Kind::One(-INFINITE)),
        ("kind.Two[1]", |places| places.kind = Kind::Two(1.0, NAN)),
        ("kind.Named.x", |places| {
            places.kind = Kind::Named { x: f32::NAN }
        }),
        ("tagged.of.x", |places| {
            places.tagged = Tagged::Inner(Inner { x: NAN })
        }),
        ("untagged.x", |places| {
            places.untagged = Some(Untagged::Inner(Inner { x: NAN }))
        }),
        ("latitude", |places| places.flat.latitude = NAN),
        ("longitude", |places| places.flat.longitude = Some(NAN)),
        ("half", |places| places.half = NAN),
        ("called-otherwise", |places| places.renamed = NAN),
        ("boxed.list[0].x", |places| {
            places.boxed = Some(Box::new(Places {
                list: vec![Inner { x: NAN }],
                ..Places::default()
            }));
        }),
    ];
    let mut tx = db.begin().await;
    for (path, set) in cases {
        let mut places = Places::default();
        set(&mut places);
        refused(&db, &mut tx, &places, path).await;
    }
    let keys = Keys {
        by_number: vec![(1.5, 1), (INFINITE, 2)],
    };
    refused(&db, &mut tx, &keys, "by_number").await;
    // One invalid message rejects the whole batch. No SQL was sent, so the transaction remains usable.
    let many = [inner(1.0), inner(NAN)].map(|one| Places {
        list: vec![one],
        ..Places::default()
    });
    let error = db
        .outbox()
        .publish_all(&many, &mut tx)
        .await
        .expect_err("one is refused");
    assert!(
        error.is_invalid() && error.to_string().contains("`list[0].x`"),
        "{error}"
    );
    db.outbox()
        .publish(&many[0], &mut tx)
        .await
        .expect("the transaction is still usable");
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 1);

    let dead = insert(
        &db,
        "dead",
        &[("topic", "'payloads.places'"), ("state", "'dead'")],
    )
    .await;
    let error = letters(&db)
        .redrive_with(dead, &many[1])
        .await
        .expect_err("it is no correction");
    assert!(
        error.is_invalid() && error.to_string().contains("`list[0].x`"),
        "{error}"
    );
    assert_eq!(row(&db, dead).await.state, "dead");
}

async fn legitimate_null_values_are_published(db: Db) {
    let places = Places {
        by_name: BTreeMap::from([("null".to_owned(), f64::MAX)]),
        ..Places::default()
    };
    let id = db.publish(&places).await.id;
    let payload: Value = serde_json::from_str(&row(&db, id).await.payload).expect("JSON");
    assert_eq!(
        (&payload["maybe"], &payload["longitude"]),
        (&Value::Null, &Value::Null)
    );
}
