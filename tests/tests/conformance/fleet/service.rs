//! A service with 32 topics: 16 ordinary ones, 8 ordered ones, and 8 with two subscribers.

use outbox::{Delivery, HandlerError, State};
use outbox_tests::{Db, Recorder};

pub(super) const TOPICS: usize = 32;
pub(super) const DELIVERIES: usize = 40;
pub(super) const LANES: i64 = 8 * 16;

macro_rules! topic {
    ($module:ident($($message:tt)*) $($handler:ident($($options:tt)*))+) => {
        pub(super) mod $module {
            use super::*;

            #[outbox::message($($message)*)]
            pub(crate) struct Message {
                #[outbox(key)]
                pub(crate) key: String,
            }

            $(
                #[outbox::handler($($options)*)]
                pub(super) async fn $handler(message: Message, State(recorder): State<Recorder>, delivery: Delivery) -> Result<(), HandlerError> {
                    recorder.run(message.key, 0, delivery).await
                }
            )+
        }
    };
}

macro_rules! service {
    ([$($plain:ident $p:tt,)+] [$($ordered:ident $o:tt,)+] [$($subscribed:ident $s:tt,)+]) => {
        $(topic!($plain(topic = $p) handle());)+
        $(topic!($ordered(topic = $o, ordered) handle());)+
        $(topic!($subscribed(topic = $s) mail(subscriber = "mail") audit(subscriber = "audit"));)+

        pub(super) static ROUTER: outbox::Router<Recorder> =
            outbox::router![$($plain::handle,)+ $($ordered::handle,)+ $($subscribed::mail, $subscribed::audit,)+];

        /// Publishes one message to each topic, and calls `then` with the number of its deliveries.
        pub(super) async fn publish_to_each(db: &Db, key: &str, mut then: impl AsyncFnMut(usize)) {
            $(db.publish(&$plain::Message { key: key.to_owned() }).await; then(1).await;)+
            $(db.publish(&$ordered::Message { key: key.to_owned() }).await; then(1).await;)+
            $(db.publish(&$subscribed::Message { key: key.to_owned() }).await; then(2).await;)+
        }
    };
}

service! {
    [
        plain_0 "plain.0", plain_1 "plain.1", plain_2 "plain.2", plain_3 "plain.3", plain_4 "plain.4", plain_5 "plain.5",
        plain_6 "plain.6", plain_7 "plain.7", plain_8 "plain.8", plain_9 "plain.9", plain_10 "plain.10", plain_11 "plain.11",
        plain_12 "plain.12", plain_13 "plain.13", plain_14 "plain.14", plain_15 "plain.15",
    ]
    [
        ordered_0 "ordered.0", ordered_1 "ordered.1", ordered_2 "ordered.2", ordered_3 "ordered.3", ordered_4 "ordered.4",
        ordered_5 "ordered.5", ordered_6 "ordered.6", ordered_7 "ordered.7",
    ]
    [
        subscribed_0 "shared.0", subscribed_1 "shared.1", subscribed_2 "shared.2", subscribed_3 "shared.3", subscribed_4 "shared.4",
        subscribed_5 "shared.5", subscribed_6 "shared.6", subscribed_7 "shared.7",
    ]
}
