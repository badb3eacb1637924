//! The macros of the `outbox` crate, which re-exports them: `outbox::message`, `outbox::event`, `outbox::handler`,
//! `outbox::router!`, `outbox::Event` and `outbox::FromRef`.

mod args;
mod duration;
mod errors;
mod event;
mod event_enum;
#[cfg(feature = "contracts")]
mod file;
mod from_ref;
mod handler;
mod krate;
mod lint;
mod message;
mod policy;
mod publish;
mod router;
#[cfg(feature = "schedule")]
mod schedule;
mod size;
mod span;
mod suggest;
#[cfg(test)]
mod tests;
mod topic;
mod topic_arg;

use proc_macro::TokenStream;

#[cfg_attr(not(doctest), doc = include_str!("../docs/message.md"))]
#[proc_macro_attribute]
pub fn message(args: TokenStream, item: TokenStream) -> TokenStream {
    message::attribute(args.into(), item.into()).into()
}

/// The derive that `#[outbox::message]` adds. Unlike the attribute, it sees the fields after `#[cfg]` and `#[cfg_attr]` are
/// applied. It declares `garde` as a helper attribute, so that a rule without garde's derive produces only our error.
///
/// rustc suggests this derive by its name if it finds a stray `#[outbox(..)]`, so the name says what to write.
#[doc(hidden)]
#[proc_macro_derive(use_the_message_attribute_instead, attributes(outbox, garde, schemars))]
pub fn derive_message(item: TokenStream) -> TokenStream {
    message::derive(item.into()).into()
}

#[cfg_attr(not(doctest), doc = include_str!("../docs/event_enum.md"))]
#[proc_macro_attribute]
pub fn event(args: TokenStream, item: TokenStream) -> TokenStream {
    event_enum::attribute(args.into(), item.into()).into()
}

/// The derive that `#[outbox::event]` adds. Its helper attributes are those that it copies to the messages.
#[doc(hidden)]
#[proc_macro_derive(
    use_the_event_attribute_instead,
    attributes(outbox, garde, schemars, serde, validate)
)]
pub fn derive_event_enum(item: TokenStream) -> TokenStream {
    event_enum::derive(item.into()).into()
}

#[cfg_attr(not(doctest), doc = include_str!("../docs/event.md"))]
#[proc_macro_derive(Event, attributes(outbox))]
pub fn derive_event(item: TokenStream) -> TokenStream {
    event::derive(item.into()).into()
}

#[cfg_attr(not(doctest), doc = include_str!("../docs/handler.md"))]
#[proc_macro_attribute]
pub fn handler(args: TokenStream, item: TokenStream) -> TokenStream {
    handler::attribute(args.into(), item.into()).into()
}

#[cfg_attr(not(doctest), doc = include_str!("../docs/router.md"))]
#[proc_macro]
pub fn router(input: TokenStream) -> TokenStream {
    router::router(input.into()).into()
}

#[cfg_attr(not(doctest), doc = include_str!("../docs/schedule.md"))]
#[cfg(feature = "schedule")]
#[proc_macro]
pub fn schedule(input: TokenStream) -> TokenStream {
    schedule::schedule(input.into()).into()
}

#[cfg_attr(not(doctest), doc = include_str!("../docs/from_ref.md"))]
#[proc_macro_derive(FromRef, attributes(from_ref))]
pub fn from_ref(item: TokenStream) -> TokenStream {
    from_ref::derive(item.into()).into()
}

#[cfg_attr(not(doctest), doc = include_str!("../docs/payload.md"))]
#[proc_macro_attribute]
pub fn payload(args: TokenStream, item: TokenStream) -> TokenStream {
    message::payload::attribute(args.into(), item.into()).into()
}

/// The derive that describes a type to the schema test. It declares `schemars` as a helper attribute, so that the type also compiles
/// without schemas.
#[doc(hidden)]
#[proc_macro_derive(Declare, attributes(outbox_declare, schemars))]
pub fn derive_declare(item: TokenStream) -> TokenStream {
    message::declaration(item.into()).into()
}
