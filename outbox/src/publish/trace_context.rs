//! Carries the publisher's trace context to the delivery, in the message's headers. Without the feature `opentelemetry`, these
//! functions do nothing.
//!
//! The header names come from the propagator that the program has installed. OpenTelemetry's W3C propagator uses `traceparent` and
//! `tracestate`.

#![cfg_attr(
    not(feature = "opentelemetry"),
    expect(unused_variables, reason = "the feature `opentelemetry` is off")
)]

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::BoxFuture;

/// Adds the context of the current span to the headers, without overwriting any that the publisher set.
///
/// If the publisher set any trace header, no other trace header is added, because a `tracestate` is meaningless or wrong next to the
/// `traceparent` of another trace.
pub(crate) fn inject(headers: &mut BTreeMap<String, String>) {
    #[cfg(feature = "opentelemetry")]
    {
        use opentelemetry::{Context, trace::TraceContextExt as _};
        use tracing_opentelemetry::OpenTelemetrySpanExt as _;
        // The innermost span may not be exported, and a trace may have been begun without `tracing`.
        let current = Some(tracing::Span::current().context())
            .filter(has_trace)
            .unwrap_or_else(Context::current);
        let injected = |context: &Context| {
            let mut injected = carrier::HeaderInjector::default();
            opentelemetry::global::get_text_map_propagator(|propagator| {
                propagator.inject_context(context, &mut injected);
            });
            injected.0
        };
        let mut added = injected(&current);
        if !headers.is_empty() {
            // Find the headers of the trace itself. Baggage is excluded, because it is valid with any trace.
            let span = current.span().span_context().clone();
            let trace = injected(&Context::new().with_remote_span_context(span));
            let given = |name: &String| carrier::find(headers, name).is_some();
            let traced = trace.keys().any(given);
            added.retain(|name, _| !(given(name) || traced && trace.contains_key(name)));
        }
        // A propagator may emit headers without a value, such as an empty `tracestate`.
        headers.extend(added.into_iter().filter(|(_, value)| !value.is_empty()));
    }
}

/// The publisher's context, if the delivery's span cannot carry it.
#[derive(Default)]
pub(crate) struct Unadopted(#[cfg(feature = "opentelemetry")] Option<opentelemetry::Context>);

impl Unadopted {
    /// Makes the context the current one while the handler runs, so that the handler's own spans join the trace.
    pub(crate) fn around<T: 'static>(
        self,
        handler: BoxFuture<'static, T>,
    ) -> BoxFuture<'static, T> {
        #[cfg(feature = "opentelemetry")]
        if let Some(context) = self.0 {
            return Box::pin(opentelemetry::context::FutureExt::with_context(
                handler, context,
            ));
        }
        handler
    }
}

/// Makes a delivery's span part of the trace in the headers, if they contain one. `delay` is the time from the publish until the message
/// was due.
///
/// After a long delay, the span begins a new trace with a link instead. A job that publishes its own next run would otherwise add all its
/// runs to one trace.
pub(crate) fn adopt(
    span: &tracing::Span,
    headers: &BTreeMap<String, String>,
    delay: Duration,
) -> Unadopted {
    #[cfg(feature = "opentelemetry")]
    if let Some(mut context) = published(headers) {
        use opentelemetry::trace::{SpanContext, TraceContextExt as _};
        use tracing_opentelemetry::OpenTelemetrySpanExt as _;
        if delay >= Duration::from_mins(1) {
            link(span, headers);
            // The context keeps its baggage.
            context = context.with_remote_span_context(SpanContext::NONE);
        }
        // A filter may hide the span from the OpenTelemetry layer.
        if span.set_parent(context.clone()).is_err() || !has_trace(&span.context()) {
            return Unadopted(Some(context));
        }
    }
    Unadopted::default()
}

/// Warns once in a process if no trace can reach a handler.
pub(crate) fn check_propagator() {
    #[cfg(feature = "opentelemetry")]
    {
        static WARNED: std::sync::Once = std::sync::Once::new();
        if opentelemetry::global::get_text_map_propagator(|propagator| {
            propagator.fields().next().is_none()
        }) {
            WARNED.call_once(|| {
                tracing::warn!(
                    "traces do not continue from a publisher to its handler, because `opentelemetry` 0.33 has no propagator; call its \
                     `global::set_text_map_propagator`, with `tracing-opentelemetry` 0.34; for other versions, see \
                     `outbox::docs::observability`"
                );
            });
        }
    }
}

#[cfg(feature = "opentelemetry")]
fn has_trace(context: &opentelemetry::Context) -> bool {
    use opentelemetry::trace::TraceContextExt as _;
    context.span().span_context().is_valid()
}

/// Links the span of a batch to the trace in one message's headers, if they contain one.
pub(crate) fn link(span: &tracing::Span, headers: &BTreeMap<String, String>) {
    #[cfg(feature = "opentelemetry")]
    if let Some(context) = published(headers) {
        use opentelemetry::trace::TraceContextExt as _;
        use tracing_opentelemetry::OpenTelemetrySpanExt as _;
        span.add_link(context.span().span_context().clone());
    }
}

/// Extracts the publisher's context from the headers, if they contain one.
#[cfg(feature = "opentelemetry")]
fn published(headers: &BTreeMap<String, String>) -> Option<opentelemetry::Context> {
    let context = opentelemetry::global::get_text_map_propagator(|propagator| {
        propagator.extract(&carrier::Extracting(headers))
    });
    Some(context).filter(has_trace)
}

#[cfg(feature = "opentelemetry")]
mod carrier {
    use std::collections::BTreeMap;

    use opentelemetry::propagation::{Extractor, Injector};

    /// Collects the headers that a propagator injects.
    #[derive(Default)]
    pub(super) struct HeaderInjector(pub(super) BTreeMap<String, String>);

    impl Injector for HeaderInjector {
        fn set(&mut self, name: &str, value: String) {
            self.0.insert(name.to_owned(), value);
        }
    }

    /// Looks up a header, ignoring case, because a name that was copied from a request may contain capitals.
    pub(super) fn find<'h>(
        headers: &'h BTreeMap<String, String>,
        name: &str,
    ) -> Option<&'h String> {
        headers.get(name).or_else(|| {
            let mut others = headers.iter();
            others.find_map(|(other, value)| other.eq_ignore_ascii_case(name).then_some(value))
        })
    }

    pub(super) struct Extracting<'h>(pub(super) &'h BTreeMap<String, String>);

    impl Extractor for Extracting<'_> {
        fn get(&self, name: &str) -> Option<&str> {
            find(self.0, name).map(String::as_str)
        }

        fn keys(&self) -> Vec<&str> {
            self.0.keys().map(String::as_str).collect()
        }
    }
}
