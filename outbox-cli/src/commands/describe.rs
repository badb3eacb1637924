//! `outbox describe`, which writes the service file of a service without a Rust router.

use std::{collections::BTreeSet, path::PathBuf};

use outbox_contracts::{
    build::Build,
    schema::{Schema, Terms},
    service::{Entry, Reader, Service},
};
use serde_json::json;

#[cfg(not(feature = "relay"))]
use super::relay::read_routes;
use super::{output, schema_files};
#[cfg(feature = "relay")]
use crate::relay::read_routes;
use crate::{
    args::Describe,
    failure::Failure,
    show::{print, safe},
};

pub(super) fn describe(args: &Describe) -> Result<(), Failure> {
    let mut notes = BTreeSet::new();
    let handled = schemas(&args.handles, &mut notes)?;
    let mut build = Build::from(Service {
        name: args.name.clone(),
        publishes: schemas(&args.publishes, &mut notes)?,
        reads: handled
            .chunk_by(|one, next| one.topic == next.topic)
            .map(|versions| reader(&args.name, versions))
            .collect(),
    });
    build.routing.direct = !handled.is_empty();
    build.routing.external.extend(args.external.iter().cloned());
    if let Some(path) = &args.relay {
        let (mut relay, scheduled) = read_routes(path)?;
        relay.schemas = schemas(&args.relay_schemas, &mut notes)?;
        build
            .service
            .publishes
            .extend(scheduled.iter().map(|topic| tick(topic)));
        if build.service.publishes.is_empty()
            && args.outbox_of.is_empty()
            && relay.sources.is_empty()
        {
            return Err(Failure::Usage(format!(
                "no service publishes into the table of the relay in {}; name those services with --outbox-of, or this service's \
                 messages with --publishes",
                path.display()
            )));
        }
        relay
            .outbox_of
            .extend(args.outbox_of.iter().chain([&args.name]).cloned());
        build.routing.relay = Some(relay);
    }
    let text = build.to_json();
    Build::from_json(&text)
        .map_err(|why| Failure::Usage(format!("cannot describe the service: {why}")))?;
    let is_ours =
        |text: &str| Service::from_json(text).is_ok_and(|service| service.name == args.name);
    let outcome = output::save(&args.out, &text, args.check, |existing| {
        (!is_ours(existing)).then(|| format!("is not a service file of {}", args.name))
    })?;
    notes
        .iter()
        .chain([&outcome])
        .try_for_each(|line| print(&safe(line)))
}

/// Returns the schemas in the order of their topics and versions, and notes the rules that generated code does not enforce.
fn schemas(places: &[PathBuf], notes: &mut BTreeSet<String>) -> Result<Vec<Schema>, Failure> {
    let mut schemas = Vec::new();
    if places.is_empty() {
        return Ok(schemas);
    }
    for message in schema_files::read(places, &[])? {
        notes.extend(
            message
                .unchecked()
                .iter()
                .map(|rule| format!("not checked in {message}: {rule}")),
        );
        let files = Vec::from_iter(message.sources().iter().map(String::as_str)).join(", ");
        message
            .schema()
            .verify()
            .map_err(|why| Failure::Usage(format!("{files}: {why}")))?;
        schemas.push(message.schema().without_code());
    }
    Ok(schemas)
}

fn reader(service: &str, versions: &[Schema]) -> Reader {
    let entry = |name: &str| Entry {
        name: name.to_owned(),
        subscriber: None,
        converts: false,
        sends: None,
    };
    // The service stores no rows, so a key or an order in its schema has no effect.
    let without_terms = |schema: &Schema| Schema {
        terms: Some(Terms::default()),
        ..schema.clone()
    };
    Reader {
        topic: versions[0].topic.clone(),
        handlers: vec![entry(service)],
        sources: vec![entry("webhook or broker")],
        versions: versions.iter().map(without_terms).collect(),
        ..Reader::default()
    }
}

/// The message of a `[[schedule]]`.
fn tick(topic: &str) -> Schema {
    let payload = json!({
        "type": "object",
        "properties": { "at": { "type": "string", "format": "date-time" } },
        "required": ["at"],
    });
    Schema {
        terms: Some(Terms::default()),
        ..Schema::new(topic, 1, payload.clone(), payload)
    }
}
