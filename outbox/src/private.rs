//! The items that macro expansions and the command use. Not part of the public API.

pub use core::{
    iter::IntoIterator,
    marker::Sized,
    option::Option::{self, None, Some},
    primitive::{bool, i128, str, u8, u32},
    result::Result::{self, Ok},
};
pub use std::{borrow::Cow, vec::Vec};

pub use outbox_macros::{
    Declare, locate_methods, write_the_attribute_outbox_event_instead as EventEnum,
    write_the_attribute_outbox_message_instead as Message,
    write_the_attribute_outbox_payload_instead as PayloadType,
};
pub use serde;
// The path of a derive is the only text of ours in rustc's error about a second impl.
pub use serde as if_this_conflicts_move_your_derive_below_the_attribute;

pub use crate::relay::private::*;
#[cfg(feature = "sqlite")]
pub use crate::store::with_temporary_storage;
pub use crate::{
    __probe as probe, __reads as reads, __reads_topic as reads_topic, __with_advice as with_advice,
    decode::Undecodable,
    encode::{Encoder, encode_with},
    event::{Decoded, Messages, OwnedMessages, Pointee, Probe, ProbeDefault, Stored, Types},
    expiry::Expires,
    handler::{
        Answering, Answers, Batched, CallItem, Decided, Delivery, FromState, IntoOutcome,
        IntoOutcomes, Outcome, Outcomes, Policy, Started, decide,
    },
    message::TableChanges,
    meter::{GAUGES, Gauge},
    operator::doctor::examine_setup,
    publish::{Publishing, publication::owned_publication, validator::from_validator},
    router::{
        Entry, Handle, Handler, Router,
        check::{
            EntryInfo, HandlerInfo, Part, Payload, PayloadOfMany, Table, assert_declared_topic,
            assert_previous_version, assert_valid_topic, count,
            fields::{HasRules, assert_rules_run, refuse_if},
            flatten, limit,
            pins::assert_sends,
            receptions::{Outbound, assert_not_forwarded_back},
            slots, unread,
            variants::{assert_not_a_message, assert_own_row, assert_own_topic},
        },
    },
    row::lane::Order,
    source::entry::{decode_with, reception},
    store::tls_options,
    version::{Lineage, Successor, lift, step},
};

use std::pin::Pin;

use crate::{
    Invalid,
    handler::{Decision, decoded},
};

#[cfg(feature = "schedule")]
pub use crate::schedule::{Recurring, Schedule, Wraps, WrapsTick};
#[cfg(feature = "contracts")]
pub use crate::schema::{
    contract::{Role, check as check_contract},
    declare::{
        Declared, HasSchema, add_example, assert_schema, declare, declare_payload, root_schema,
    },
    json_kind::{Field, KindsOf, Optional, UnknownKinds, UnknownOption, assert_field_kind},
    lockfile::{check as check_schema, check_variant as check_schema_of_variant, package_folder},
    nested_rules::Nesting,
    steps::Files as SchemaFiles,
};
#[cfg(feature = "contracts")]
pub use {
    outbox_contracts::schema::Declaration,
    schemars,
    serde_json::{Value as Json, value::Serializer as JsonSerializer},
};

/// Stand-ins for other crates' types in schemas.
#[cfg(feature = "contracts")]
pub mod common {
    pub use crate::schema::common::*;
}

/// The supertraits of a message. They bound the stub impl that accompanies the compile error for a generic message.
pub trait Plain: serde::Serialize + serde::de::DeserializeOwned + Send + Sync + 'static {}

impl<T: serde::Serialize + serde::de::DeserializeOwned + Send + Sync + 'static> Plain for T {}

/// A bound on the transaction in the methods of a `sealed` message that would write to the default outbox. No type implements it.
#[diagnostic::on_unimplemented(
    message = "`{M}` is `sealed`, but this call would store it unencrypted",
    label = "publishes to the default outbox, which may have no seal",
    note = "write `outbox.publish(&message, &mut tx)`, with an outbox from `Outbox::builder().seal(..)`"
)]
pub trait WithoutSeal<M> {}

/// A placeholder for a router entry that does not name a type, such as a plain function.
#[derive(Debug)]
pub enum NotAHandler {}

/// The return type of an `#[outbox(key = path)]` function.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be the key of a message",
    label = "does not convert into a `String`",
    note = "a key function must return a `String`, or a type that converts into one: `fn(&Field) -> String`"
)]
pub trait IntoKey {
    /// Converts the value into the key's text.
    fn into_key(self) -> String;
}

#[diagnostic::do_not_recommend]
impl<T: Into<String>> IntoKey for T {
    fn into_key(self) -> String {
        self.into()
    }
}

/// Turns the result of an `#[outbox(key = path)]` function into a key.
pub fn key<'k>(key: impl IntoKey) -> Option<Cow<'k, str>> {
    Some(Cow::Owned(key.into_key()))
}

/// Turns the result of a message's `key = path` function into a key.
pub fn key_of_message<'k>(key: impl crate::Key) -> Option<Cow<'k, str>> {
    Some(Cow::Owned(key.key()?.into_owned()))
}

/// Converts the result of a `validate = path` function into validation failures.
pub fn validated<E: std::fmt::Display>(result: Result<(), E>) -> Result<(), Invalid> {
    result.map_err(|error| Invalid::new("", error.to_string()))
}

/// The rules of `#[derive(garde::Validate)]`.
#[cfg_attr(
    feature = "garde",
    diagnostic::on_unimplemented(
        message = "the garde rules of `{Self}` can't be run",
        label = "`{Self}` does not implement garde 0.23's `Validate` with `Context = ()`",
        note = "if garde reports an error of its own, correct that first",
        note = "outbox runs the rules of `garde` 0.23; depend on that version"
    )
)]
#[cfg_attr(
    not(feature = "garde"),
    diagnostic::on_unimplemented(
        message = "the message derives `garde::Validate`, but outbox's feature `garde` is off",
        label = "these rules would not run",
        note = "add `features = [\"garde\"]` to the dependency on `outbox`"
    )
)]
pub trait Rules {
    /// Runs the rules.
    fn check(&self) -> Result<(), Invalid>;
}

#[cfg(feature = "garde")]
#[diagnostic::do_not_recommend]
impl<T: garde::Validate<Context = ()>> Rules for T {
    fn check(&self) -> Result<(), Invalid> {
        self.validate()
            .map_err(|report| Invalid::from_garde(&report))
    }
}

/// Decodes and validates the message of a handler.
pub fn decode<P: Payload>(row: Stored<'_>) -> Result<P::Message, Undecodable> {
    P::Message::outbox_decode(row)
}

/// Decodes and validates the messages of a batch handler.
#[must_use]
pub fn decode_many<P: PayloadOfMany>(messages: Vec<CallItem>) -> (P::Taken, Answers) {
    let (batch, answers) = decoded(messages);
    (batch.into(), answers)
}

/// The outcomes of a handler with `batch` and an `on_error` function.
pub fn decide_many<R: Decided>(result: R, on_error: fn(&R::Error) -> Decision) -> Outcomes {
    result.decided(on_error)
}

/// Boxes a handler's future, which has to be `Send`.
pub fn run_on_any_thread(future: impl Future<Output = Outcome> + Send + 'static) -> Started {
    Ok(Box::pin(future))
}

/// The return type of a handler that is not an `async fn`.
#[diagnostic::on_unimplemented(
    message = "a handler must be an `async fn`",
    label = "`{Self}` is not a future",
    note = "write `async` before `fn`, or return a future: `impl Future<Output = ()> + Send`, or a boxed future that is `Send`"
)]
pub trait Asynchronous<O = Outcome> {
    /// Returns a future that resolves to the handler's outcome.
    fn outcome(self) -> Pin<Box<dyn Future<Output = O> + Send>>;
}

// Only for pinned pointers. With an impl for every future, rustc would report the missing `Future`
// in its own words.
#[diagnostic::do_not_recommend]
impl<P> Asynchronous for Pin<P>
where
    Self: Future<Output: IntoOutcome> + Send + 'static,
{
    fn outcome(self) -> Pin<Box<dyn Future<Output = Outcome> + Send>> {
        Box::pin(async { self.await.into_outcome() })
    }
}

#[diagnostic::do_not_recommend]
impl<P> Asynchronous<Outcomes> for Pin<P>
where
    Self: Future<Output: IntoOutcomes> + Send + 'static,
{
    fn outcome(self) -> Pin<Box<dyn Future<Output = Outcomes> + Send>> {
        Box::pin(async { self.await.into_outcomes() })
    }
}

/// Returns the description of the handler that a router entry names.
#[must_use]
pub const fn handler_info<H: Handler>() -> EntryInfo {
    H::INFO
}
