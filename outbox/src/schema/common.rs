//! Schemas for common types and `with` modules of other crates. The macros name these stand-ins in `#[schemars(with = …)]`.

use std::{any::type_name, borrow::Cow, marker::PhantomData};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
pub use uuid::Uuid;

/// A Unix time in any unit.
pub type UnixTime = i64;
/// A decimal that is written as a number.
pub type Float = f64;
/// A UUID that is written as its bytes.
pub type CompactUuid = [u8; 16];

/// Exposes whether `T` has a schema. The constant comes from [`NoSchema`] otherwise.
#[derive(Debug)]
pub struct Probe<T>(PhantomData<T>);

impl<T: JsonSchema> Probe<T> {
    /// `T` has a schema.
    pub const HAS_SCHEMA: bool = true;
}

/// The fallback for types without a schema.
pub trait NoSchema {
    /// The type has no schema.
    const HAS_SCHEMA: bool = false;
}

impl<T> NoSchema for T {}

/// Chooses the type whose schema describes a probed type.
pub trait Choose<const HAS_SCHEMA: bool> {
    /// The type itself, or its stand-in.
    type Type;
}

impl<T> Choose<true> for Probe<T> {
    type Type = T;
}

impl<T> Choose<false> for Probe<T> {
    type Type = Foreign<T>;
}

macro_rules! stand_ins {
    ($(#[$doc:meta] $name:ident $(<$argument:ident: $bound:ident>)? = |$generator:pat_param| $schema:expr;)*) => {$(
        #[$doc]
        #[derive(Debug)]
        pub struct $name $(<$argument>(PhantomData<$argument>))?;

        impl $(<$argument: $bound>)? JsonSchema for $name $(<$argument>)? {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                type_name::<Self>().into()
            }

            fn json_schema($generator: &mut SchemaGenerator) -> Schema {
                $schema
            }
        }
    )*};
}

stand_ins! {
    /// A time in the form of RFC 3339.
    DateTimeText = |_| formatted("date-time");
    /// A decimal that is written as text.
    DecimalText = |_| json_schema!({ "type": "string", "pattern": r"^-?\d+(\.\d+)?$" });
    /// A UUID without hyphens.
    SimpleUuid = |_| patterned("^[0-9a-f]{32}$", "018f6f0e7b5c7cc19d5c2f6a1e0b4c3d");
    /// An `Option` with a `with` module. serde requires such a field unless it has a default.
    Nullable<T: JsonSchema> = |generator| Option::<T>::json_schema(generator);
    /// A well-known type for which schemars has no schema in this build.
    Foreign<T: Sized> = |generator| foreign(type_name::<T>(), generator);
}

/// The schemas equal those that schemars has behind features, so a neighbour that enables such a feature changes no file.
fn foreign(name: &str, generator: &mut SchemaGenerator) -> Schema {
    let mut path = name.split('<').next().unwrap_or(name).split("::");
    match (
        path.next().unwrap_or_default(),
        path.last().unwrap_or_default(),
    ) {
        ("chrono", "DateTime") | ("jiff", "Timestamp") => formatted("date-time"),
        ("chrono", "NaiveDate") | ("jiff", "Date") => formatted("date"),
        ("chrono", "NaiveDateTime") | ("jiff", "DateTime") => formatted("partial-date-time"),
        ("chrono", "NaiveTime") | ("jiff", "Time") => formatted("partial-time"),
        ("jiff", "SignedDuration") => formatted("duration"),
        ("url", "Url") => formatted("uri"),
        ("ulid", "Ulid") => patterned(
            "^[0-7][0-9A-HJKMNP-TV-Z]{25}$",
            "01HXQGWYTWFK0STQ1FD8F0PK1X",
        ),
        ("rust_decimal", "Decimal") | ("bigdecimal", "BigDecimal") => {
            if generator.contract().is_serialize() {
                DecimalText::json_schema(generator)
            } else {
                json_schema!({ "type": ["string", "number"], "pattern": r"^-?\d+(\.\d+)?([eE]\d+)?$" })
            }
        }
        _ => panic!(
            "`{name}` has no schema; add `#[outbox::payload]` to it, or name the type that its field is written as, as in \
             `#[schemars(with = \"String\")]`"
        ),
    }
}

fn formatted(format: &str) -> Schema {
    json_schema!({ "type": "string", "format": format })
}

fn patterned(pattern: &str, example: &str) -> Schema {
    json_schema!({ "type": "string", "pattern": pattern, "examples": [example] })
}
