//! A deserializer that reads a JSON value like serde_json, and reports each call to a [`Trace`].

use std::any::type_name;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde_json::{Error, Value};

use super::{Trace, argument, below, is_identifier, is_library};

/// Deserializes one value of a payload. See [`Trace::of`].
#[derive(Debug)]
pub struct Tracer<'t> {
    trace: &'t Trace,
    value: &'t Value,
    path: String,
    /// The name of the type that the enclosing type asked for.
    wanted: &'static str,
    /// The name of the nearest enclosing type apart from containers.
    parent: &'static str,
    /// A map's key is always text, also if the map's type has numbers.
    is_key: bool,
}

impl<'t> Tracer<'t> {
    pub(super) fn new(trace: &'t Trace, value: &'t Value) -> Self {
        Self {
            trace,
            value,
            path: String::new(),
            wanted: "",
            parent: "",
            is_key: false,
        }
    }

    fn part(&self, value: &'t Value, path: String) -> Self {
        Self {
            path,
            parent: self.parent,
            ..Self::new(self.trace, value)
        }
    }

    fn read<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(Self {
            wanted: type_name::<S::Value>(),
            ..self
        })
    }

    fn read_key<'de, S: DeserializeSeed<'de>>(
        &self,
        key: &str,
        seed: S,
    ) -> Result<S::Value, Error> {
        let key = Value::from(key);
        Tracer {
            is_key: true,
            parent: self.parent,
            path: self.path.clone(),
            ..Tracer::new(self.trace, &key)
        }
        .read(seed)
    }

    fn report<'de, V: Visitor<'de>>(&mut self, shows_fields: bool) {
        self.parent = self
            .trace
            .visits::<V>(&self.path, self.parent, self.wanted, shows_fields);
    }

    fn visit<'de, V: Visitor<'de>>(self, visitor: V, shape: Shape) -> Result<V::Value, Error> {
        match self.value {
            Value::Array(items) => {
                let path = |at| match shape {
                    Shape::Tuple => format!("{}[{at}]", self.path),
                    _ => format!("{}[]", self.path),
                };
                let items = Vec::from_iter(
                    items
                        .iter()
                        .enumerate()
                        .map(|(at, item)| self.part(item, path(at))),
                );
                visitor.visit_seq(Items(items.into_iter()))
            }
            Value::Object(entries) => {
                let mut entries = Vec::from_iter(entries);
                if let Shape::Struct(fields) = shape {
                    self.trace.accepts(&self.path, self.parent, fields);
                    // An adjacently tagged enum buffers its content unless the tag comes first.
                    entries.sort_by_key(|(name, _)| fields.iter().position(|field| field == name));
                }
                visitor.visit_map(Entries {
                    whole: self,
                    shape,
                    entries: entries.into_iter(),
                    next: None,
                })
            }
            Value::String(text) => visitor.visit_str(text),
            Value::Number(number) => number.clone().deserialize_any(visitor),
            Value::Bool(flag) => visitor.visit_bool(*flag),
            Value::Null => visitor.visit_unit(),
        }
    }
}

/// Decides the paths of a value's parts.
#[derive(Clone, Copy)]
enum Shape {
    Any,
    Tuple,
    Struct(&'static [&'static str]),
}

macro_rules! scalars {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
            self.report::<V>(false);
            match self.value {
                Value::String(key) if self.is_key => key.parse::<Value>()?,
                value => value.clone(),
            }.$method(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Tracer<'_> {
    type Error = Error;

    serde::forward_to_deserialize_any! { char str string bytes byte_buf unit seq map identifier ignored_any }

    scalars! {
        deserialize_bool deserialize_f32 deserialize_f64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
    }

    fn deserialize_any<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.report::<V>(false);
        self.visit(visitor, Shape::Any)
    }

    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.report::<V>(false);
        match self.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(Self {
                wanted: argument(type_name::<V::Value>()),
                ..self
            }),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.report::<V>(true);
        self.visit(visitor, Shape::Any)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        mut self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.report::<V>(true);
        if type_name::<V>().contains("::__Visitor") && !is_library(type_name::<V>()) {
            // A derived visitor also reads its field from a sequence, and only then names the field's type.
            visitor.visit_seq(Items(vec![self].into_iter()))
        } else {
            self.value.clone().deserialize_newtype_struct(name, visitor)
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        mut self,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.report::<V>(true);
        // The schema of an array has one entry for all items.
        let is_array = type_name::<V::Value>().starts_with('[');
        self.visit(visitor, if is_array { Shape::Any } else { Shape::Tuple })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.report::<V>(true);
        self.visit(visitor, Shape::Struct(fields))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.report::<V>(true);
        visitor.visit_enum(self)
    }
}

struct Items<'t>(std::vec::IntoIter<Tracer<'t>>);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.0.next().map(|item| item.read(seed)).transpose()
    }
}

struct Entries<'t> {
    whole: Tracer<'t>,
    shape: Shape,
    entries: std::vec::IntoIter<(&'t String, &'t Value)>,
    next: Option<Tracer<'t>>,
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some((key, value)) = self.entries.next() else {
            return Ok(None);
        };
        let is_field =
            matches!(self.shape, Shape::Struct(_)) || is_identifier(type_name::<S::Value>());
        self.next = Some(self.whole.part(
            value,
            below(&self.whole.path, if is_field { key } else { "*" }),
        ));
        self.whole.read_key(key, seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.next
            .take()
            .ok_or_else(|| Error::custom("a value without a key"))?
            .read(seed)
    }
}

impl<'de> EnumAccess<'de> for Tracer<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let variant = match self.value {
            Value::String(name) => Some((name, &Value::Null)),
            other => other.as_object().and_then(|entries| entries.iter().next()),
        };
        let (name, content) = variant.ok_or_else(|| Error::custom("no variant"))?;
        Ok((
            self.read_key(name, seed)?,
            self.part(content, below(&self.path, name)),
        ))
    }
}

impl<'de> VariantAccess<'de> for Tracer<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.read(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.visit(visitor, Shape::Tuple)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.visit(visitor, Shape::Struct(fields))
    }
}
