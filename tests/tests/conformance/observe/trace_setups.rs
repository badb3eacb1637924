//! A trace reaches the handler whatever the application logs, and with any version of OpenTelemetry.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use opentelemetry::{
    Context,
    context::FutureExt as _,
    propagation::TextMapPropagator as _,
    trace::{
        TraceContextExt as _, TraceId, Tracer as _, TracerProvider as _,
        noop::NoopTextMapPropagator,
    },
};
use opentelemetry_sdk::{
    propagation::TraceContextPropagator,
    trace::{SdkTracer, SdkTracerProvider},
};
use outbox_tests::{
    Db, Recorder,
    process::has_run_in_own_process,
    recorder::{TASKS, Task},
    relay,
    trace::listened,
};
use tracing::{Instrument as _, Level, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::{Layer as _, filter::Targets, layer::SubscriberExt as _};

/// Runs a test under a subscriber that logs everything, and exports the spans that pass this filter.
fn exporting(filter: Targets, test: impl AsyncFnOnce(Db, SdkTracer)) {
    outbox_tests::trace::install();
    let tracer = SdkTracerProvider::builder().build().tracer("test");
    let layer = tracing_opentelemetry::layer()
        .with_tracer(tracer.clone())
        .with_filter(filter);
    let logger = tracing_subscriber::layer::Identity::new()
        .with_filter(Targets::new().with_default(Level::DEBUG));
    let _default =
        tracing::subscriber::set_default(tracing_subscriber::registry().with(layer).with(logger));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(async { test(Db::sqlite().await, tracer).await });
}

fn at_info() -> Targets {
    Targets::new().with_default(Level::INFO)
}

fn trace_of(span: &Span) -> TraceId {
    let trace = span.context().span().span_context().trace_id();
    assert_ne!(trace, TraceId::INVALID);
    trace
}

/// A handler that opens a span, and notes its trace.
fn noting() -> (Recorder, Arc<Mutex<Vec<TraceId>>>) {
    let traces = Arc::<Mutex<Vec<_>>>::default();
    let noted = Arc::clone(&traces);
    let recorder = Recorder::new(move |_| {
        noted
            .lock()
            .expect("not poisoned")
            .push(trace_of(&tracing::info_span!("send")));
        async { Ok(()) }
    });
    (recorder, traces)
}

async fn assert_handled_in(db: &Db, trace: TraceId) {
    let (recorder, traces) = noting();
    relay!(db, TASKS, recorder).drain().await.expect("drains");
    assert_eq!(*traces.lock().expect("not poisoned"), [trace]);
}

#[test]
fn a_filter_may_name_only_the_crates_of_the_application() {
    let filter = Targets::new()
        .with_default(Level::WARN)
        .with_target(module_path!(), Level::DEBUG);
    exporting(filter, async |db, _| {
        let request = tracing::info_span!("request");
        db.publish(&Task::named("traced"))
            .instrument(request.clone())
            .await;
        assert_handled_in(&db, trace_of(&request)).await;
    });
}

#[test]
fn a_publish_may_be_inside_a_span_that_is_not_exported() {
    exporting(at_info(), async |db, _| {
        let request = tracing::info_span!("request");
        let publish = async {
            db.publish(&Task::named("traced"))
                .instrument(tracing::debug_span!("query"))
                .await
        };
        publish.instrument(request.clone()).await;
        assert_handled_in(&db, trace_of(&request)).await;
    });
}

#[test]
fn a_trace_may_begin_without_tracing() {
    exporting(at_info(), async |db, tracer| {
        let request = Context::current_with_span(tracer.start("request"));
        db.publish(&Task::named("traced"))
            .with_context(request.clone())
            .await;
        assert_handled_in(&db, request.span().span_context().trace_id()).await;
    });
}

fn remove_the_propagator() {
    outbox_tests::trace::install();
    opentelemetry::global::set_text_map_propagator(NoopTextMapPropagator::new());
}

#[tokio::test]
async fn a_missing_propagator_is_reported_once() {
    if has_run_in_own_process() {
        return;
    }
    remove_the_propagator();
    let ((), log) = listened(|| async {
        let db = Db::sqlite().await;
        for _ in 0..2 {
            relay!(db, TASKS, Recorder::succeeding())
                .spawn()
                .shutdown()
                .await
                .expect("stops");
        }
    })
    .await;
    assert_eq!(
        log.iter()
            .filter(|line| line.contains("0.33 has no propagator"))
            .count(),
        1,
        "{log:#?}"
    );
}

/// To the library, another version of OpenTelemetry is a propagator that it cannot see. These are the manual's hooks.
#[test]
fn the_hooks_carry_a_trace_that_the_library_cannot_see() {
    if has_run_in_own_process() {
        return;
    }
    remove_the_propagator();
    outbox::publish::set_header_hook(|headers| {
        let mut carrier = HashMap::new();
        TraceContextPropagator::new().inject_context(&Span::current().context(), &mut carrier);
        carrier
            .into_iter()
            .for_each(|(name, value)| headers.insert(name, value));
    });
    let continue_trace = |call: outbox::handle::Call| {
        let header = |name: &str| Some((name.to_owned(), call.header(name)?.to_owned()));
        let carrier = HashMap::<_, _>::from_iter(
            ["traceparent", "tracestate"].into_iter().filter_map(header),
        );
        let span = tracing::info_span!(parent: None, "handle", handler = call.handler());
        let _ = span.set_parent(TraceContextPropagator::new().extract(&carrier));
        call.run().instrument(span)
    };
    exporting(at_info(), async |db, _| {
        let request = tracing::info_span!("request");
        db.publish(&Task::named("traced"))
            .instrument(request.clone())
            .await;
        let (recorder, traces) = noting();
        relay!(db, TASKS, recorder; around(continue_trace))
            .drain()
            .await
            .expect("drains");
        assert_eq!(*traces.lock().expect("not poisoned"), [trace_of(&request)]);
    });
}
