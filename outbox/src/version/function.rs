//! Calls the functions that a step names, with JSON as their argument and result.

use std::{fmt, ops::Deref};

use serde::{
    Deserializer, Serialize,
    de::{DeserializeOwned, Error as _, Visitor},
};

use crate::decode::reason;

/// The reason why a step fails.
#[derive(Debug)]
pub enum Fault {
    /// The value does not have the type that the function takes.
    Input(String),
    /// The function has returned an error.
    Function(String),
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Input(why) | Self::Function(why)) = self;
        f.write_str(why)
    }
}

/// Calls the function of a `convert`.
pub fn convert<I: DeserializeOwned, O>(
    json: &str,
    function: impl FnOnce(I) -> O,
) -> Result<Returned<O>, Fault> {
    let input = if json == "null" {
        I::deserialize(OnlyNone)
    } else {
        serde_json::from_str(json)
    };
    let input = input.map_err(|error| Fault::Input(reason(&error)))?;
    Ok(Returned(Infallible(function(input))))
}

/// Calls the function of a `fill`.
pub fn fill<O>(function: impl FnOnce() -> O) -> Returned<O> {
    Returned(Infallible(function()))
}

/// The result of a step's function. A `Result` implements `Serialize` too, so no trait can tell it from a plain value. Method lookup
/// can: it finds `json` here for a `Result`, and otherwise through `Deref`.
#[derive(Debug)]
pub struct Returned<O>(Infallible<O>);

/// The result of a function that can't fail.
#[derive(Debug)]
pub struct Infallible<O>(O);

impl<T, E> Returned<Result<T, E>> {
    /// Serializes the value, or returns the function's error.
    pub fn json(&self) -> Result<String, Fault>
    where
        T: Serialize,
        E: fmt::Display,
    {
        let value = self.0.0.as_ref();
        Infallible(value.map_err(|error| Fault::Function(error.to_string()))?).json()
    }
}

impl<O> Infallible<O> {
    /// Serializes the value.
    pub fn json(&self) -> Result<String, Fault>
    where
        O: Serialize,
    {
        serde_json::to_string(&self.0).map_err(|error| Fault::Function(error.to_string()))
    }
}

impl<O> Deref for Returned<O> {
    type Target = Infallible<O>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// A null that only an `Option` reads. From serde_json, a `Value` would read it too.
struct OnlyNone;

impl<'de> Deserializer<'de> for OnlyNone {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(Self::Error::custom("is null"))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_none()
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }
}
