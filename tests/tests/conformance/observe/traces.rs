//! A single trace from the publisher to the handler, propagated in W3C headers. The tracing subscriber is thread-local, so everything
//! here runs on one thread.

use std::str::FromStr as _;

use opentelemetry::{
    Context,
    trace::{
        SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId, TraceState,
        TracerProvider as _,
    },
};
use opentelemetry_sdk::{propagation::TraceContextPropagator, trace::SdkTracerProvider};
use outbox::testing::Kit;
use outbox_tests::{
    Call, Db, Recorder, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, secs, within},
};
use tracing::Instrument as _;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::layer::SubscriberExt as _;
use uuid::Uuid;

use crate::support::row;

on_every_database![
    a_delivery_belongs_to_the_publishers_trace,
    a_delayed_message_begins_a_new_trace,
    explicit_trace_headers_are_kept,
    headers_of_two_traces_are_never_mixed,
    without_a_trace_there_are_no_headers,
];

/// Runs a test under a subscriber that hands spans to OpenTelemetry.
async fn traced<F: Future<Output = ()>>(test: impl FnOnce() -> F + Send + 'static) {
    opentelemetry::global::set_text_map_propagator(TraceContextPropagator::new());
    outbox_tests::trace::install();
    let run = move || {
        let provider = SdkTracerProvider::builder().build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let subscriber = tracing_subscriber::registry().with(layer);
        tracing::subscriber::with_default(subscriber, || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime")
                .block_on(test());
        });
    };
    tokio::task::spawn_blocking(run).await.expect("the test");
}

/// The trace that the current span belongs to.
fn trace() -> String {
    let context = tracing::Span::current().context();
    context.span().span_context().trace_id().to_string()
}

async fn headers(db: &Db, id: Uuid) -> serde_json::Value {
    let headers = row(db, id).await.headers;
    headers.map_or(serde_json::Value::Null, |headers| {
        serde_json::from_str(&headers).expect("headers are JSON")
    })
}

/// A recorder that notes the trace in which each of its handlers runs.
fn tracing_lab() -> (Recorder, std::sync::Arc<std::sync::Mutex<Vec<String>>>) {
    let seen = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
    let recorder = Recorder::new({
        let seen = std::sync::Arc::clone(&seen);
        move |call: Call| {
            let seen = std::sync::Arc::clone(&seen);
            async move {
                seen.lock().expect("not poisoned").push(trace());
                match call.delivery.attempt() {
                    1 => Err(outbox::HandlerError::retry("again")),
                    _ => Ok(()),
                }
            }
        }
    });
    (recorder, seen)
}

async fn a_delivery_belongs_to_the_publishers_trace(db: Db) {
    traced(move || async move {
        let db = db.reopened().await;
        let request = tracing::info_span!("request");
        let (id, expected) = async {
            let id = db.publish(&Task::named("traced")).await.id;
            (id, trace())
        }
        .instrument(request)
        .await;
        let headers = headers(&db, id).await;
        let traceparent = headers["traceparent"].as_str().expect("the W3C's header");
        assert!(
            traceparent.starts_with(&format!("00-{expected}-")),
            "{traceparent}"
        );

        let (recorder, seen) = tracing_lab();
        // The relay itself runs in a different trace.
        let relay = relay!(db, TASKS, recorder);
        within(LONG, relay.drain().instrument(tracing::info_span!("relay")))
            .await
            .expect("drains");
        outbox_tests::eventually(
            LONG,
            || async {
                relay.drain().await.expect("drains");
                recorder.calls().len()
            },
            |calls| *calls == 2,
        )
        .await;
        assert_eq!(
            *seen.lock().expect("not poisoned"),
            [expected.clone(), expected]
        );
    })
    .await;
}

async fn a_delayed_message_begins_a_new_trace(db: Db) {
    traced(move || async move {
        let db = db.reopened().await;
        let publish = async {
            let task = Task::named("tomorrow");
            db.publish(&task.publication().delay(secs(86_400))).await;
            trace()
        };
        let published = publish.instrument(tracing::info_span!("request")).await;
        let (recorder, seen) = tracing_lab();
        let relay = relay!(db, TASKS, recorder);
        let kit = Kit::new(relay.clone());
        kit.advance(secs(86_400)).await.expect("the clock moves");
        within(LONG, relay.drain()).await.expect("drains");
        let first = seen.lock().expect("not poisoned")[0].clone();
        assert!(first != published && first != TraceId::INVALID.to_string());
    })
    .await;
}

async fn explicit_trace_headers_are_kept(db: Db) {
    traced(move || async move {
        let db = db.reopened().await;
        let given = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let task = Task::named("traced elsewhere");
        let publication = task.publication().header("traceparent", given);
        let id = db
            .publish(&publication)
            .instrument(tracing::info_span!("request"))
            .await
            .id;
        assert_eq!(headers(&db, id).await["traceparent"], given);
        let (recorder, seen) = tracing_lab();
        within(LONG, relay!(db, TASKS, recorder).drain())
            .await
            .expect("drains");
        assert_eq!(
            *seen.lock().expect("not poisoned"),
            ["4bf92f3577b34da6a3ce929d0e0e4736"]
        );
    })
    .await;
}

async fn headers_of_two_traces_are_never_mixed(db: Db) {
    const OTHER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    traced(move || async move {
        let db = db.reopened().await;
        let caller = SpanContext::new(
            TraceId::from(7),
            SpanId::from(7),
            TraceFlags::SAMPLED,
            true,
            TraceState::from_str("vendor=ours").expect("a state"),
        );
        let request = tracing::info_span!("request");
        request
            .set_parent(Context::new().with_remote_span_context(caller))
            .expect("a layer sees the span");
        async {
            let task = Task::named("traced elsewhere");
            let publish = async |given: &[(&str, &str)]| {
                db.execute("DELETE FROM outbox").await;
                let publication = given.iter().fold(task.publication(), |all, (name, value)| {
                    all.header(*name, *value)
                });
                let id = db.publish(&publication).await.id;
                headers(&db, id).await
            };
            let ours = publish(&[("tenant", "a")]).await;
            assert_eq!(
                (&ours["tracestate"], &ours["tenant"]),
                (&"vendor=ours".into(), &"a".into())
            );
            assert!(
                ours["traceparent"]
                    .as_str()
                    .expect("a header")
                    .contains("-00000000000000000000000000000007-")
            );
            for given in [
                &[("traceparent", OTHER)][..],
                &[("traceparent", OTHER), ("tracestate", "vendor=theirs")],
                &[("tracestate", "vendor=theirs")],
                &[("Traceparent", OTHER)],
            ] {
                let expected: std::collections::BTreeMap<_, _> = given.iter().copied().collect();
                assert_eq!(publish(given).await, serde_json::json!(expected));
            }
        }
        .instrument(request)
        .await;
        // Header names are case-insensitive.
        let (recorder, seen) = tracing_lab();
        within(LONG, relay!(db, TASKS, recorder).drain())
            .await
            .expect("drains");
        assert_eq!(*seen.lock().expect("not poisoned"), [&OTHER[3..35]]);
    })
    .await;
}

async fn without_a_trace_there_are_no_headers(db: Db) {
    traced(move || async move {
        let db = db.reopened().await;
        let id = db.publish(&Task::named("plain")).await.id;
        assert_eq!(headers(&db, id).await, serde_json::Value::Null);
        // An invalid trace header is no reason to reject a message.
        let task = Task::named("odd");
        let odd = task.publication().header("traceparent", "nonsense");
        let odd = db.publish(&odd).await.id;
        let (recorder, _) = tracing_lab();
        within(LONG, relay!(db, TASKS, recorder).drain())
            .await
            .expect("drains");
        assert_eq!((recorder.starts(id), recorder.starts(odd)), (1, 1));
    })
    .await;
}
