//! The macros of the `outbox` crate, which re-exports them: `outbox::message`, `outbox::handler`,
//! `outbox::router!`, `outbox::Event` and `outbox::FromRef`.

mod args;
mod duration;
mod errors;
mod event;
#[cfg(feature = "schema")]
mod file;
mod from_ref;
mod handler;
mod krate;
mod message;
#[cfg(feature = "schema")]
mod patch;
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

/// Makes a message of a struct or an enum: something that can be published and handled.
///
/// ```
/// #[outbox::message(topic = "payments.settled")]
/// #[derive(Debug, Clone, garde::Validate)]
/// pub struct PaymentSettled {
///     #[outbox(key)]
///     #[garde(skip)]
///     pub account_id: u64,
///     #[garde(range(min = 1))]
///     pub amount_cents: i64,
/// }
///
/// # async fn settle(payment: PaymentSettled, pool: sqlx::SqlitePool) -> Result<(), Box<dyn std::error::Error>> {
/// let mut tx = pool.begin().await?;
/// payment.publish(&mut tx).await?;
/// tx.commit().await?;
/// # Ok(())
/// # }
/// ```
///
/// # Equivalent code
///
/// The attribute goes above the derives. It adds `Serialize` and `Deserialize` if the type does not
/// derive them, and generates
///
/// ```
/// # use std::borrow::Cow;
/// # use outbox::{Enlist, Invalid, Message, Publication, Publish, Published, Publishing, __private::serde};
/// # #[derive(serde::Serialize, serde::Deserialize)]
/// # #[serde(crate = "outbox::__private::serde")]
/// # pub struct PaymentSettled { account_id: u64 }
/// impl Message for PaymentSettled {
///     const TOPIC: &'static str = "payments.settled";
///     const VERSION: u32 = 1;
///
///     fn key(this: &Self) -> Option<Cow<'_, str>> {
///         outbox::Key::key(&this.account_id)
///     }
///
///     fn validate(this: &Self) -> Result<(), Invalid> {
///         // garde's rules, then those of `validate = path`
/// #       Ok(())
///     }
/// }
///
/// impl Publish for PaymentSettled {
///     fn publication(&self) -> Publication<'_> {
///         Publication::new(self)
///     }
/// }
///
/// // as visible as the type
/// impl PaymentSettled {
///     pub fn publish<'t, Via, T: Enlist<Via> + ?Sized>(&self, tx: &'t mut T) -> Publishing<'t, Published> {
///         Publish::publish(self, tx)
///     }
///
///     pub fn publication(&self) -> Publication<'_> {
///         Publish::publication(self)
///     }
///
///     pub fn publish_all<'t, 'm, Via, T: Enlist<Via> + ?Sized>(
///         messages: impl IntoIterator<Item = &'m Self>,
///         tx: &'t mut T,
///     ) -> Publishing<'t, Vec<Published>> {
///         Publish::publish_all(messages, tx)
///     }
/// }
/// ```
///
/// # Arguments
///
/// | argument | meaning | default |
/// |---|---|---|
/// | `topic = "orders.placed"` | the name by which a relay finds the handler: a literal or a constant's path; lowercase ASCII letters, digits, `-`, `_`, `.`; 1 to 255 bytes | required |
/// | `validate = path` | `fn(&Self) -> Result<(), E>` with `E: Display`; runs at each publish and before each handler | none |
/// | `serde = false` | adds no serde derives, because they are above the attribute or written by hand | `true` |
/// | `methods = false` | adds no methods; publish through the trait `outbox::Publish` | `true` |
/// | `version = 2` | the version of the payload's shape, 1 and up | `1` |
/// | `from = OrderPlacedV1` | the message of the previous version, which converts into this one by `From`; `none` if no row of an earlier version is left | required above version 1 |
/// | `ordered` | the messages of one key are handled one after the other; a dead letter holds up its key until a person decides, and with `ordered(pass)` the next message goes on | no order |
/// | `subscribers` | each of its handlers has a name, `subscriber = "mailer"`, and all of the messages for itself | handlers may have names |
/// | `expires = "10m"` | how long after it was first due an attempt may begin; after that the message becomes a dead letter, and with `then = "delete"` it is deleted | never |
/// | `schema = "schemas/orders.placed/v1.json"` | the schema of another team's message, which this one has to match; `false`: no schema (feature `schema`) | its own, which a test compares with its file |
/// | `role = reader` | the use of another team's message in this program: `reader` or `publisher` | both |
/// | `crate = ::path` | where `outbox` is, if it is not `::outbox` | `::outbox` |
///
/// `#[outbox(key)]` on a field makes it the message's key, which says what the message is about: an
/// order, a customer. Handlers read it by `Delivery::key`, operators find messages by it, and a broker can
/// take it as its partition key. A relay delivers in its order only if the message is `ordered`. The field
/// is a string, an integer, a `Uuid`, a `Cow<str>`, or an `Option` of these. `#[outbox(key = path)]` is for
/// other types: `fn(&Field) -> impl Into<String>`. In an enum every variant has a key, or none has.
///
/// `#[outbox(tenant)]` on a field of the same types, or `#[outbox(tenant = path)]`, says whose the message is. Relays take turns
/// among tenants, so that a flood of one does not hold up the others. An ordered message has no tenant.
///
/// # Versions
///
/// ```
/// #[outbox::message(topic = "orders.placed")]
/// pub struct OrderPlacedV1 {
///     pub price: u32,
/// }
///
/// #[outbox::message(topic = "orders.placed", version = 2, from = OrderPlacedV1)]
/// pub struct OrderPlaced {
///     pub cents: u64,
/// }
///
/// impl From<OrderPlacedV1> for OrderPlaced {
///     fn from(old: OrderPlacedV1) -> Self {
///         Self { cents: u64::from(old.price) * 100 }
///     }
/// }
/// # fn main() {}
/// ```
///
/// A handler of `OrderPlaced` then gets rows of both versions. The relay first decodes and validates each
/// row as the type of its own version. `from` names the previous version of the same topic, which may have
/// a `from` itself. A relay does not claim rows of versions that its handlers can't read. The library's
/// page `changing_a_message` has the order of deploys.
///
/// # Validation
///
/// The rules of `#[derive(garde::Validate)]` run if the derive is below the attribute, under that name,
/// or as `Validate` if the item has a `#[garde(..)]`. They need outbox's feature `garde`. They run at
/// publish, before any SQL, and again before the handler, because a row can come from an older build or
/// from plain SQL. Rules that would not run are a compile error.
///
/// # Errors you may meet
///
/// * ``invalid character 'O' at byte 0 in topic "Orders"``: see `topic` above.
/// * `E0119`, *conflicting implementations of trait `Serialize`*: the derive is above the attribute, or
///   has another name. Move it below, or write `serde = false`.
/// * `E0592`, *duplicate definitions with name `publish`*: the type has a method of that name.
///   Write `methods = false` and use `outbox::Publish`.
/// * *`Pool<Postgres>` would commit the message on its own*, and rustc's `E0308`, *types differ in
///   mutability*, at `message.publish(&pool)`: begin a transaction and pass `&mut tx`.
/// * *this rule would not run*: `#[garde(..)]` without the derive below the attribute. Add it there.
/// * *the garde rules of `X` can't be run*: the derived `Validate` is not that of garde 0.23, or its
///   rules need a context, which outbox can't give; `validate = path` can.
///
/// # Limitations
///
/// A message is a concrete type that owns its data: no generics, no lifetimes. garde's derive names
/// the crate `::garde`, so it can't be renamed or come through another crate. serde's derives allow
/// single lints of the group `nonstandard_style`, which rustc reports under a `forbid` of the group;
/// `deny` it, or implement serde's traits by hand.
#[proc_macro_attribute]
pub fn message(args: TokenStream, item: TokenStream) -> TokenStream {
    message::attribute(args.into(), item.into()).into()
}

/// The derive behind `#[outbox::message]`: it sees the fields after `#[cfg]` and `#[cfg_attr]`. `garde`
/// is among its helper attributes so that a rule without its derive gets one error, ours.
#[doc(hidden)]
#[proc_macro_derive(Message, attributes(outbox, garde))]
pub fn derive_message(item: TokenStream) -> TokenStream {
    message::derive(item.into()).into()
}

/// Publishes an enum as the message that its variant wraps.
///
/// ```
/// #[outbox::message(topic = "orders.placed")]
/// pub struct OrderPlaced {
///     pub order: u64,
/// }
///
/// #[outbox::message(topic = "orders.cancelled")]
/// pub struct OrderCancelled {
///     pub order: u64,
///     pub reason: String,
/// }
///
/// #[derive(outbox::Event)]
/// pub enum OrderEvent {
///     Placed(OrderPlaced),
///     Cancelled(OrderCancelled),
/// }
///
/// # async fn place(outbox: outbox::Outbox, pool: sqlx::SqlitePool) -> Result<(), Box<dyn std::error::Error>> {
/// # let mut tx = pool.begin().await?;
/// let event = OrderEvent::Placed(OrderPlaced { order: 1 });
/// event.publish(&mut tx).await?; // to "orders.placed"
///
/// let events = vec![event, OrderEvent::Cancelled(OrderCancelled { order: 2, reason: "late".into() })];
/// outbox.publish_all(events, &mut tx).await?; // each to its own topic
/// # tx.commit().await?;
/// # Ok(())
/// # }
/// ```
///
/// The event itself is not a message. It has no topic, and no handler takes it. Each of its messages has
/// a topic and a handler of its own.
///
/// # Equivalent code
///
/// ```
/// # use outbox::{Enlist, Publication, Publish, Published, Publishing};
/// # #[outbox::message(topic = "orders.placed")] pub struct OrderPlaced;
/// # #[outbox::message(topic = "orders.cancelled")] pub struct OrderCancelled;
/// # pub enum OrderEvent { Placed(OrderPlaced), Cancelled(OrderCancelled) }
/// impl Publish for OrderEvent {
///     fn publication(&self) -> Publication<'_> {
///         match self {
///             Self::Placed(message) => message.publication(),
///             Self::Cancelled(message) => message.publication(),
///         }
///     }
/// }
///
/// // as visible as the type; likewise `publication` and `publish_all`
/// impl OrderEvent {
///     pub fn publish<'t, Via, T: Enlist<Via> + ?Sized>(&self, tx: &'t mut T) -> Publishing<'t, Published> {
///         Publish::publish(self, tx)
///     }
/// }
/// ```
///
/// # Arguments
///
/// In `#[outbox(..)]` on the enum:
///
/// | argument | meaning | default |
/// |---|---|---|
/// | `methods = false` | adds no methods; publish through the trait `outbox::Publish` | `true` |
/// | `crate = ::path` | where `outbox` is, if it is not `::outbox` | `::outbox` |
///
/// # Errors you may meet
///
/// * *variant `X` wraps nothing*, *wraps 2 fields*: each variant has one field, which is a message.
/// * *`X` is not an outbox message*: the type in the variant lacks `#[outbox::message(topic = "...")]`.
/// * *`X` is a message .. and can't be an event as well*: remove one of the two attributes.
/// * `E0592`, *duplicate definitions with name `publish`*: write `#[outbox(methods = false)]`.
///
/// # Limitations
///
/// Enums only. A variant may also wrap a reference, a `Box` or an `Arc` of a message, or another event.
#[proc_macro_derive(Event, attributes(outbox))]
pub fn event(item: TokenStream) -> TokenStream {
    event::derive(item.into()).into()
}

/// Makes a handler of an `async fn`. A router lists it, and a relay calls it for each message of its topic.
///
/// ```
/// use outbox::{Delivery, HandlerError, ResultExt, State};
///
/// #[outbox::message(topic = "payments.settled")]
/// pub struct PaymentSettled {
///     pub receipt_to: String,
/// }
///
/// # #[derive(Clone)] pub struct Mailer;
/// # impl Mailer { async fn send(&self, _: &str, _: impl Sized) -> std::io::Result<()> { Ok(()) } }
/// #[outbox::handler(timeout = "30s", max_attempts = 5)]
/// pub async fn send_receipt(
///     payment: PaymentSettled,
///     State(mailer): State<Mailer>,
///     delivery: Delivery,
/// ) -> Result<(), HandlerError> {
///     if payment.receipt_to.is_empty() {
///         return Err(HandlerError::dead_letter("no address"));
///     }
///     mailer.send(&payment.receipt_to, delivery.id()).await?; // retried with backoff
///     Ok(())
/// }
/// ```
///
/// The message comes first, by value. The other arguments follow in any order: `outbox::Delivery`,
/// `outbox::State<T>` for a part of the relay's state, and types that implement `outbox::FromDelivery`.
///
/// The function returns `()` or `Result<(), E>`, where `E` converts into a boxed error: a std error,
/// `anyhow::Error`, a boxed error, a string or `outbox::HandlerError`. The relay retries a failed message
/// with backoff, unless a `HandlerError` or `on_error` decides otherwise.
///
/// With `batch` the function takes many messages, and returns one result for all of them or a list with one for each:
///
/// ```
/// # #[outbox::message(topic = "payments.settled")] pub struct PaymentSettled;
/// #[outbox::handler(batch = 100)]
/// async fn count(payments: Vec<PaymentSettled>) {
///     println!("{} payments", payments.len());
/// }
/// # fn main() {}
/// ```
///
/// # Equivalent code
///
/// The function stays as it is. The macro adds a type of the same name, which a router lists. Functions
/// and types have separate namespaces, so `use billing::charge;` imports both, and a unit test can still
/// call the function.
///
/// ```
/// # #[outbox::message(topic = "payments.settled")] pub struct PaymentSettled;
/// pub async fn send_receipt(payment: PaymentSettled) { /* … */ }
///
/// #[allow(non_camel_case_types)]
/// pub enum send_receipt {}
/// // and impls that give a router the topic, and let a relay call the function
/// ```
///
/// # Arguments
///
/// All are optional. They override the settings of the relay's builder.
///
/// | argument | meaning | default |
/// |---|---|---|
/// | `topic = "orders.placed"` | asserts the message's topic: a literal or a constant's path | the message's, unasserted |
/// | `timeout = "30s"`, `timeout = none` | how long one attempt may take; units `ns`, `us`, `ms`, `s`, `m`, `h` | the relay's `handler_timeout`: 5 min |
/// | `max_attempts = 5` | how many attempts a message gets | the relay's: 10 |
/// | `backoff = "1s..5m"` | the first and the longest delay before another attempt | the relay's: 1 s and 300 s |
/// | `concurrency = 4` | how many run at once in one relay; the relay holds at most twice as many rows of the topic, so that other relays get the rest | the relay's `concurrency`, for all handlers together |
/// | `rate = "100/s"` | how many start per unit of time in one relay; units `s`, `m`, `h`. The starts are spread evenly: at most a tenth of a second's worth start at once, at least one | unlimited |
/// | `subscriber = "mailer"` | has the messages of its topic for itself, beside others: 1 to 253 lowercase ASCII letters, digits, `-`, `_`, `.` | it is the topic's only handler without a name |
/// | `batch = 100` | takes `Vec<M>` or `outbox::Batch<M>`, of at most so many messages | one message |
/// | `batch_bytes = "256KB"` | the most bytes of payload of one call with `batch`; units `B`, `KB`, `KiB`, `MB`, `MiB` | unlimited |
/// | `linger = "50ms"` | how long the first message of a call with `batch` waits for others | none |
/// | `max_unavailable = "2h"` | how long all relays wait at most for what the handler needs, where it says until when by `HandlerError::until` | 15 min |
/// | `on_error = path` | `fn(&E) -> outbox::Decision`: the decision about the message, by the error | retry, or the decision of a `HandlerError` |
/// | `name = SendReceipt` | another name for the type that the router lists | the function's |
/// | `crate = ::path` | where `outbox` is, if it is not `::outbox` | `::outbox` |
///
/// # Errors you may meet
///
/// * *`X` is not an outbox message*: the first argument's type lacks `#[outbox::message(topic = "...")]`,
///   or the message does not come first.
/// * *a handler must be an `async fn`*: write `async`. A function without it has to return its future.
///   Attributes that expand before this one may turn an `async fn` into such a function.
/// * *a handler can't take `X` as an argument*: write `State(x): State<X>` for a part of the state. axum's
///   `State` is another type; import `outbox::State`.
/// * *`?` couldn't convert the error*: the handler returns a `HandlerError`, and the error is no std error,
///   such as `anyhow::Error`. Write `.map_err(HandlerError::retry)?`.
/// * *a handler can't return `X`*: see above; a boxed error has to be `Send + Sync`.
/// * *a handler with `batch` can't take `X` as an argument*: it belongs to one message. Take `outbox::Batch<M>`,
///   each of whose items has its `delivery`.
/// * *handler `f` is declared for topic "a" but its message `M` has topic "b"*: correct one of the two.
/// * *future cannot be sent between threads safely*: the note below names a value that is not `Send`, and
///   the `.await` across which the function holds it.
/// * `E0428`, `E0255`, *the name `audit` is defined multiple times*: the module has a module or a type
///   with the function's name. Write `name = Audit`, and list `Audit` in the router.
/// * `E0599`, *no variant named `Result` found for enum `anyhow`*: the function has the name of a crate
///   that the module uses. Rename it or write `name = ..`.
/// * *enum is not supported in `trait`s or `impl`s*: a handler must be a free function. An attribute can't
///   see the `impl` around a function without `self`, so rustc reports this one.
///
/// # Limitations
///
/// A handler is a free function with concrete types, all taken by value: no generics, no lifetimes,
/// no `impl Trait` among its arguments, no `#[cfg]` on one of them.
#[proc_macro_attribute]
pub fn handler(args: TokenStream, item: TokenStream) -> TokenStream {
    handler::attribute(args.into(), item.into()).into()
}

/// Makes a router: the handlers of a relay, checked while it compiles.
///
/// ```
/// # #[derive(Clone, outbox::FromRef)] pub struct App { number: u8 }
/// # #[outbox::message(topic = "payments.settled")] pub struct PaymentSettled;
/// # #[outbox::message(topic = "orders.placed")] pub struct OrderPlaced;
/// # #[outbox::message(topic = "orders.shipped")] pub struct OrderShipped;
/// # #[outbox::handler] pub async fn send_receipt(_: PaymentSettled) {}
/// # pub mod shipping {
/// #   use super::*;
/// #   #[outbox::handler] pub async fn ship(_: OrderPlaced) {}
/// # }
/// # pub mod billing {
/// #   use super::*;
/// #   #[outbox::handler] pub async fn bill(_: OrderShipped) {}
/// #   pub static ROUTES: outbox::Router<App> = outbox::router![bill];
/// # }
/// static ROUTER: outbox::Router<App> = outbox::router![
///     send_receipt,
///     shipping::ship,
///     ..billing::ROUTES;
///     requires PaymentSettled, OrderPlaced
/// ];
/// # fn main() {}
/// ```
///
/// It is an expression, for a `static`, a `const` or a `let`. If it compiles, no topic has two handlers without names
/// and each required message has one, joined routers included. `..module::ROUTES` joins another router
/// for the same state, by the path of a `static` or a `const`. `OrderPlaced => Broker` forwards a message to a
/// broker, which is a part of the state: see the trait `outbox::Sink`. If no handler takes a `State`, the relay's
/// state may have any type, and is `()` by default.
///
/// # Equivalent code
///
/// ```text
/// {
///     const HANDLERS: &[HandlerInfo] = &[/* topic, name and place of each handler, joined ones included */];
///     const _: () = /* for each entry: no earlier entry serves its topic */;
///     const _: () = /* for each required message: its topic has a handler */;
///     Router::new(/* decoders and functions for the state `App` */)
/// }
/// ```
///
/// # Arguments
///
/// ```text
/// router![
///     crate = ::path;                 // where `outbox` is, if it is not `::outbox`
///     handler, Message => Sink, ..joined::ROUTER, …;  // each can have a `#[cfg(..)]`
///     requires Message, …             // each can have a `#[cfg(..)]`
/// ]
/// ```
///
/// # Errors you may meet
///
/// * *topic "orders.placed" already has a handler*: the error names both with their places. Remove one, or name both:
///   `subscriber = "mailer"`.
/// * *no handler for topic "orders.shipped" (message `OrderShipped`) in this router*: list its handler.
/// * *not an outbox handler*: the function lacks `#[outbox::handler]`, or the entry is a router, which is
///   joined by `..ROUTES`.
/// * *the state `App` does not hand out a `Mailer`*: a handler asks for `State<Mailer>`. Give the state a field of that
///   type and derive `outbox::FromRef` for it.
/// * `E0659`, *`audit` is ambiguous*: a dependency has the handler's name. List it by its path:
///   `self::audit`.
/// * `E0308`, *expected `Router<App>`, found `Router<Other>`*: the joined router has another state. For a
///   single handler it is *expected `Entry<App>`, found `Entry<Other>`*: one of its arguments implements
///   `FromDelivery` for that other state only.
///
/// # Limitations
///
/// A relay calls only the handlers that its router lists. The compiler warns of a private or `pub(crate)`
/// handler that no router lists, but not of a `pub` one, which another crate may list. So keep handlers
/// `pub(crate)`, and give each module one router, `pub` if another crate joins it.
#[proc_macro]
pub fn router(input: TokenStream) -> TokenStream {
    router::router(input.into()).into()
}

/// Lists recurring messages, each by a cron pattern and a time zone. A relay takes the list by `RelayBuilder::schedule`.
///
/// ```
/// #[outbox::message(topic = "invoices.due")]
/// struct InvoicesDue {
///     day: String,
/// }
///
/// impl From<outbox::Tick> for InvoicesDue {
///     fn from(tick: outbox::Tick) -> Self {
///         Self { day: tick.date().to_owned() }
///     }
/// }
///
/// let schedule = outbox::schedule![
///     InvoicesDue at "30 4 1 * *" in "UTC" catch_up = "all",
///     "reports.daily" at "0 6 * * MON-FRI" in "Europe/Berlin",
/// ];
/// ```
///
/// # Arguments
///
/// ```text
/// schedule![
///     crate = ::path;     // where `outbox` is, if it is not `::outbox`
///     what at "pattern" in "time zone" [catch_up = "all"], …    // each can have a `#[cfg(..)]`
/// ]
/// ```
///
/// What is published is a message's type, which has to be `From<outbox::Tick>`, or a topic. The message of a topic has one
/// field: `at`, the tick.
///
/// A pattern has five fields: minute, hour, day of the month, month and day of the week. With `catch_up = "all"` each tick that
/// was missed is published, and else the latest one.
///
/// # Errors you may meet
///
/// * *"0 24 * * *" is not a cron pattern*: the error says why.
/// * *`InvoicesDue` can't be made from a tick*: write `impl From<outbox::Tick> for InvoicesDue`.
///
/// # Limitations
///
/// A time zone that is not known is an error when the relay is built, since only the machine that runs it can say.
#[cfg(feature = "schedule")]
#[proc_macro]
pub fn schedule(input: TokenStream) -> TokenStream {
    schedule::schedule(input.into()).into()
}

/// Lets handlers ask for each field of a state: `State<Mailer>` out of `App`.
///
/// ```
/// # #[derive(Clone)] pub struct Mailer;
/// # #[derive(Clone)] pub struct Clock;
/// #[derive(Clone, outbox::FromRef)]
/// pub struct App {
///     mailer: Mailer,
///     clock: Clock,
///     #[from_ref(skip)]
///     attempts: u32,
/// }
/// ```
///
/// # Equivalent code
///
/// One impl for each field that is not skipped:
///
/// ```
/// # #[derive(Clone)] pub struct Mailer;
/// # pub struct App { mailer: Mailer }
/// impl outbox::FromRef<App> for Mailer {
///     fn from_ref(state: &App) -> Self {
///         state.mailer.clone()
///     }
/// }
/// ```
///
/// # Arguments
///
/// `#[from_ref(skip)]` on a field excludes it. `#[from_ref(crate = ::path)]` on the struct gives the path of
/// `outbox`, if it is not `::outbox`.
///
/// # Errors you may meet
///
/// * *two fields have the type `X`*: `State<X>` could mean either. Skip one, or give it a type of its own.
/// * *the trait bound `X: Clone` is not satisfied*: a handler gets a copy. Wrap the field's type in an
///   `Arc`, or skip it.
///
/// # Limitations
///
/// Structs only. If two fields have the same type under different names, rustc reports `E0119`.
#[proc_macro_derive(FromRef, attributes(from_ref))]
pub fn from_ref(item: TokenStream) -> TokenStream {
    from_ref::derive(item.into()).into()
}
