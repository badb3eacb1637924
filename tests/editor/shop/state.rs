use std::io;

use outbox::{
    sink::{Outgoing, Sink},
    source::{Options, Reader, Record, Source, SourceError, Start},
};

use crate::messages::{Noted, Refunded};

#[derive(Clone, outbox::FromRef)]
pub struct App {
    mailer: Mailer,
    broker: Broker,
    queue: Queue,
    #[from_ref(skip)]
    port: u16,
}

#[derive(Clone)]
pub struct Mailer;

impl Mailer {
    pub async fn send(&self, recipient: i64, amount: u64) -> io::Result<()> {
        std::future::ready(Ok(())).await
    }
}

#[derive(Clone)]
pub struct Broker;

impl outbox::sink::SendsBytes for Broker {}

impl Sink for Broker {
    const BROKER: &'static str = "bus";

    async fn deliver(&self, _: Vec<Outgoing>) {}
}

#[derive(Clone)]
pub struct Queue;

impl Source for Queue {
    type Reader = Self;

    const BROKER: &'static str = "bus";

    fn options(&self) -> Options {
        Options::new("queue")
    }

    async fn open(&self, _: Start) -> Result<Self, SourceError> {
        Ok(Self)
    }
}

impl Reader for Queue {
    async fn read(&mut self, _: usize) -> Result<Vec<Record>, SourceError> {
        Ok(Vec::new())
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        Ok(())
    }
}

pub fn to_bytes(noted: &Noted) -> io::Result<Vec<u8>> {
    Ok(noted.text.clone().into_bytes())
}

pub fn from_bytes(version: u32, body: &[u8]) -> Result<Refunded, outbox::Error> {
    outbox::source::decode(version, body)
}
