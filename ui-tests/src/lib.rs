//! Runs the examples in the documentation of the macros. The compiler tests are in `tests/`, and their cases in `fail/` and `pass/`.

#[cfg(doctest)]
#[doc = include_str!("../../outbox-macros/docs/event.md")]
mod event {}

#[cfg(doctest)]
#[doc = include_str!("../../outbox-macros/docs/event_enum.md")]
mod event_enum {}

#[cfg(doctest)]
#[doc = include_str!("../../outbox-macros/docs/payload.md")]
mod payload {}

#[cfg(doctest)]
#[doc = include_str!("../../outbox-macros/docs/from_ref.md")]
mod from_ref {}

#[cfg(doctest)]
#[doc = include_str!("../../outbox-macros/docs/handler.md")]
mod handler {}

#[cfg(doctest)]
#[doc = include_str!("../../outbox-macros/docs/message.md")]
mod message {}

#[cfg(doctest)]
#[doc = include_str!("../../outbox-macros/docs/router.md")]
mod router {}

#[cfg(doctest)]
#[doc = include_str!("../../outbox-macros/docs/schedule.md")]
mod schedule {}
