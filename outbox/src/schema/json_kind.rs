//! Maps Rust types to kinds of JSON value, to check a message against another team's schema at compile time.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, LinkedList, VecDeque},
    marker::PhantomData,
    rc::Rc,
    sync::Arc,
};

use uuid::Uuid;

use crate::router::check::ConstString;

const NULL: u8 = 1;
const BOOLEAN: u8 = 2;
const INTEGER: u8 = 4;
const FRACTION: u8 = 8;
const STRING: u8 = 16;
const ARRAY: u8 = 32;
const OBJECT: u8 = 64;
const ANY: u8 = 0x7f;

/// A type for which the possible kinds of JSON value are known.
pub trait JsonKind {
    /// The kinds, one bit each.
    const KINDS: u8;
}

macro_rules! json {
    ($($kinds:expr => $($type:ty),*;)*) => {$($(
        impl JsonKind for $type {
            const KINDS: u8 = $kinds;
        }
    )*)*};
}

json! {
    NULL => ();
    BOOLEAN => bool;
    INTEGER => i8, i16, i32, i64, i128, isize, u8, u16, u32, u64, u128, usize;
    INTEGER | FRACTION => f32, f64;
    STRING => str, String, char, Uuid;
}

impl<T: JsonKind> JsonKind for Option<T> {
    const KINDS: u8 = NULL | T::KINDS;
}

impl<T: JsonKind + ?Sized> JsonKind for Box<T> {
    const KINDS: u8 = T::KINDS;
}

impl<T: JsonKind + ?Sized> JsonKind for Rc<T> {
    const KINDS: u8 = T::KINDS;
}

impl<T: JsonKind + ?Sized> JsonKind for Arc<T> {
    const KINDS: u8 = T::KINDS;
}

impl<T: JsonKind + ToOwned + ?Sized> JsonKind for Cow<'_, T> {
    const KINDS: u8 = T::KINDS;
}

macro_rules! lists {
    ($($type:ident),*) => {$(
        impl<T> JsonKind for $type<T> {
            const KINDS: u8 = ARRAY;
        }
    )*};
}

lists!(Vec, VecDeque, LinkedList, BTreeSet);

impl<T> JsonKind for [T] {
    const KINDS: u8 = ARRAY;
}

impl<T, S> JsonKind for HashSet<T, S> {
    const KINDS: u8 = ARRAY;
}

impl<K, V> JsonKind for BTreeMap<K, V> {
    const KINDS: u8 = OBJECT;
}

impl<K, V, S> JsonKind for HashMap<K, V, S> {
    const KINDS: u8 = OBJECT;
}

/// Exposes the kinds of `T` as `KINDS`. The constant comes from `JsonKind` if `T` implements it, and from [`UnknownKinds`]
/// otherwise.
#[derive(Debug)]
pub struct KindsOf<T>(PhantomData<T>);

impl<T: JsonKind> KindsOf<T> {
    /// The kinds of `T`.
    pub const KINDS: u8 = T::KINDS;
}

/// The fallback for a type that does not implement `JsonKind`.
pub trait UnknownKinds {
    /// Any kind.
    const KINDS: u8 = ANY;
}

impl<T> UnknownKinds for KindsOf<T> {}

/// Exposes whether `T` is an `Option`, as `IS_OPTION`.
#[derive(Debug)]
pub struct Optional<T>(PhantomData<T>);

impl<T> Optional<Option<T>> {
    /// The type is an `Option`.
    pub const IS_OPTION: bool = true;
}

/// The fallback for types other than `Option`.
pub trait UnknownOption {
    /// The type is not an `Option`.
    const IS_OPTION: bool = false;
}

impl<T> UnknownOption for Optional<T> {}

/// A field of a message whose schema another team owns.
#[derive(Debug)]
pub struct Field {
    /// The field's name in the schema.
    pub name: &'static str,
    /// The message's topic and version, such as `orders.placed v1`.
    pub of: &'static str,
    /// The kinds that the schema's owner publishes.
    pub written: u8,
    /// Whether the publisher may omit the field while the Rust field has no default.
    pub may_be_absent: bool,
    /// The kinds that the schema's owner reads.
    pub read: u8,
    /// Whether readers require the field.
    pub wanted: bool,
    /// Whether the program reads the message.
    pub reads: bool,
    /// Whether the program publishes the message.
    pub publishes: bool,
    /// The kinds of the field's type.
    pub kinds: u8,
    /// Whether the field's type is an `Option`.
    pub is_option: bool,
}

/// Panics unless the field's type is compatible with the schema.
#[track_caller]
pub const fn assert_field_kind(field: Field) {
    let text = ConstString::new()
        .and("`")
        .and(field.name)
        .and("` of ")
        .and(field.of);
    let known = field.kinds != ANY;
    if field.reads && !field.is_option {
        if known && field.written & NULL != 0 && field.written != ANY && field.kinds & NULL == 0 {
            text.and(" may be null; make its type an `Option`").panic();
        }
        if field.may_be_absent {
            text.and(" may be left out; make its type an `Option`, or give it `#[serde(default)]`")
                .panic();
        }
    }
    if field.publishes && field.is_option && field.wanted && field.read & NULL == 0 {
        text.and(" is required and never null; remove the `Option`")
            .panic();
    }
    let bare = !NULL;
    let kinds = field.kinds & bare;
    let written = field.written & bare;
    let read = field.read & bare;
    if known && field.reads && written != ANY & bare && written & !kinds != 0 {
        text.and(" is ")
            .and_kinds(written)
            .and(", and this type is read from ")
            .and_kinds(kinds)
            .panic();
    }
    if known && field.publishes && read != ANY & bare && kinds & !read != 0 {
        text.and(" is ")
            .and_kinds(read)
            .and(", and this type is written as ")
            .and_kinds(kinds)
            .panic();
    }
}

impl ConstString {
    const fn and_kinds(self, kinds: u8) -> Self {
        const NAMES: [(u8, &str); 7] = [
            (NULL, "null"),
            (BOOLEAN, "a boolean"),
            (INTEGER, "a whole number"),
            (FRACTION, "a fraction"),
            (STRING, "a string"),
            (ARRAY, "an array"),
            (OBJECT, "an object"),
        ];
        let mut text = self;
        let mut at = 0;
        let mut first = true;
        while at < NAMES.len() {
            let (kind, name) = NAMES[at];
            if kinds & kind != 0 {
                text = text.and(if first { "" } else { " or " }).and(name);
                first = false;
            }
            at += 1;
        }
        text
    }
}
