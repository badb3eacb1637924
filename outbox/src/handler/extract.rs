//! Arguments that a handler can take after its message.

use std::ops::{Deref, DerefMut};

use super::Delivery;

/// An extractor: a type that a handler can take as an argument after its message.
///
/// ```
/// use outbox::{Delivery, handle::FromDelivery};
///
/// /// The tenant, read from a header.
/// pub struct Tenant(pub Option<String>);
///
/// impl<S> FromDelivery<S> for Tenant {
///     fn from_delivery(delivery: &Delivery, _state: &S) -> Self {
///         Self(delivery.header("tenant").map(str::to_owned))
///     }
/// }
///
/// #[outbox::message(topic = "orders.placed")]
/// pub struct OrderPlaced;
///
/// #[outbox::handler]
/// async fn bill(_order: OrderPlaced, Tenant(tenant): Tenant) {
///     println!("{tenant:?}");
/// }
/// # fn main() {}
/// ```
#[diagnostic::on_unimplemented(
    message = "a handler can't take `{Self}` as an argument",
    label = "not something a delivery can provide",
    note = "after the message a handler takes `outbox::Delivery`, `outbox::State<T>` and what implements `outbox::handle::FromDelivery`",
    note = "a part of the relay's state is taken by `State(name): State<T>`; axum's `State` is another type: import `outbox::State`"
)]
pub trait FromDelivery<S>: Send {
    /// Extracts the value from the delivery or from the relay's state.
    fn from_delivery(delivery: &Delivery, state: &S) -> Self;
}

impl<S> FromDelivery<S> for Delivery {
    fn from_delivery(delivery: &Delivery, _: &S) -> Self {
        delivery.clone()
    }
}

/// Extracts a part of the relay's state: `State(mailer): State<Mailer>`. It also dereferences to that part.
///
/// axum's `State` is used in the same way, but it is a different type.
///
/// ```
/// use outbox::State;
///
/// #[derive(Clone)]
/// pub struct Mailer;
///
/// #[derive(Clone, outbox::FromRef)]
/// pub struct App {
///     mailer: Mailer,
/// }
///
/// #[outbox::message(topic = "mails.requested")]
/// pub struct MailRequested;
///
/// #[outbox::handler]
/// async fn send_mail(_mail: MailRequested, State(mailer): State<Mailer>) {
///     let Mailer = mailer;
/// }
///
/// static ROUTER: outbox::Router<App> = outbox::router![send_mail];
/// # fn main() { let _ = &ROUTER; }
/// ```
#[derive(Debug, Clone, Copy)]
pub struct State<T>(pub T);

impl<T> Deref for State<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for State<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<S, T: FromRef<S> + Send> FromDelivery<S> for State<T> {
    fn from_delivery(_: &Delivery, state: &S) -> Self {
        Self(T::from_ref(state))
    }
}

/// A value that can be extracted from the state `S`.
///
/// A handler can take the whole state if the state implements `Clone`. To let handlers take individual fields, put
/// [`#[derive(outbox::FromRef)]`](derive@crate::FromRef) on the state, which implements this trait for the type of each field.
#[diagnostic::on_unimplemented(
    message = "the state `{S}` does not provide a `{Self}`",
    label = "a handler asks for `State<{Self}>`",
    note = "if the state is your own struct, `#[derive(outbox::FromRef)]` on it provides each of its fields",
    note = "if it is another type, such as an `Arc`, take the whole state: `State<{S}>`"
)]
pub trait FromRef<S> {
    /// Clones the value out of the state.
    ///
    /// ```
    /// use outbox::FromRef;
    ///
    /// #[derive(Clone)]
    /// struct Mailer;
    ///
    /// struct App {
    ///     mailer: Mailer,
    /// }
    ///
    /// // `#[derive(outbox::FromRef)]` on `App` generates this impl.
    /// impl FromRef<App> for Mailer {
    ///     fn from_ref(app: &App) -> Self {
    ///         app.mailer.clone()
    ///     }
    /// }
    /// ```
    fn from_ref(state: &S) -> Self;
}

/// A placeholder state that is never constructed. It exists only to improve compiler errors.
#[doc(hidden)]
#[derive(Debug)]
pub struct NoState(());

// rustc infers a router's state. If a type had only one `FromRef` impl, rustc would infer the state from that impl and report
// mismatched state types instead of the missing field. This second impl prevents that.
#[diagnostic::do_not_recommend]
impl<T> FromRef<NoState> for T {
    fn from_ref(_: &NoState) -> Self {
        unreachable!("`NoState` is never constructed")
    }
}

impl<T: Clone> FromRef<T> for T {
    fn from_ref(state: &T) -> Self {
        state.clone()
    }
}
