//! Wrappers that give all sinks one type, and all sources another.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use outbox::{
    sink::{Outgoing, SendsBytes, Sink},
    source::{Gap, Options, Reader, Record, Source, SourceError, Start},
};

use crate::broker::Broker;

type Call<'a, T> = BoxFuture<'a, Result<T, SourceError>>;

#[derive(Clone)]
pub(crate) struct AnySink(Broker);

impl AnySink {
    pub(crate) fn new(sink: impl Sink) -> Self {
        Self(Broker::new(sink.batch(), move |messages| {
            let sink = sink.clone();
            async move { sink.deliver(messages).await }
        }))
    }
}

impl Sink for AnySink {
    fn batch(&self) -> usize {
        self.0.batch()
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        self.0.deliver(messages).await;
    }
}

impl SendsBytes for AnySink {}

#[derive(Clone)]
pub(crate) struct AnySource {
    options: Options,
    is_exclusive: bool,
    open: Arc<dyn Fn(Start) -> Call<'static, AnyReader> + Send + Sync>,
}

impl AnySource {
    pub(crate) fn new(source: impl Source) -> Self {
        Self {
            options: source.options(),
            is_exclusive: source.is_exclusive(),
            open: Arc::new(move |start| {
                let source = source.clone();
                Box::pin(async move { Ok(AnyReader(Box::new(source.open(start).await?))) })
            }),
        }
    }
}

impl Source for AnySource {
    type Reader = AnyReader;

    fn options(&self) -> Options {
        self.options.clone()
    }

    fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }

    async fn open(&self, start: Start) -> Result<AnyReader, SourceError> {
        (self.open)(start).await
    }
}

pub(crate) struct AnyReader(Box<dyn DynReader>);

trait DynReader: Send {
    fn read(&mut self, limit: usize) -> Call<'_, Vec<Record>>;
    fn ack(&mut self) -> Call<'_, ()>;
    fn keep_alive(&mut self) -> Call<'_, ()>;
    fn lag(&mut self) -> Call<'_, Option<u64>>;
    fn take_gaps(&mut self) -> Vec<Gap>;
    fn close(&mut self) -> BoxFuture<'_, ()>;
}

impl<R: Reader> DynReader for R {
    fn read(&mut self, limit: usize) -> Call<'_, Vec<Record>> {
        Box::pin(Reader::read(self, limit))
    }

    fn ack(&mut self) -> Call<'_, ()> {
        Box::pin(Reader::ack(self))
    }

    fn keep_alive(&mut self) -> Call<'_, ()> {
        Box::pin(Reader::keep_alive(self))
    }

    fn lag(&mut self) -> Call<'_, Option<u64>> {
        Box::pin(Reader::lag(self))
    }

    fn take_gaps(&mut self) -> Vec<Gap> {
        Reader::take_gaps(self)
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(Reader::close(self))
    }
}

impl Reader for AnyReader {
    async fn read(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        self.0.read(limit).await
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        self.0.ack().await
    }

    async fn keep_alive(&mut self) -> Result<(), SourceError> {
        self.0.keep_alive().await
    }

    async fn lag(&mut self) -> Result<Option<u64>, SourceError> {
        self.0.lag().await
    }

    fn take_gaps(&mut self) -> Vec<Gap> {
        self.0.take_gaps()
    }

    async fn close(&mut self) {
        self.0.close().await;
    }
}
