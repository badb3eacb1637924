//! `outbox services`.

use std::collections::BTreeSet;

use outbox::operator::{LiveRelay, ServiceEntry, ServiceRole};
use serde_json::json;

use super::topics;
use crate::{
    args::Services,
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{print, print_json, table, tell, word},
};

pub(crate) async fn services(database: &Database, args: &Services) -> Result<(), Failure> {
    let relays = topics::pauses(database).await?.relays;
    if let Some(service) = &args.forget {
        return forget(
            database,
            service,
            args.topics.as_deref().unwrap_or("*"),
            &relays,
        )
        .await;
    }
    let entries = database.outbox.services(&database.handle).await?;
    let running = |entry: &ServiceEntry| {
        relays
            .iter()
            .filter(|relay| relay.is_named(&entry.service))
            .count()
    };
    if args.json {
        let listed = entries.iter().map(|entry| {
            json!({
                "service": entry.service,
                "relays": running(entry),
                "role": entry.role,
                "topic": entry.topic,
                "subscriber": entry.subscriber,
                "code": entry.code,
                "shares_with": entry.shares_with,
                "except": entry.except,
            })
        });
        return print_json(&listed.collect());
    }
    if entries.is_empty() {
        return print("no service has started a relay on these tables");
    }
    let rows = entries.iter().map(|entry| {
        let role = if entry.role == ServiceRole::Receive {
            "receives"
        } else {
            "delivers"
        };
        let mut topic = entry.queue().trim_end_matches('@').to_owned();
        if !entry.except.is_empty() {
            topic = format!("{topic} except {}", entry.except.join(", "));
        }
        vec![
            entry.service.clone(),
            running(entry).to_string(),
            role.to_owned(),
            topic,
            entry.code.clone(),
            entry.shares_with.join(", "),
        ]
    });
    print(&table(
        &["SERVICE", "RELAYS", "ROLE", "TOPIC", "CODE", "SHARES WITH"],
        rows,
    ))
}

async fn forget(
    database: &Database,
    service: &str,
    topics: &str,
    relays: &[LiveRelay],
) -> Result<(), Failure> {
    let Database { outbox, handle, .. } = database;
    let subscribers = outbox.subscribers(handle).await?;
    let before = outbox.services(handle).await?;
    let gone = outbox.forget_service(handle, service, topics).await?;
    let name = word(service);
    if gone.is_empty() {
        return Err(Failure::Nothing(format!(
            "no topic of a service {name} matches {}; `{OUTBOX} services` lists them",
            word(topics)
        )));
    }
    let queues = |entries: &[ServiceEntry], is_gone: bool| -> BTreeSet<String> {
        let entries = entries
            .iter()
            .filter(|entry| entry.role == ServiceRole::Deliver && gone.contains(entry) == is_gone);
        entries.map(ServiceEntry::queue).collect()
    };
    let topics = BTreeSet::from_iter(gone.iter().map(|entry| &*entry.topic));
    print(&format!(
        "{name} is forgotten for {}",
        Vec::from_iter(topics).join(", ")
    ))?;
    for queue in queues(&before, true).difference(&queues(&before, false)) {
        if subscribers
            .iter()
            .any(|subscriber| subscriber.place == *queue)
        {
            tell(&format!(
                "{queue} has no service now, and still gets copies; to end that, run `{OUTBOX} unsubscribe {queue}`"
            ));
        }
    }
    let endpoints = relays
        .iter()
        .filter(|relay| relay.is_named(service))
        .flat_map(|relay| &relay.endpoints);
    if endpoints
        .into_iter()
        .any(|endpoint| gone.iter().any(|entry| entry.topic == endpoint.topic))
    {
        tell(&format!(
            "a relay of {name} still serves these topics, and records them again when it restarts"
        ));
    }
    Ok(())
}
