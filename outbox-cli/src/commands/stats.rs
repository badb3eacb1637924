//! `outbox stats`.

mod causes;
mod hints;
mod prometheus;
mod tables;

use std::{
    io::{self, IsTerminal as _},
    time::Duration,
};

use outbox::operator::{Bottleneck, Paused, Stats};
use serde_json::json;

use crate::{
    args,
    database::Database,
    failure::Failure,
    show::{print, print_json, time},
};

pub(crate) async fn stats(database: &Database, args: &args::Stats) -> Result<(), Failure> {
    loop {
        let query = database.outbox.stats(&database.handle);
        let query = if args.exact { query.exact() } else { query };
        let stats = query.await?;
        if args.prometheus {
            return print(&prometheus::text(&stats));
        }
        if args.watch.is_some() && !args.json && io::stdout().is_terminal() {
            // Clears the terminal.
            print("\u{1b}[2J\u{1b}[H")?;
        }
        if args.json {
            print_json(&as_json(&stats))?;
        } else {
            print(&tables::text(&stats))?;
        }
        let Some(seconds) = args.watch else {
            return Ok(());
        };
        tokio::time::sleep(Duration::from_secs(seconds)).await;
    }
}

fn as_json(stats: &Stats) -> serde_json::Value {
    let routes = stats.routes.iter().map(|route| {
        json!({
            "topic": route.topic,
            "version": route.version,
            "due": route.due,
            "scheduled": route.scheduled,
            "processing": route.processing,
            "delivered": route.delivered,
            "dead": route.dead,
            "held_up_keys": route.blocked_keys,
            "failing": route.failing,
            "failing_since": route.failing_since.map(time),
            "last_error": route.last_error,
            "last_failed": route.last_failed,
            "postponed": route.postponed,
            "oldest_postponed_seconds": route.oldest_postponed.map(|age| age.as_secs_f64()),
            "last_postponed": route.last_postponed,
            "unavailable": route.unavailable.as_ref().map(|lacks| &lacks.why),
            "oldest_due_seconds": route.oldest_due.map(|age| age.as_secs_f64()),
            "unrouted": route.unrouted,
            "paused": route.paused,
        })
    });
    let relays = stats.relays.iter().map(|relay| {
        let routes = relay.routes.iter();
        let routes: Vec<_> = routes
            .map(|(topic, version)| json!({"topic": topic, "version": version}))
            .collect();
        json!({
            "id": relay.id,
            "name": relay.name(),
            "host": relay.host,
            "build": relay.build,
            "endpoints": relay.endpoints,
            "started_at": time(relay.started_at),
            "seen_seconds_ago": relay.seen.as_secs_f64(),
            "routes": routes,
        })
    });
    let rates = stats.activity.iter().map(|(topic, activity)| {
        json!({
            "topic": topic,
            "delivered_per_second": activity.delivered_per_hour as f64 / 3_600.0,
            "failed_per_second": activity.failed_per_hour as f64 / 3_600.0,
            "running": activity.running,
            "call_seconds": activity.call_time.as_secs_f64(),
            "slow": activity.bottleneck == Some(Bottleneck::SlowCalls),
            "rate_limited": activity.bottleneck == Some(Bottleneck::RateLimit),
        })
    });
    let sources = stats.sources.iter().map(|(name, source)| {
        json!({
            "name": name,
            "error": source.error,
            "gaps": source.gaps,
            "lost": source.lost,
            "last_gap": source.last_gap,
            "last_gap_at": source.last_gap_at.map(time),
        })
    });
    let pause = |paused: &Paused| {
        json!({
            "topic": paused.topic,
            "reason": paused.reason,
            "paused_at": time(paused.paused_at),
        })
    };
    let paused = stats.paused.iter().map(pause);
    json!({
        "routes": routes.collect::<Vec<_>>(),
        "rates": rates.collect::<Vec<_>>(),
        "relays": relays.collect::<Vec<_>>(),
        "sources": sources.collect::<Vec<_>>(),
        "paused": paused.collect::<Vec<_>>(),
        "all_paused": stats.all_paused.as_ref().map(pause),
        "environment": stats.environment,
        "counted_up_to": stats.limit,
    })
}
