//! The tests' own client, which declares queues and exchanges, and reads what has arrived.

use futures_util::{StreamExt as _, TryStreamExt as _};
use lapin::{
    Channel, Connection, ConnectionProperties, ExchangeKind,
    message::Delivery,
    options::{BasicConsumeOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions},
    types::FieldTable,
};
use outbox_tests::wait::{secs, within};

use crate::server::Server;

pub(crate) struct Client {
    pub(crate) channel: Channel,
    _connection: Connection,
}

impl Client {
    pub(crate) async fn of(server: &Server) -> Self {
        let address = server.address();
        let connection = Connection::connect(&address, ConnectionProperties::default());
        let connection = connection.await.expect("connects");
        Self {
            channel: connection.create_channel().await.expect("a channel"),
            _connection: connection,
        }
    }

    pub(crate) async fn queue(&self, name: &str) {
        self.queue_with(name, FieldTable::default()).await;
    }

    pub(crate) async fn queue_with(&self, name: &str, arguments: FieldTable) {
        let options = QueueDeclareOptions {
            durable: true,
            ..QueueDeclareOptions::default()
        };
        let made = self.channel.queue_declare(name.into(), options, arguments);
        made.await.expect("declares the queue");
    }

    /// Declares an exchange that routes all messages to `queue`.
    pub(crate) async fn exchange(&self, name: &str, queue: &str) {
        let (options, none) = (ExchangeDeclareOptions::default(), FieldTable::default);
        let kind = ExchangeKind::Topic;
        let made = self
            .channel
            .exchange_declare(name.into(), kind, options, none());
        made.await.expect("declares the exchange");
        let (key, options) = ("#".into(), QueueBindOptions::default());
        let bound = self
            .channel
            .queue_bind(queue.into(), name.into(), key, options, none());
        bound.await.expect("binds the queue");
    }

    /// Consumes all messages in a queue. If the queue has fewer than `expected`, waits for the rest.
    pub(crate) async fn received(&self, queue: &str, expected: u32) -> Vec<Delivery> {
        let options = QueueDeclareOptions {
            passive: true,
            ..QueueDeclareOptions::default()
        };
        let (name, none) = (|| queue.into(), FieldTable::default);
        let asked = self.channel.queue_declare(name(), options, none());
        let expected = expected.max(asked.await.expect("the queue").message_count());
        let options = BasicConsumeOptions {
            no_ack: true,
            ..BasicConsumeOptions::default()
        };
        let consumer = self.channel.basic_consume(name(), name(), options, none());
        let consumer = consumer.await.expect("consumes").take(expected as usize);
        let all = within(secs(90), consumer.try_collect::<Vec<_>>());
        let all = all.await.expect("messages");
        let end = self.channel.basic_cancel(name(), Default::default());
        end.await.expect("cancels the consumer");
        all
    }
}
