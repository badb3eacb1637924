//! Runs a handler for a single message.

use std::{panic::AssertUnwindSafe, pin::pin, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::{task::coop::consume_budget, time::Instant};
use tracing::{Instrument as _, Span};

use super::{
    Deliveries,
    leased::Leased,
    span::{delivery_span, record_failure},
    user_code::out_of_time,
};
use crate::{
    cause,
    event::Stored,
    handler::{Delivery, Failed, Outcome, lease::Lease},
    meter,
    publish::trace_context,
    relay::{scheduler::backoff::random, support::dropped},
    router::Start,
    store::Verdict,
};

/// How a delivery ended.
pub(crate) enum End {
    Verdict(Verdict),
    /// The lease has expired or was lost, so this relay can't record an outcome, whatever the handler did.
    LeaseLost,
}

/// Delivers a row to its handler.
pub(super) async fn handle(mut leased: Box<Leased>, start: Start, claimed_at: Instant) {
    match attempt(&mut leased, start, claimed_at).await {
        End::Verdict(verdict) => leased.settle(verdict),
        End::LeaseLost => drop(leased),
    }
}

/// Waits until the handler may start, then runs it. State that is needed only for waiting is boxed, because this future is moved for
/// every message.
pub(crate) async fn attempt(leased: &mut Leased, start: Start, claimed_at: Instant) -> End {
    let deliveries = Arc::clone(&leased.deliveries);
    let attempt = pin!(try_once(&deliveries, leased, start, claimed_at));
    deliveries.run.setup.breaks.between_polls(attempt).await
}

async fn try_once(
    deliveries: &Deliveries,
    leased: &mut Leased,
    start: Start,
    claimed_at: Instant,
) -> End {
    let served = &deliveries.run.setup.served[leased.route];
    if let Some(verdict) = leased.expired() {
        return End::Verdict(verdict);
    }
    let _allowed = if leased.is_limited() {
        match Box::pin(deliveries.admit_marked(served, leased.hangs)).await {
            None => return End::Verdict(leased.put_off()),
            allowed => allowed,
        }
    } else {
        None
    };
    // A key with many messages must not monopolize its thread.
    consume_budget().await;
    let mut slots = served.limiter.start_now(&deliveries.slots);
    if slots.is_none() {
        let waited = Box::pin(async {
            tokio::select! {
                biased;
                slots = served.limiter.start(&deliveries.slots, 1) => Ok(Some(slots)),
                () = deliveries.run.stop.cancelled() => Ok(None),
                () = leased.overdue() => Ok(None),
                () = leased.lease.over() => Err(End::LeaseLost),
            }
        });
        slots = match waited.await {
            Ok(slots) => slots,
            Err(end) => return end,
        };
    }
    let Some(slots) = slots.filter(|_| !deliveries.run.stop.is_cancelled()) else {
        return End::Verdict(leased.release());
    };
    let now = slots.began;
    if leased.lease.is_over_at(now) {
        return End::LeaseLost;
    }
    let headers = match leased.check() {
        Ok(headers) => headers,
        Err(verdict) => return End::Verdict(verdict),
    };
    let Some(admitted) = served.availability.admit(now, leased.row.has_hung()) else {
        return End::Verdict(leased.release());
    };
    if let Err(verdict) = leased.open_payload(served, &admitted) {
        return End::Verdict(verdict);
    }
    let span = delivery_span(
        &deliveries.run.setup.config,
        served,
        leased.row.id,
        leased.row.attempts,
    );
    let delay = leased.row.due_at.since(leased.row.created_at);
    let trace = trace_context::adopt(&span, &headers, delay);
    // A disabled span would still call into the `log` crate each time it is entered and exited.
    let entered = if span.is_disabled() {
        Span::none()
    } else {
        span.clone()
    };
    let delivery = leased.begins(claimed_at, now, headers, true);
    let cancelled = delivery.clone();

    // Decoding also runs user code: `Deserialize`, the validation rules and `FromRef`.
    let started = std::panic::catch_unwind(AssertUnwindSafe(|| {
        let stored = Stored {
            topic: served.topic,
            version: served.version,
            payload: &leased.row.payload,
        };
        entered.in_scope(|| {
            start(
                stored,
                delivery,
                deliveries.run.setup.state.of(served.module),
            )
        })
    }));
    let ended =
        match started {
            Err(panic) => Ended::Panicked(panic),
            Ok(Err(undecodable)) => {
                let verdict = leased.undecodable(&undecodable);
                return judged(&span, &leased.lease, verdict);
            }
            Ok(Ok(handler)) => {
                let handler = deliveries.run.setup.config.hooks.around_one(
                    served.handler,
                    &cancelled,
                    handler,
                );
                let _handling = meter::Handling::begin(served.display_name);
                let _call = deliveries.reporter.tallies.call(
                    served.display_name,
                    now,
                    leased.delay(now - claimed_at),
                );
                called(
                    deliveries,
                    trace.around(handler),
                    &leased.lease,
                    served.timeout,
                    &cancelled,
                )
                .instrument(entered)
                .await
            }
        };
    let failed = match ended {
        Ended::Finished(outcome) => {
            let verdict = deliveries.judge(served, leased, &admitted, outcome, random);
            if served.availability.is_unavailable() {
                Box::pin(deliveries.report_outage(served)).await;
            }
            return judged(&span, &leased.lease, verdict);
        }
        Ended::Panicked(panic) => deliveries.reporter.panicked(served.display_name, panic),
        Ended::TimedOut(after) => Failed::timed_out(after),
        Ended::LeaseLost => return End::LeaseLost,
        Ended::Killed => return judged(&span, &leased.lease, leased.interrupted()),
    };
    let verdict = deliveries.failed(served, leased, &failed, random());
    judged(&span, &leased.lease, verdict)
}

/// Ends a delivery with this verdict, and records any error on its span.
fn judged(span: &Span, lease: &Lease, verdict: Verdict) -> End {
    record_failure(span, &verdict, lease);
    End::Verdict(verdict)
}

enum Ended {
    Finished(Outcome),
    Panicked(Box<dyn std::any::Any + Send>),
    TimedOut(Duration),
    LeaseLost,
    Killed,
}

/// Runs the handler's future until it finishes or is interrupted. The cancellation token fires before the future is dropped, so that
/// tasks spawned by the handler are notified.
async fn called(
    deliveries: &Deliveries,
    handler: BoxFuture<'static, Outcome>,
    lease: &Lease,
    timeout: Option<Duration>,
    delivery: &Delivery,
) -> Ended {
    let mut handler = AssertUnwindSafe(handler).catch_unwind();
    let ended = tokio::select! {
        biased;
        finished = cause::scope(delivery.message_id(), &mut handler) => match finished {
            Ok(outcome) => Ended::Finished(outcome),
            Err(panic) => Ended::Panicked(panic),
        },
        // This future is allocated only if the handler does not finish on its first poll.
        ended = async { Box::pin(interrupted(deliveries, lease, timeout)).await } => ended,
    };
    if !matches!(ended, Ended::Finished(_)) {
        delivery.cancellation().cancel();
    }
    dropped(handler);
    ended
}

/// Waits until the handler has to be interrupted.
async fn interrupted(deliveries: &Deliveries, lease: &Lease, timeout: Option<Duration>) -> Ended {
    tokio::select! {
        biased;
        () = lease.over() => Ended::LeaseLost,
        after = out_of_time(timeout) => Ended::TimedOut(after),
        () = deliveries.kill.cancelled() => Ended::Killed,
    }
}
