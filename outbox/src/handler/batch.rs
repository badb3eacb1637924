//! The messages that a batch handler receives in one call.

use std::{ops::Deref, slice, vec};

use super::Delivery;
use crate::Publish;

/// Messages of one topic that a handler receives in one call, each with its [`Delivery`]. Dereferences to a slice of [`Item`]s.
///
/// If your handler does not need the deliveries, take a `Vec<M>` instead. See [Batches](crate::docs::batches).
///
/// ```
/// use outbox::{HandlerError, handle::Batch};
///
/// #[outbox::message(topic = "orders.placed")]
/// pub struct OrderPlaced {
///     pub id: i64,
/// }
///
/// # async fn send(_: &[(uuid::Uuid, i64)]) -> Vec<bool> { Vec::new() }
/// #[outbox::handler(batch = 10)]
/// async fn announce(orders: Batch<OrderPlaced>) -> Vec<Result<(), HandlerError>> {
///     let entries: Vec<_> = orders.iter().map(|order| (order.delivery.id(), order.message.id)).collect();
///     let taken = send(&entries).await.into_iter();
///     taken.map(|taken| if taken { Ok(()) } else { Err(HandlerError::retry("not taken")) }).collect()
/// }
/// # fn main() {}
/// ```
#[derive(Debug, Clone)]
pub struct Batch<M>(Vec<Item<M>>);

/// One message of a [`Batch`].
#[derive(Debug, Clone)]
pub struct Item<M> {
    /// The message.
    pub message: M,
    /// The message's delivery metadata: its id, key, headers and attempt number.
    pub delivery: Delivery,
}

impl<M: Publish> Batch<M> {
    /// Creates a batch for calling a handler in a unit test. Each message gets a default [`Delivery::test`]. To customize the
    /// deliveries, collect [`Item`]s instead.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use outbox::{Delivery, handle::{Batch, Item}};
    ///
    /// let orders = Batch::test([OrderPlaced { id: 1 }, OrderPlaced { id: 2 }]);
    /// assert_eq!((orders.len(), orders[0].delivery.attempt()), (2, 1));
    ///
    /// let message = OrderPlaced { id: 3 };
    /// let delivery = Delivery::test(&message).attempt(2).build();
    /// let again: Batch<_> = [Item { message, delivery }].into_iter().collect();
    /// assert_eq!(again[0].delivery.attempt(), 2);
    /// ```
    pub fn test(messages: impl IntoIterator<Item = M>) -> Self {
        let items = messages.into_iter().map(|message| Item {
            delivery: Delivery::test(&message).build(),
            message,
        });
        items.collect()
    }
}

impl<M> Deref for Batch<M> {
    type Target = [Item<M>];

    fn deref(&self) -> &[Item<M>] {
        &self.0
    }
}

impl<M> FromIterator<Item<M>> for Batch<M> {
    fn from_iter<I: IntoIterator<Item = Item<M>>>(items: I) -> Self {
        Self(items.into_iter().collect())
    }
}

impl<M> From<Batch<M>> for Vec<M> {
    /// Keeps the messages and drops their deliveries.
    fn from(batch: Batch<M>) -> Self {
        batch.into_iter().map(|item| item.message).collect()
    }
}

impl<M> IntoIterator for Batch<M> {
    type Item = Item<M>;
    type IntoIter = vec::IntoIter<Item<M>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'b, M> IntoIterator for &'b Batch<M> {
    type Item = &'b Item<M>;
    type IntoIter = slice::Iter<'b, Item<M>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}
