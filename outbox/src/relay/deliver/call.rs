//! Calls a sink or a batch handler with messages of one topic. One call produces an outcome for each message.

use std::{
    any::Any, collections::HashSet, panic::AssertUnwindSafe, pin::pin, sync::Arc, time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::{sync::mpsc, time::Instant};
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

use super::{
    Deliveries,
    batches::grouped,
    rows::{CallRows, Joining},
    secrets::Secrets,
    span::{batch_span, forward_span},
    user_code::out_of_time,
};
use crate::{
    decode::Undecodable,
    handler::{Answer, CallItem, Failed, Outcome, Reply},
    meter,
    publish::trace_context,
    relay::{
        scheduler::{availability::Admitted, breaker::Running},
        setup::served::Served,
        support::{dropped, spawn_tracked},
    },
    router::Callee,
};

/// How a call ended.
enum Ended {
    /// The callee returned, and has answered for or dropped every message.
    Returned,
    Panicked(Box<dyn Any + Send>),
    TimedOut(Duration),
    LeaseLost,
    /// The relay's grace period has ended.
    Killed,
}

/// Spawns the calls that deliver these rows, which all belong to one route.
pub(crate) fn spawn(
    tasks: &TaskTracker,
    served: &Served,
    callee: Callee,
    rows: impl IntoIterator<Item = Joining>,
) {
    for rows in grouped(served, rows) {
        spawn_tracked(tasks, async move {
            let breaks = Arc::clone(&rows[0].leased.setup().breaks);
            breaks.between_polls(pin!(call(rows, callee))).await;
        });
    }
}

async fn call(rows: Vec<Joining>, callee: Callee) {
    let Some(Joining { leased: first, .. }) = rows.first() else {
        return;
    };
    let deliveries = Arc::clone(&first.deliveries);
    let route = first.route;
    let attempt = first.row.attempts;
    let served = &deliveries.run.setup.served[route];
    let hangs = first.is_limited().then_some(first.hangs);
    let mut overdue = pin!(first.overdue());
    let mut rows = CallRows::new(rows);
    let messages = rows.keep(|row| row.leased.expired().map_or(Ok(()), Err));
    if messages == 0 {
        return;
    }
    let _allowed = match hangs {
        Some(hangs) => match deliveries.admit_marked(served, hangs).await {
            None => return rows.settle_all(|leased| leased.put_off()),
            allowed => allowed,
        },
        None => None,
    };
    let messages = u32::try_from(messages).unwrap_or(u32::MAX);
    let start = served.limiter.start(&deliveries.slots, messages);
    tokio::pin!(start);
    let _slots = loop {
        tokio::select! {
            biased;
            () = deliveries.run.stop.cancelled() => return rows.release_all(),
            slots = &mut start => break slots,
            () = &mut overdue => return rows.release_all(),
            () = rows.lease_over() => {
                if !rows.drop_over() {
                    return;
                }
            }
        }
    };
    if !rows.drop_over() {
        return;
    }
    rows.keep(|row| row.leased.check().map(|headers| row.headers = headers));
    let Some(first) = rows.all.iter().position(Option::is_some) else {
        return;
    };
    let now = Instant::now();
    let delay = rows.all[first]
        .as_ref()
        .map(|row| row.leased.delay(now - row.claimed_at));
    let has_hung = rows.all[first]
        .as_ref()
        .is_some_and(|row| row.leased.row.has_hung());
    let Some(admitted) = served.availability.admit(now, has_hung) else {
        return rows.release_all();
    };
    if admitted.is_trial() {
        // A trial uses a single message.
        for number in first + 1..rows.all.len() {
            rows.settle(number, |leased| leased.release());
        }
    }
    let running = match pass_breaker(&deliveries, served, &rows).await {
        Ok(running) => running,
        Err(why) => {
            return rows.settle_all(|leased| {
                let delay = served.availability.refused(&admitted);
                deliveries.postponed(served, leased, delay, why.clone())
            });
        }
    };
    let (answers, mut answered) = mpsc::unbounded_channel();
    let messages = examined(&deliveries, &mut rows, callee, &admitted, &answers);
    // The channel closes when every message has been answered or dropped.
    drop(answers);
    if messages.is_empty() {
        return;
    }
    let span = match callee {
        Callee::Handler(_) => batch_span(
            &deliveries.run.setup.config,
            served,
            attempt,
            messages.len(),
        ),
        Callee::Sink(_) => forward_span(&deliveries.run.setup.config, served, messages.len()),
    };
    for message in &messages {
        trace_context::link(&span, message.delivery.published_headers());
    }
    rows.span = span.clone();
    let is_alone = messages.len() == 1;
    let handled = Vec::from_iter(messages.iter().map(|message| message.delivery.message_id()));
    let call = std::panic::catch_unwind(AssertUnwindSafe(|| {
        let hooks = &deliveries.run.setup.config.hooks;
        let state = deliveries.run.setup.state.of(served.module);
        span.in_scope(|| match callee {
            Callee::Handler(start) => {
                hooks.around_batch(served.handler, messages, |messages| start(messages, state))
            }
            Callee::Sink(exit) => exit.start(messages, state),
        })
    }));
    let ended = match call {
        Ok(call) => {
            let _handling = meter::Handling::begin(served.display_name);
            let _call = deliveries.reporter.tallies.call(
                served.display_name,
                now,
                delay.unwrap_or_default(),
            );
            called(
                &deliveries,
                served,
                Box::pin(crate::cause::batch_scope(handled, call)),
                &mut rows,
                &admitted,
                &mut answered,
            )
            .instrument(span)
            .await
        }
        Err(panic) => Ended::Panicked(panic),
    };
    // Process the answers that arrived just before the call ended.
    while let Ok(answer) = answered.try_recv() {
        record_answer(&deliveries, served, &mut rows, &admitted, answer);
    }
    // The breaker must know that the call has hung before its messages can be claimed again.
    drop(running);
    deliveries.report_outage(served).await;
    if let (Ended::TimedOut(after), Callee::Sink(_)) = (&ended, callee) {
        let answered: HashSet<_> = rows.ambiguous.iter().map(|(number, _)| *number).collect();
        for number in (0..rows.all.len()).filter(|number| !answered.contains(number)) {
            let reply = Reply::Silence(format!("the sink did not answer within {after:?}"));
            record_answer(
                &deliveries,
                served,
                &mut rows,
                &admitted,
                Answer { number, reply },
            );
        }
    }
    for answer in std::mem::take(&mut rows.ambiguous) {
        deliveries.settle_ambiguous(served, &mut rows, &admitted, answer, is_alone);
    }
    let failed = match ended {
        Ended::Returned => Failed::retry("the sink did not answer for this message".to_owned()),
        Ended::Panicked(panic) => deliveries.reporter.panicked(served.display_name, panic),
        Ended::TimedOut(after) => Failed::timed_out(after),
        Ended::LeaseLost => return,
        Ended::Killed => return rows.settle_all(|leased| leased.interrupted()),
    };
    let chance = rows.chance;
    rows.settle_all(|leased| deliveries.failed(served, leased, &failed, chance));
}

/// Asks the breaker, if this is a call of a sink.
async fn pass_breaker<'d>(
    deliveries: &'d Deliveries,
    served: &Served,
    rows: &CallRows,
) -> Result<Option<Running<'d>>, String> {
    let Some(target) = served.target() else {
        return Ok(None);
    };
    let Deliveries {
        slots, in_flight, ..
    } = deliveries;
    let messages = rows.all.iter().flatten().count();
    let room = || slots.room(in_flight.capacity());
    slots.breaker.admit(target, messages, room).await.map(Some)
}

/// Builds the messages for the call, and settles the rows that can't be delivered.
fn examined(
    deliveries: &Deliveries,
    rows: &mut CallRows,
    callee: Callee,
    admitted: &Admitted,
    answers: &mpsc::UnboundedSender<Answer>,
) -> Vec<CallItem> {
    let mut messages = Vec::with_capacity(rows.all.len());
    let now = Instant::now();
    for number in 0..rows.all.len() {
        let Some(Joining {
            leased,
            claimed_at,
            headers,
            delivery: of_handler,
            ..
        }) = &mut rows.all[number]
        else {
            continue;
        };
        let served = &deliveries.run.setup.served[leased.route];
        if let Err(verdict) = leased.open_payload(served, admitted) {
            rows.settle(number, |_| verdict);
            continue;
        }
        let version = match examine(callee, served.version, &mut leased.row.payload) {
            Ok(version) => version,
            Err(text) => {
                rows.settle(number, |leased| leased.undecodable(&text));
                continue;
            }
        };
        let is_handler = matches!(callee, Callee::Handler(_));
        let delivery = leased.begins(*claimed_at, now, std::mem::take(headers), is_handler);
        *of_handler = is_handler.then(|| delivery.clone());
        messages.push(CallItem {
            delivery,
            version,
            payload: std::mem::take(&mut leased.row.payload),
            number,
            answers: answers.clone(),
        });
    }
    share_secrets(rows, &messages);
    messages
}

/// An error of the call can quote the payload of any of its messages.
fn share_secrets(rows: &mut CallRows, messages: &[CallItem]) {
    let was_sealed = |message: &&CallItem| {
        rows.all[message.number]
            .as_ref()
            .is_some_and(|row| row.leased.was_sealed)
    };
    let payloads = Vec::from_iter(
        messages
            .iter()
            .filter(was_sealed)
            .map(|message| message.payload.clone()),
    );
    if !payloads.is_empty() {
        let secrets = Arc::new(Secrets::new(payloads));
        for row in rows.all.iter_mut().flatten() {
            row.leased.secrets = Some(Arc::clone(&secrets));
        }
    }
}

/// Checks that a message decodes before it goes to a sink, and converts it if the forward is pinned. Returns the payload's version. A
/// handler decodes its messages itself.
fn examine(callee: Callee, version: u32, payload: &mut String) -> Result<u32, Undecodable> {
    let Callee::Sink(exit) = callee else {
        return Ok(version);
    };
    // This runs user code: `Deserialize`, the validation rules and the functions of steps.
    let examine = || {
        (exit.examine)(version, payload)?;
        exit.pin
            .map_or(Ok(version), |pin| pin.convert(version, payload))
    };
    match std::panic::catch_unwind(AssertUnwindSafe(examine)) {
        Ok(decoded) => decoded,
        Err(panic) => {
            let text = Failed::panicked(&*panic).text;
            dropped(panic);
            Err(Undecodable::with_detail(
                "decoding the payload panicked",
                text,
            ))
        }
    }
}

/// Runs a call until it finishes or is interrupted, and settles each message as its answer arrives.
async fn called(
    deliveries: &Deliveries,
    served: &Served,
    call: BoxFuture<'static, ()>,
    rows: &mut CallRows,
    admitted: &Admitted,
    answered: &mut mpsc::UnboundedReceiver<Answer>,
) -> Ended {
    let mut call = AssertUnwindSafe(call).catch_unwind();
    let out_of_time = out_of_time(served.timeout);
    tokio::pin!(out_of_time);
    // A task that the sink spawned may answer after the sink has returned.
    let mut has_returned = false;
    let mut all_answered = false;
    let ended = loop {
        if has_returned && all_answered {
            break Ended::Returned;
        }
        tokio::select! {
            biased;
            answer = answered.recv(), if !all_answered => match answer {
                Some(answer) => record_answer(deliveries, served, rows, admitted, answer),
                None => all_answered = true,
            },
            result = &mut call, if !has_returned => match result {
                Ok(()) => has_returned = true,
                Err(panic) => break Ended::Panicked(panic),
            },
            () = rows.lease_over() => {
                if !rows.drop_over() {
                    break Ended::LeaseLost;
                }
            }
            after = &mut out_of_time => break Ended::TimedOut(after),
            () = deliveries.kill.cancelled() => break Ended::Killed,
        }
    };
    if !matches!(ended, Ended::Returned) {
        rows.cancel();
    }
    dropped(call);
    ended
}

fn record_answer(
    deliveries: &Deliveries,
    served: &Served,
    rows: &mut CallRows,
    admitted: &Admitted,
    Answer { number, reply }: Answer,
) {
    if let Some(target) = served.target() {
        let breaker = &deliveries.slots.breaker;
        // Other messages are postponed with this text, so it must not quote this one's sealed payload.
        let failed = |why: &str| {
            if let Some(row) = &rows.all[number] {
                breaker.failed(target, row.leased.error_text(why, None).stored());
            }
        };
        match &reply {
            Reply::Silence(why) => failed(why),
            Reply::Handled(Outcome(Err(error))) if error.is_unavailable => failed(&error.text),
            Reply::Handled(_) | Reply::Ambiguous(_) => breaker.answered(target),
            Reply::Undecodable(_) | Reply::Panicked(_) => {}
        }
    }
    let chance = rows.chance;
    match reply {
        Reply::Handled(outcome) => {
            if !matches!(&outcome.0, Err(failed) if failed.is_unavailable) {
                served.availability.heard();
            }
            rows.settle(number, |leased| {
                deliveries.judge(served, leased, admitted, outcome, || chance)
            });
        }
        Reply::Undecodable(why) => {
            rows.settle(number, |leased| leased.undecodable(&why));
        }
        Reply::Panicked(panic) => {
            let failed = deliveries.reporter.panicked(served.display_name, panic);
            rows.settle(number, |leased| {
                deliveries.failed(served, leased, &failed, chance)
            });
        }
        // The broker answered for other messages in the meantime, so the silence counts against this one. A trial may have been sent
        // just before the broker recovered, so its silence says nothing.
        Reply::Silence(why)
            if !admitted.is_trial() && served.availability.heard_during(admitted) =>
        {
            let failed = Failed::retry(why);
            rows.settle(number, |leased| {
                deliveries.failed(served, leased, &failed, chance)
            });
        }
        Reply::Silence(why) => rows.ambiguous.push((number, Failed::retry(why))),
        Reply::Ambiguous(failed) => rows.ambiguous.push((number, failed)),
    }
}
