//! The simulated service: its topics, its handlers and its sink.

use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::sleep;
use uuid::Uuid;

use super::{
    below,
    checker::{Checker, Defect, Destination, Kind},
    millis,
};
use crate::{
    Delivery, HandlerError, Router, State,
    handler::Batch,
    sink::{Outgoing, Sink},
    store::memory::MemoryStore,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    /// The name of its order, which the topics of a group share.
    pub(super) order: Option<&'static str>,
    pub(super) subscribers: &'static [&'static str],
}

const fn topic(
    name: &'static str,
    order: Option<&'static str>,
    subscribers: &'static [&'static str],
) -> Topic {
    Topic {
        name,
        order,
        subscribers,
    }
}

pub(super) const PLAIN: Topic = topic("plain", None, &[""]);
pub(super) const ORDERED: Topic = topic("ordered", Some("ordered"), &[""]);

pub(super) const FORWARDED: Topic = topic("forwarded", None, &[""]);

/// Their handlers have a `concurrency` of four, and batches of 100.
pub(super) const NARROW: Topic = topic("narrow", None, &[""]);
pub(super) const BULK: Topic = topic("bulk", None, &[""]);

/// Only the newer build reads its second version.
pub(super) const VERSIONED: Topic = topic("versioned", Some("versioned"), &[""]);

/// The variants of an ordered enum.
pub(super) const DOOR: [Topic; 4] = [
    topic("door.locked", Some("door"), &[""]),
    topic("door.unlocked", Some("door"), &[""]),
    topic("door.opened", Some("door"), &[""]),
    topic("door.closed", Some("door"), &[""]),
];

/// A run has some of these, besides the first two above.
pub(super) const FEATURES: [&[Topic]; 8] = [
    &DOOR,
    &[topic("limited", None, &[""])],
    &[topic("batched", None, &[""])],
    &[FORWARDED],
    &[topic("forwarded-in-order", Some("forwarded"), &[""])],
    &[
        topic("opened", Some("group"), &[""]),
        topic("closed", Some("group"), &[""]),
    ],
    &[topic("shared", None, &["a", "b"])],
    &[topic("shared-in-order", Some("shared"), &["a", "b"])],
];

macro_rules! messages {
    ($($name:ident($($options:tt)+);)+) => {$(
        #[outbox::message($($options)+)]
        pub(super) struct $name {
            #[outbox(key)]
            pub(super) key: String,
            pub(super) number: usize,
        }
    )+};
}

messages! {
    Plain(topic = "plain");
    Ordered(topic = "ordered", ordered);
    Limited(topic = "limited");
    Narrow(topic = "narrow");
    Batched(topic = "batched");
    Bulk(topic = "bulk");
    Forwarded(topic = "forwarded");
    ForwardedInOrder(topic = "forwarded-in-order", ordered);
    Opened(topic = "opened", ordered(group = "group"));
    Closed(topic = "closed", ordered(group = "group"));
    Subscribed(topic = "shared");
    SubscribedInOrder(topic = "shared-in-order", ordered);
    First(topic = "versioned", ordered);
    Second(topic = "versioned", ordered, version = 2, from = First);
}

impl From<First> for Second {
    fn from(First { key, number }: First) -> Self {
        Self { key, number }
    }
}

#[outbox::event(prefix = "door", ordered, key = Self::name)]
enum Door {
    Locked { key: String, number: usize },
    Unlocked { key: String, number: usize },
    Opened { key: String, number: usize },
    Closed { key: String, number: usize },
}

impl Door {
    fn name(&self) -> &str {
        let (Self::Locked { key, .. }
        | Self::Unlocked { key, .. }
        | Self::Opened { key, .. }
        | Self::Closed { key, .. }) = self;
        key
    }
}

macro_rules! handlers {
    ($($name:ident($message:ty $(, $($options:tt)+)?);)+) => {$(
        #[outbox::handler($($($options)+)?)]
        async fn $name(_: $message, State(service): State<Service>, delivery: Delivery) -> Result<(), HandlerError> {
            let _call = service.call(&[delivery.id()]);
            service.handle(&delivery).await
        }
    )+};
}

handlers! {
    plain(Plain);
    ordered(Ordered);
    limited(Limited, concurrency = 2, rate = "20/s");
    narrow(Narrow, concurrency = 4);
    first(First);
    second(Second);
    door(Door);
    opened(Opened);
    closed(Closed);
    subscribed_a(Subscribed, subscriber = "a");
    subscribed_b(Subscribed, subscriber = "b");
    subscribed_in_order_a(SubscribedInOrder, subscriber = "a");
    subscribed_in_order_b(SubscribedInOrder, subscriber = "b");
}

macro_rules! batch_handlers {
    ($($name:ident($message:ty, $($options:tt)+);)+) => {$(
        #[outbox::handler($($options)+)]
        async fn $name(batch: Batch<$message>, State(service): State<Service>) -> Vec<Result<(), HandlerError>> {
            let _call = service.call(&Vec::from_iter(batch.iter().map(|item| item.delivery.id())));
            join_all(batch.iter().map(|item| service.handle(&item.delivery))).await
        }
    )+};
}

batch_handlers! {
    batched(Batched, batch = 8, linger = "100ms");
    bulk(Bulk, batch = 100);
}

pub(super) static OLDER_BUILD: Router<Service> = outbox::router![..COMMON, first];
pub(super) static NEWER_BUILD: Router<Service> = outbox::router![..COMMON, second];

static COMMON: Router<Service> = outbox::router![
    door, plain, ordered, limited, batched, opened, closed, subscribed_a, subscribed_b, subscribed_in_order_a,
    subscribed_in_order_b, narrow, bulk, Forwarded => Service, ForwardedInOrder => Service
];

/// The state of one process.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) checker: Arc<Mutex<Checker>>,
    pub(super) store: MemoryStore,
}

/// Reports the end of a call to the checker.
struct Call<'s>(&'s Service, usize);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.0.checker.lock().call_ended(self.1);
    }
}

impl Service {
    fn call(&self, rows: &[Uuid]) -> Call<'_> {
        Call(
            self,
            self.checker
                .lock()
                .call_started(&mut self.store.table(), rows),
        )
    }

    /// Does the work of a handler, in a transaction if the handlers have one.
    async fn handle(&self, delivery: &Delivery) -> Result<(), HandlerError> {
        let row = delivery.id();
        let has_transaction = {
            let checker = self.checker.lock();
            checker.handlers_commit && checker.message_of(row).kind != Kind::NeedsNoWork
        };
        let settled = has_transaction.then(|| delivery.settle_in_simulation());
        self.deliver(row, delivery.attempt()).await?;
        if let Some(lease) = settled {
            let mut checker = self.checker.lock();
            if self.store.table().delete_held(lease) {
                checker.committed.insert(row);
            }
        }
        Ok(())
    }

    async fn deliver(&self, row: Uuid, attempt: u32) -> Result<(), HandlerError> {
        let message = self.checker.lock().message_of(row);
        sleep(message.duration).await;
        while message.kind == Kind::Hangs && self.checker.lock().is_hanging {
            sleep(millis(500)).await;
        }
        let mut checker = self.checker.lock();
        if let Kind::Postponed(delay) = message.kind
            && checker.postponed.insert(row)
        {
            return Err(HandlerError::postpone(delay, "not yet"));
        }
        match checker.defects.get(&self.store.process) {
            _ if message.kind == Kind::NeedsNoWork => {}
            Some(Defect::Errors) => return Err(HandlerError::retry("wrong password")),
            Some(Defect::CutOff) => return Err(HandlerError::unavailable("no route")),
            None => {}
        }
        match (message.kind, checker.destination(message.topic)) {
            (Kind::Poison, _) => {
                // From now on, none of the process's statements arrives.
                checker.crashed.insert(self.store.process);
                Err(HandlerError::retry("the process has crashed"))
            }
            (_, Destination::Down) => Err(HandlerError::unavailable("the destination is down")),
            (Kind::Bad, _) => Err(HandlerError::retry("no such account")),
            (Kind::Unavailable, _) => Err(HandlerError::unavailable("the customer is offline")),
            (Kind::FailsOnce, _) if attempt == 1 => {
                Err(HandlerError::retry("the first attempt fails"))
            }
            _ => {
                checker.delivered(row);
                Ok(())
            }
        }
    }

    async fn send(&self, outgoing: Outgoing) {
        let message = self.checker.lock().message_of(outgoing.id());
        let is_flaky = matches!(self.checker.lock().destination(message.topic), Destination::Flaky(percent) if below(100) < percent);
        if is_flaky || message.kind == Kind::Refused {
            return outgoing.ambiguous(HandlerError::retry("504"));
        }
        match self.deliver(outgoing.id(), outgoing.attempt()).await {
            Ok(()) => outgoing.ack(),
            Err(error) => outgoing.fail(error),
        }
    }
}

impl Sink for Service {
    fn batch(&self) -> usize {
        4
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        let _call = self.call(&messages.iter().map(Outgoing::id).collect::<Vec<_>>());
        join_all(messages.into_iter().map(|message| self.send(message))).await;
    }
}
