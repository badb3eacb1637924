//! A relay with a topic of each kind. Its handlers append to the table `seen`.
//!
//! The relay's name selects its handlers: `commits` settles in a transaction, `broken` always fails, and `partly` fails for three keys in
//! four. Any other name has plain handlers.

use std::time::Duration;

use outbox::{Delivery, Error, HandlerError, Relay, State};
use outbox_tests::{Db, each, tx::Tx};

#[derive(Clone)]
struct Build {
    name: String,
    db: Db,
}

impl Build {
    async fn handle(
        &self,
        reader: &str,
        key: &str,
        number: u64,
        delivery: Delivery,
    ) -> Result<(), HandlerError> {
        let name = &*self.name;
        let insert = format!(
            "INSERT INTO seen (build, reader, k, n) VALUES ('{name}', '{reader}', {key}, {number})"
        );
        if name == "broken" || (name == "partly" && !number.is_multiple_of(4)) {
            return Err(HandlerError::retry("wrong password"));
        } else if name == "commits" {
            let mut tx = self.db.begin().await;
            delivery.settle_in(&mut tx).await?;
            tx.execute(&insert).await;
            tx.commit().await;
        } else {
            self.db.execute(&insert).await;
        }
        Ok(())
    }
}

macro_rules! topics {
    ($($message:ident($($topic:tt)*) $($handler:ident($($options:tt)*))+;)+) => {
        $(
            #[outbox::message($($topic)*)]
            struct $message {
                #[outbox(key)]
                key: String,
                number: u64,
            }

            $(
                #[outbox::handler($($options)*)]
                async fn $handler(message: $message, State(build): State<Build>, delivery: Delivery) -> Result<(), HandlerError> {
                    build.handle(stringify!($handler), &message.key, message.number, delivery).await
                }
            )+
        )+

        static ROUTER: outbox::Router<Build> = outbox::router![$($($handler),+),+];

        /// Publishes to every topic.
        pub(super) async fn publish(db: &Db, tx: &mut Tx, number: u64) -> Result<String, Error> {
            $(db.outbox().publish(&$message { key: (number % 20).to_string(), number }, &mut *tx).await?;)+
            Ok("published".to_owned())
        }
    };
}

topics! {
    Plain(topic = "plain") plain();
    Subscribed(topic = "shared") subscribed_a(subscriber = "a") subscribed_b(subscriber = "b");
    Ordered(topic = "ordered", ordered) ordered();
    Both(topic = "both", ordered) ordered_a(subscriber = "a") ordered_b(subscriber = "b");
}

pub(super) async fn start(db: &Db, name: String) -> Result<String, Error> {
    let build = Build {
        name,
        db: db.clone(),
    };
    let mut builder = each!(db, pool => Relay::builder("lab", pool, &ROUTER))
        .state(build)
        .backoff(Duration::from_secs(1), Duration::from_secs(2))
        .outbox(&db.outbox());
    if matches!(db, Db::Postgres(_)) {
        builder = builder.listener(db.url().as_str());
    }
    let relay = builder.build().await?;
    tokio::spawn(async move { relay.run_until(std::future::pending()).await });
    Ok("running".to_owned())
}
