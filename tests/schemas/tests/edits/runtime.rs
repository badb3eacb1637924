//! The part of each generated program that builds random values, and lists what a value contains. It knows nothing of schemas.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
pub(crate) use serde_json::Value;
use serde_json::value::RawValue;
pub(crate) use uuid::Uuid;

pub(crate) type Time = chrono::DateTime<chrono::Utc>;

/// A linear congruential generator.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }

    pub(crate) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(crate) fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }
}

/// One step on the way to a value. Fields and variants have the same ids in both builds.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Field(usize),
    Variant(usize),
    Item(String),
}

/// The variants and the scalars within a value. `None` and empty containers have the same empty text.
#[derive(Default)]
pub(crate) struct Facts(pub(crate) BTreeMap<Vec<Step>, String>);

impl Facts {
    pub(crate) fn field(&mut self, path: &[Step], id: usize, value: &dyn Observed) {
        value.observe(&[path, &[Step::Field(id)]].concat(), self);
    }

    pub(crate) fn variant(&mut self, path: &[Step], id: usize) -> Vec<Step> {
        let path = [path, &[Step::Variant(id)]].concat();
        self.0.insert(path.clone(), "chosen".to_owned());
        path
    }

    /// A flattened struct or enum has no place of its own, so only its contents count.
    pub(crate) fn flattened(&mut self, path: &[Step], value: &dyn Observed) {
        let own = self.0.remove(path);
        value.observe(path, self);
        self.0.remove(path);
        self.0.extend(own.map(|own| (path.to_vec(), own)));
    }

    fn items(&mut self, path: &[Step], items: Vec<(String, &dyn Observed)>) {
        if items.is_empty() {
            self.0.insert(path.to_vec(), String::new());
        }
        for (key, item) in items {
            item.observe(&[path, &[Step::Item(key)]].concat(), self);
        }
    }
}

pub(crate) trait Observed {
    fn make(random: &mut Random) -> Self
    where
        Self: Sized;

    fn observe(&self, path: &[Step], facts: &mut Facts);
}

macro_rules! scalars {
    ($($type:ty: $values:expr;)*) => {$(
        impl Observed for $type {
            fn make(random: &mut Random) -> Self {
                random.pick(&$values).into()
            }

            fn observe(&self, path: &[Step], facts: &mut Facts) {
                Value::observe(&serde_json::json!(self), path, facts);
            }
        }
    )*};
}

scalars! {
    bool: [true, false];
    u8: [7, 0, u8::MAX];
    u32: [7, 0, u32::MAX];
    u64: [7, 0, u64::MAX];
    u128: [7, 0, u64::MAX];
    i32: [7, i32::MIN, i32::MAX];
    i64: [7, i64::MIN, i64::MAX];
    f64: [2.5, -1.0, 1e300];
    String: ["one", "", "Zoë"];
    Uuid: [Uuid::from_u128(7), Uuid::max()];
    Time: [1_767_225_600, 86_400].map(|seconds| Time::from_timestamp(seconds, 0).expect("a time"));
}

impl Observed for Value {
    fn make(random: &mut Random) -> Self {
        let values = serde_json::json!([{ "free": [1] }, "free", -0.5, [[], true]]);
        values[random.below(4)].clone()
    }

    fn observe(&self, path: &[Step], facts: &mut Facts) {
        match self {
            Self::Null => facts.items(path, Vec::new()),
            Self::Array(items) => items.observe(path, facts),
            Self::Object(entries) => BTreeMap::from_iter(entries.clone()).observe(path, facts),
            // A whole number means the same as an integer and as a float.
            Self::Number(number) => {
                let text = number.to_string().trim_end_matches(".0").to_owned();
                facts.0.insert(path.to_vec(), text);
            }
            scalar => drop(facts.0.insert(path.to_vec(), scalar.to_string())),
        }
    }
}

impl<T: Observed> Observed for Option<T> {
    fn make(random: &mut Random) -> Self {
        (!random.one_in(3)).then(|| T::make(random))
    }

    fn observe(&self, path: &[Step], facts: &mut Facts) {
        match self {
            Some(value) => value.observe(path, facts),
            None => facts.items(path, Vec::new()),
        }
    }
}

impl<T: Observed> Observed for Vec<T> {
    fn make(random: &mut Random) -> Self {
        match random.below(3) {
            0 => Vec::new(),
            1 => vec![T::make(random)],
            _ => vec![T::make(random), T::make(random)],
        }
    }

    fn observe(&self, path: &[Step], facts: &mut Facts) {
        let mut items: Vec<(_, &dyn Observed)> = Vec::new();
        for item in self {
            items.push((items.len().to_string(), item));
        }
        facts.items(path, items);
    }
}

impl<K: Observed + Ord + Serialize, T: Observed> Observed for BTreeMap<K, T> {
    fn make(random: &mut Random) -> Self {
        let mut map = Self::new();
        if !random.one_in(3) {
            map.insert(K::make(random), T::make(random));
        }
        map
    }

    fn observe(&self, path: &[Step], facts: &mut Facts) {
        let mut items: Vec<(_, &dyn Observed)> = Vec::new();
        for (key, item) in self {
            items.push((serde_json::json!(key).to_string().replace('"', ""), item));
        }
        facts.items(path, items);
    }
}

/// The keys of maps: a newtype, and an enum with a documented variant.
#[outbox::payload]
#[derive(PartialEq, Eq, PartialOrd, Ord, Clone)]
pub(crate) struct Id(Uuid);

#[outbox::payload]
#[derive(PartialEq, Eq, PartialOrd, Ord, Clone)]
pub(crate) enum Size {
    /// Small.
    S,
    L,
}

/// serde can't read this from its buffer, as within a tagged or flattened type.
#[outbox::payload]
#[derive(Default, Clone)]
pub(crate) struct Raw(#[schemars(with = "Value")] Box<RawValue>);

scalars! {
    Id: [Id(Uuid::from_u128(7)), Id(Uuid::max())];
    Size: [Size::S, Size::L];
    Raw: ["{\"free\":[1]}", "7"].map(|text| Raw(serde_json::from_str(text).expect("JSON")));
}

/// Declares an enum with this default.
macro_rules! speed {
    ($default:ident) => {
        #[outbox::payload]
        #[derive(PartialEq, Clone)]
        pub(crate) enum Speed {
            Slow,
            Fast,
        }

        impl Default for Speed {
            fn default() -> Self {
                Self::$default
            }
        }

        scalars! { Speed: [Speed::Slow, Speed::Fast]; }
    };
}

/// Declares a type with a custom rule that has this limit.
macro_rules! money {
    ($most:literal) => {
        #[outbox::payload]
        #[derive(garde::Validate, Default, Clone)]
        pub(crate) struct Money {
            #[garde(custom(is_small))]
            cents: u32,
        }

        fn is_small(cents: &u32, (): &()) -> garde::Result {
            (*cents <= $most)
                .then_some(())
                .ok_or_else(|| garde::Error::new("is too large"))
        }

        scalars! { Money: [7, 0, $most].map(|cents| Money { cents }); }
    };
}

speed!(Slow);
money!(1000);

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A default that is not empty.
pub(crate) fn filled<T: Observed>() -> T {
    let is_filled = |value: &T| {
        let mut facts = Facts::default();
        value.observe(&[], &mut facts);
        let is_empty = |text: &String| ["", "\"\"", "0", "false"].contains(&text.as_str());
        !facts.0.values().all(is_empty)
    };
    let mut values = (0..20).map(|seed| T::make(&mut Random(seed)));
    values
        .find(is_filled)
        .unwrap_or_else(|| T::make(&mut Random(0)))
}

pub(crate) fn unchanged<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    T::deserialize(from)
}

/// Writes a number in a smaller unit.
pub(crate) struct Scaled<const FACTOR: u32>;

impl<const FACTOR: u32> Scaled<FACTOR> {
    pub(crate) fn serialize<S: Serializer>(value: &u32, to: S) -> Result<S::Ok, S::Error> {
        value.saturating_mul(FACTOR).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        Ok(u32::deserialize(from)? / FACTOR)
    }
}
