//! The spans of deliveries. They record neither payloads nor headers.

use tracing::{Span, field::Empty};
use uuid::Uuid;

use crate::{
    handler::lease::Lease,
    relay::{builder::config::Config, setup::served::Served},
    store::Verdict,
};

/// Creates a span with its own fields, followed by those that all spans share. `$conventions` is `Some` if the relay follows
/// OpenTelemetry's conventions. A macro, because `tracing` needs the names of all fields at compile time.
macro_rules! span {
    ($name:literal, $operation:literal, $served:expr, $conventions:expr, $($fields:tt)*) => {
        tracing::info_span!(
            $name,
            $($fields)*,
            error = Empty,
            "error.type" = Empty,
            otel.status_code = Empty,
            otel.name = $conventions.map(|()| format!("{} {}", $operation, $served.topic)),
            messaging.system = $conventions.and(Some("outbox")),
            messaging.operation.name = $conventions.and(Some($operation)),
            "messaging.operation.type" = $conventions.and(Some($operation)),
            messaging.destination.name = $conventions.and(Some($served.topic)),
            messaging.destination.subscription.name = $conventions.and(subscriber($served)),
        )
    };
}

/// The span of a handler's call with one message. The handler's own log lines appear in it.
pub(super) fn delivery_span(config: &Config, served: &Served, id: Uuid, attempt: u32) -> Span {
    let conventions = config.otel_conventions.then_some(());
    span!(
        "outbox.delivery", "process", served, conventions,
        otel.kind = "consumer",
        %id, topic = served.display_name, handler = served.handler, attempt,
        messaging.message.id = conventions.map(|()| id.to_string())
    )
}

/// The span of a handler's call with a batch.
pub(super) fn batch_span(config: &Config, served: &Served, attempt: u32, messages: usize) -> Span {
    let conventions = config.otel_conventions.then_some(());
    span!(
        "outbox.delivery",
        "process",
        served,
        conventions,
        otel.kind = "consumer",
        topic = served.display_name,
        handler = served.handler,
        attempt,
        messages,
        messaging.batch.message_count = conventions.and(i64::try_from(messages).ok())
    )
}

/// The span of a sink's call.
pub(super) fn forward_span(config: &Config, served: &Served, messages: usize) -> Span {
    let conventions = config.otel_conventions.then_some(());
    // Messages carry their publisher's trace context, not this span's. The conventions give such a send the kind `client`.
    let kind = conventions.map_or("producer", |()| "client");
    span!(
        "outbox.forward",
        "send",
        served,
        conventions,
        otel.kind = kind,
        topic = served.display_name,
        sink = served.handler,
        messages,
        messaging.batch.message_count = conventions.and(i64::try_from(messages).ok())
    )
}

fn subscriber(served: &Served) -> Option<&'static str> {
    served.display_name.split_once('@').map(|(_, name)| name)
}

/// Marks the span as failed if the verdict is a failure, and returns whether it is.
pub(super) fn record_failure(span: &Span, verdict: &Verdict, lease: &Lease) -> bool {
    let (kind, error) = match verdict {
        // The handler's own transaction may have committed, in which case the message was delivered.
        _ if lease.is_in_tx() => return false,
        Verdict::Retry { text, .. } => ("retry", text.logged()),
        Verdict::Dead { text } => ("dead_letter", text.logged()),
        Verdict::Postpone { why, .. } => ("unavailable", why.as_str()),
        _ => return false,
    };
    span.record("error", error);
    span.record("error.type", kind);
    span.record("otel.status_code", "ERROR");
    true
}
