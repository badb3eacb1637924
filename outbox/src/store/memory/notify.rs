//! Notifications. Publishers always send them, so no relay becomes the notify leader.

use std::time::Duration;

use async_trait::async_trait;

use super::MemoryStore;
use crate::{
    Error,
    error::Context as _,
    store::{Listener, ListenerFactory, Notification, NotifyGate, Pong},
};

struct Listening {
    store: MemoryStore,
    /// How many of the table's notifications came before the next one.
    received: usize,
}

#[async_trait]
impl ListenerFactory for MemoryStore {
    async fn open(&self, _: Duration) -> Result<Option<Box<dyn Listener>>, Error> {
        self.transmit().await.context("listening")?;
        let store = self.clone();
        let received = self.table().notifications.len();
        Ok(Some(Box::new(Listening { store, received })))
    }

    async fn notify_gate(&self, _: Duration) -> Result<Box<dyn NotifyGate>, Error> {
        unreachable!("there is no notify leader")
    }
}

#[async_trait]
impl Listener for Listening {
    async fn next(&mut self) -> Result<Notification, Error> {
        loop {
            if let Some(next) = self.store.table().notifications.get(self.received) {
                self.received += 1;
                return Ok(*next);
            }
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
    }

    async fn ping(&mut self, _: bool) -> Result<Pong, Error> {
        self.store.transmit().await.context("pinging")?;
        Ok(Pong::default())
    }

    async fn resign(&mut self) -> Result<(), Error> {
        Ok(())
    }
}
