//! The names, kinds, attributes and statuses of spans, as an OpenTelemetry exporter receives them.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use opentelemetry::{
    Context, Value,
    trace::{SpanKind, Status, TracerProvider as _},
};
use opentelemetry_sdk::{
    error::OTelSdkResult,
    trace::{SdkTracerProvider, Span, SpanData, SpanProcessor},
};
use outbox::{HandlerError, Router, handle::Batch};
use outbox_tests::{
    Db,
    accounts::AccountChanged,
    broker::{Broker, Forwarding},
    recorder::{OtherTask, TASK, Task, run_errand},
    relay,
};
use tracing_subscriber::layer::SubscriberExt as _;

use crate::support::drained;

#[outbox::handler(batch = 10)]
async fn book(changes: Batch<AccountChanged>) {
    drop(changes);
}

static ROUTER: Router<Forwarding> = outbox::router![Task => Broker, run_errand, book];

#[derive(Debug, Clone, Default)]
struct Exported(Arc<Mutex<Vec<SpanData>>>);

impl SpanProcessor for Exported {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.0.lock().expect("not poisoned").push(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// Delivers one message to a sink, to a handler and to a batch handler, and returns their spans in this order. The subscriber
/// belongs to the current thread, which is the only one of the test's runtime.
async fn spans(broker: Broker, conventions: bool) -> [SpanData; 3] {
    outbox_tests::trace::install();
    let exported = Exported::default();
    let provider = SdkTracerProvider::builder()
        .with_span_processor(exported.clone())
        .build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    let db = Db::sqlite().await;
    let (name, account) = ("handled".to_owned(), "a".to_owned());
    db.publish(&Task::named("forwarded")).await;
    db.publish(&OtherTask { name, number: 0 }).await;
    db.publish(&AccountChanged { account, number: 1 }).await;
    drained(&relay!(db, ROUTER, broker.state(); otel_conventions(conventions))).await;
    db.remove().await;
    let spans = exported.0.lock().expect("not poisoned");
    [TASK, <OtherTask as outbox::Message>::TOPIC, "lab.account"].map(|topic| {
        let mut spans = spans.iter();
        let span = spans.find(|span| attribute(span, "topic") == Some(topic.into()));
        span.expect(topic).clone()
    })
}

fn attribute(span: &SpanData, key: &str) -> Option<Value> {
    let found = span.attributes.iter().find(|pair| pair.key.as_str() == key);
    found.map(|pair| pair.value.clone())
}

#[tokio::test]
async fn spans_keep_their_names_and_kinds_by_default() {
    let spans = spans(Broker::willing(1), false).await;
    let found = spans
        .each_ref()
        .map(|span| (&*span.name, span.span_kind.clone()));
    let delivery = ("outbox.delivery", SpanKind::Consumer);
    assert_eq!(
        found,
        [
            ("outbox.forward", SpanKind::Producer),
            delivery.clone(),
            delivery
        ]
    );
    for span in &spans {
        assert_eq!(
            (attribute(span, "messaging.system"), &span.status),
            (None, &Status::Unset)
        );
    }
}

#[tokio::test]
async fn spans_follow_the_messaging_conventions_on_request() {
    let [forward, single, batch] = spans(Broker::willing(1), true).await;
    for (span, operation, kind) in [
        (&forward, "send", SpanKind::Client),
        (&single, "process", SpanKind::Consumer),
        (&batch, "process", SpanKind::Consumer),
    ] {
        let topic = attribute(span, "topic").expect("a topic");
        assert_eq!(span.name, format!("{operation} {topic}"));
        assert_eq!(span.span_kind, kind);
        for (key, value) in [
            ("messaging.system", "outbox".into()),
            ("messaging.operation.name", operation.into()),
            ("messaging.operation.type", operation.into()),
            ("messaging.destination.name", topic),
        ] {
            assert_eq!(attribute(span, key), Some(value), "{key} of {}", span.name);
        }
    }
    let id = attribute(&single, "id").expect("an id");
    assert_eq!(attribute(&single, "messaging.message.id"), Some(id));
    assert_eq!(
        attribute(&batch, "messaging.batch.message_count"),
        Some(Value::I64(1))
    );
}

#[tokio::test]
async fn a_failed_forward_has_an_error_status() {
    let errors: [(fn(&'static str) -> _, _); 3] = [
        (HandlerError::retry, "retry"),
        (HandlerError::dead_letter, "dead_letter"),
        (HandlerError::unavailable, "unavailable"),
    ];
    for (error, kind) in errors {
        let broker = Broker::new(1, move |messages| async move {
            messages
                .into_iter()
                .for_each(|message| message.fail(error("refused")));
        });
        let [forward, ..] = spans(broker, false).await;
        assert!(
            matches!(forward.status, Status::Error { .. }),
            "{forward:?}"
        );
        assert_eq!(attribute(&forward, "error"), Some("refused".into()));
        assert_eq!(attribute(&forward, "error.type"), Some(kind.into()));
    }
}
