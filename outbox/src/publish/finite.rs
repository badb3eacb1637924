//! Finds infinity and NaN in a message. JSON can't represent them, and serde_json silently writes them as `null`.
//!
//! The search uses a serializer that writes nothing. It runs only if the message's JSON contains a `null`, or serialization failed.

use std::fmt;

use serde::{
    Serialize, Serializer,
    ser::{
        self, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
        SerializeTupleStruct, SerializeTupleVariant,
    },
};

use crate::{Invalid, decode::as_name};

/// Reports the first number that is not finite as a validation failure.
pub(super) fn check<T: Serialize + ?Sized>(value: &T) -> Result<(), Invalid> {
    match value.serialize(Look) {
        Err(Stop::Found { path, reason }) => Err(Invalid::new(path, reason)),
        // The message was already serialized once, and the caller reports any other error from that pass.
        Ok(()) | Err(Stop::Other) => Ok(()),
    }
}

const NUMBER: &str = "is infinite or not a number, which JSON can't represent; use a finite number, or omit the value";
const KEY: &str = "has a key that is infinite or not a number; use finite keys";

/// Ends the search. The path is built from its last segment to its first, as the error propagates.
#[derive(Debug)]
enum Stop {
    Found { path: String, reason: &'static str },
    Other,
}

impl Stop {
    fn under(self, step: &str) -> Self {
        match self {
            Self::Found { path, reason } => {
                let dot = if path.is_empty() || path.starts_with('[') {
                    ""
                } else {
                    "."
                };
                Self::Found {
                    path: format!("{step}{dot}{path}"),
                    reason,
                }
            }
            Self::Other => self,
        }
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the search for non-finite numbers stopped")
    }
}

impl std::error::Error for Stop {}

impl ser::Error for Stop {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Other
    }
}

fn finite(is_finite: bool) -> Result<(), Stop> {
    if is_finite {
        Ok(())
    } else {
        Err(Stop::Found {
            path: String::new(),
            reason: NUMBER,
        })
    }
}

/// Checks that a map key is finite.
fn key<K: Serialize + ?Sized>(key: &K) -> Result<(), Stop> {
    key.serialize(Look).map_err(|stop| match stop {
        Stop::Found { .. } => Stop::Found {
            path: String::new(),
            reason: KEY,
        },
        Stop::Other => stop,
    })
}

/// Formats a map key as a segment of a path.
fn shown<K: Serialize + ?Sized>(key: &K) -> String {
    let text = match serde_json::to_value(key) {
        Ok(serde_json::Value::String(text)) => text,
        _ => String::new(),
    };
    as_name(&text).to_owned()
}

struct Look;

/// The serializer's state inside an array or an object.
#[derive(Default)]
struct Inside {
    variant: Option<&'static str>,
    /// The index of the next item.
    next: usize,
    /// The key of the next value, if keys and values are serialized in separate calls.
    key: String,
}

impl Inside {
    fn of(variant: &'static str) -> Self {
        Self {
            variant: Some(variant),
            ..Self::default()
        }
    }

    fn named<T: Serialize + ?Sized>(&self, name: &str, value: &T) -> Result<(), Stop> {
        let done = value.serialize(Look).map_err(|stop| stop.under(name));
        self.within(done)
    }

    fn item<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Stop> {
        let place = self.next;
        self.next += 1;
        let done = value.serialize(Look);
        self.within(done.map_err(|stop| stop.under(&format!("[{place}]"))))
    }

    fn within(&self, done: Result<(), Stop>) -> Result<(), Stop> {
        match self.variant {
            Some(variant) => done.map_err(|stop| stop.under(variant)),
            None => done,
        }
    }
}

macro_rules! plain {
    ($($name:ident($($type:ty),*))+) => {$(
        fn $name(self, $(_: $type),*) -> Result<(), Stop> {
            Ok(())
        }
    )+};
}

impl Serializer for Look {
    type Ok = ();
    type Error = Stop;
    type SerializeSeq = Inside;
    type SerializeTuple = Inside;
    type SerializeTupleStruct = Inside;
    type SerializeTupleVariant = Inside;
    type SerializeMap = Inside;
    type SerializeStruct = Inside;
    type SerializeStructVariant = Inside;

    plain! {
        serialize_bool(bool)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_none() serialize_unit() serialize_unit_struct(&'static str)
        serialize_unit_variant(&'static str, u32, &'static str)
    }

    fn serialize_f32(self, number: f32) -> Result<(), Stop> {
        finite(number.is_finite())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Stop> {
        finite(number.is_finite())
    }

    /// A string contains no number, so formatting it is skipped.
    fn collect_str<T: fmt::Display + ?Sized>(self, _: &T) -> Result<(), Stop> {
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Stop> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Stop> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Stop> {
        value.serialize(self).map_err(|stop| stop.under(variant))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Inside, Stop> {
        Ok(Inside::default())
    }

    fn serialize_tuple(self, _: usize) -> Result<Inside, Stop> {
        Ok(Inside::default())
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Inside, Stop> {
        Ok(Inside::default())
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Inside, Stop> {
        Ok(Inside::of(variant))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Inside, Stop> {
        Ok(Inside::default())
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Inside, Stop> {
        Ok(Inside::default())
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Inside, Stop> {
        Ok(Inside::of(variant))
    }
}

macro_rules! inside {
    ($($trait:ident { $function:ident($($name:ident)?) })+) => {$(
        impl $trait for Inside {
            type Ok = ();
            type Error = Stop;

            fn $function<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<(), Stop> {
                inside!(@ self value $($name)?)
            }

            fn end(self) -> Result<(), Stop> {
                Ok(())
            }
        }
    )+};
    (@ $inside:ident $value:ident) => { $inside.item($value) };
    (@ $inside:ident $value:ident $name:ident) => { $inside.named($name, $value) };
}

inside! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeStruct { serialize_field(name) }
    SerializeStructVariant { serialize_field(name) }
}

impl SerializeMap for Inside {
    type Ok = ();
    type Error = Stop;

    fn serialize_key<K: Serialize + ?Sized>(&mut self, given: &K) -> Result<(), Stop> {
        key(given)?;
        self.key = shown(given);
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Stop> {
        self.named(&self.key, value)
    }

    fn serialize_entry<K: Serialize + ?Sized, T: Serialize + ?Sized>(
        &mut self,
        given: &K,
        value: &T,
    ) -> Result<(), Stop> {
        key(given)?;
        // The key is formatted only for an error.
        value.serialize(Look).map_err(|stop| match stop {
            Stop::Found { .. } => stop.under(&shown(given)),
            Stop::Other => stop,
        })
    }

    fn end(self) -> Result<(), Stop> {
        Ok(())
    }
}
