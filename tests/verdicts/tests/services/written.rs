//! The schema test refuses a type that does not write what its schema says, or can't read what it writes.

use outbox::Message;
use serde::{Deserialize, Deserializer, Serializer};

/// Runs the schema test of a type that has no file yet.
#[track_caller]
fn assert_told<M: Message>(expected: &str) {
    let failure = std::panic::catch_unwind(|| {
        outbox::__private::check_schema::<M>(env!("CARGO_TARGET_TMPDIR"))
    });
    let told = failure
        .expect_err(expected)
        .downcast::<String>()
        .expect("a text");
    assert!(told.contains(expected), "{told}");
}

/// Reads as `time::serde::timestamp::milliseconds` does.
fn wide<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
    i128::deserialize(from)?
        .try_into()
        .map_err(serde::de::Error::custom)
}

/// Writes as rust_decimal does with its feature `serde-float`.
fn float<S: Serializer>(_: &impl Sized, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64(19.99)
}

fn masked<S: Serializer>(_: &impl Sized, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str("***")
}

#[test]
fn a_hidden_wide_integer_is_refused_within_a_tagged_enum() {
    #[outbox::message(topic = "written")]
    #[serde(tag = "kind")]
    enum Tagged {
        Opened,
        Closed {
            count: u8,
            #[serde(deserialize_with = "wide")]
            from: i64,
            #[serde(deserialize_with = "wide")]
            to: i64,
            weight: u8,
        },
    }
    #[outbox::message(topic = "written")]
    struct Plain {
        #[serde(deserialize_with = "wide")]
        at: i64,
        parent: Option<uuid::Uuid>,
    }
    assert_told::<Plain>("has no schema yet");
    assert_told::<Tagged>("can't read what it writes at `from`, `to`:");
}

#[test]
fn a_value_that_the_schema_refuses_is_named() {
    #[outbox::message(topic = "written")]
    struct Prices {
        count: u8,
        #[serde(serialize_with = "float")]
        #[schemars(with = "String")]
        net: serde_json::Value,
        #[serde(serialize_with = "masked")]
        #[schemars(pattern("^[0-9]+$"))]
        card: String,
    }
    assert_told::<Prices>("writes values that its schema refuses at `card`, `net`:");
}

#[test]
fn a_value_that_cannot_be_read_back_is_named() {
    #[outbox::message(topic = "written")]
    struct Masked {
        count: u8,
        #[serde(serialize_with = "masked")]
        #[schemars(with = "String")]
        order: uuid::Uuid,
    }
    assert_told::<Masked>("can't read what it writes at `order`:");
}

#[test]
fn a_field_of_another_json_type_than_its_schema_says_is_named() {
    #[outbox::message(topic = "written")]
    #[serde(tag = "kind")]
    enum Mislabelled {
        Opened,
        Closed {
            by: String,
            #[schemars(with = "String")]
            day: (u16, u16),
            note: String,
        },
    }
    assert_told::<Mislabelled>("at `day`:");
}
