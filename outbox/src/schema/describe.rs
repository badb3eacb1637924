//! Derives the contract of a message from its type.

use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind},
};

use outbox_contracts::{
    payload_text,
    schema::{self, Code, Custom, Expiry, Subject as _, Terms, Trace},
    service::Nested,
};
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::{Contract, declare, steps};
use crate::{message::MessageInfo, row::lane::Order};

/// How much a description records about custom code.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Current,
    /// As in the releases before `x-outbox-code`, whose files pass until they are accepted again. A message that uses a newer
    /// declaration has only the current form.
    Released,
}

/// Describes only the payload. Returns `None` for a message with `schema = false`.
pub(super) fn short(message: &MessageInfo) -> Option<Contract> {
    let schema = |settings: SchemaSettings| {
        super::defaults::only_constant(|| {
            Some((message.json_schema)(settings.clone().into_generator())?.to_value())
        })
    };
    let settings = SchemaSettings::draft2020_12;
    Some(Contract::new(
        message.topic,
        message.version,
        schema(settings().for_serialize())?,
        schema(settings().for_deserialize())?,
    ))
}

/// Adds what serde does and schemars does not record.
fn noted(short: Contract, message: &MessageInfo) -> Contract {
    let mut settings = SchemaSettings::draft2020_12();
    settings.untagged_enum_variant_titles = true;
    let annotated = |settings: SchemaSettings| {
        let is_written = settings.contract.is_serialize();
        let schema = declare::annotated(is_written, || {
            (message.json_schema)(settings.into_generator())
        });
        schema.map(schemars::Schema::to_value).unwrap_or_default()
    };
    short.noted(
        &annotated(settings.clone().for_serialize()),
        &annotated(settings.for_deserialize()),
    )
}

/// Describes the whole contract, and lists the nested types that may have custom code, although none was found. This decodes generated
/// payloads with the type.
pub(super) fn full(
    message: &MessageInfo,
    form: Form,
    is_for_service: bool,
) -> (Contract, Vec<Nested>) {
    let (mut terms, nested) = terms(message);
    let contract = match declare::collect(|| short(message)) {
        (None, _) => {
            terms.custom = Vec::from([Code::Deserialize, Code::Serialize].map(whole));
            of_any_payload(message.topic, message.version, terms)
        }
        (Some(short), types) if form == Form::Released && !types.has_payload => {
            return released(message, short, terms, nested);
        }
        (Some(short), types) => noted(short, message)
            .inspected(terms, message, &types.declarations, is_for_service)
            .derived(),
    };
    let uninspected = contract.uninspected();
    (contract, uninspected)
}

fn type_name(message: &MessageInfo) -> &'static str {
    message.lineage.path.rsplit("::").next().unwrap_or_default()
}

fn released(
    message: &MessageInfo,
    short: Contract,
    terms: Terms,
    nested: Vec<(String, String)>,
) -> (Contract, Vec<Nested>) {
    let trace = Trace::default();
    let is_traced = Cell::new(true);
    let decode = |payload: &Value| {
        let violated = message.decode(payload).ok()?;
        is_traced.set(message.trace(trace.of(payload)) && is_traced.get());
        Some(violated)
    };
    let mut contract = short.probed(terms, &decode, &|payload| message.rewrite(payload));
    let mut uninspected = trace.apply(&mut contract);
    uninspected.extend(nested);
    // If the type reads a payload from serde_json but not from the tracer, the trace lacks the rest of that payload.
    uninspected.extend((!is_traced.get()).then(|| (String::new(), type_name(message).to_owned())));
    let version = message.version;
    (
        contract,
        uninspected
            .into_iter()
            .map(|(field, name)| Nested {
                version,
                field,
                name,
            })
            .collect(),
    )
}

/// Describes every version that a message type reads, oldest first, and returns their uninspected types.
pub(super) fn versions(newest: MessageInfo, form: Form) -> (Vec<Contract>, Vec<Nested>) {
    let (mut last, mut uninspected) = full(&newest, form, true);
    let mut versions = vec![last.clone()];
    let mut message = newest;
    let mut may_reject = false;
    for lineage in newest.lineage.earlier() {
        let mut contract = match lineage.message() {
            Some(earlier) => {
                may_reject |= lineage.may_fail
                    || message.has_rules
                    || last
                        .terms
                        .iter()
                        .any(|terms| terms.custom.contains(&whole(Code::Validate)));
                message = earlier;
                let (contract, nested) = full(&message, form, true);
                uninspected.extend(nested);
                last = contract.clone();
                contract
            }
            None => {
                let proved = steps::prove(&message, &last, lineage.version)
                    .unwrap_or_else(|why| panic!("{why}"));
                may_reject |= !proved.cautions.is_empty();
                proved.schema.read_by_step()
            }
        };
        let custom = &mut contract.terms.get_or_insert_default().custom;
        custom.extend(may_reject.then(|| whole(Code::Conversion)));
        if form == Form::Current && !lineage.is_step {
            contract.record_function(schema::FROM, message.sample().as_ref(), &|payload| {
                let written = catch_unwind(AssertUnwindSafe(|| {
                    (newest.read)(lineage.version, &payload_text(payload))
                }));
                written.ok()?.ok()??.parse().ok()
            });
        }
        versions.insert(0, contract);
    }
    (versions, uninspected)
}

pub(super) fn of_any_payload(topic: &str, version: u32, terms: Terms) -> Contract {
    Contract {
        terms: Some(terms),
        ..Contract::new(topic, version, json!({}), json!({}))
    }
}

fn whole(kind: Code) -> Custom {
    Custom {
        field: String::new(),
        kind,
    }
}

/// Also returns the path and the name of each nested type that the message's attributes hide from a [`Trace`].
fn terms(message: &MessageInfo) -> (Terms, Vec<(String, String)>) {
    let mut declared: serde_json::Map<_, _> =
        serde_json::from_str(message.terms).expect("the macro writes an object");
    let nested = declared
        .remove("nested")
        .map_or(Ok(Vec::new()), serde_json::from_value);
    let order = message.lineage.order;
    let group = message.lineage.group;
    let mut terms = Terms {
        ordered: message.is_ordered.then(|| schema::Order {
            pass: order == Order::Pass,
            group: (!group.is_empty()).then(|| group.to_owned()),
        }),
        expires: message.expires.map(|expires| Expiry {
            after_ms: expires.millis(),
            delete: expires.deletes,
        }),
        sealed: message.lineage.needs_seal,
        subscribers: message.subscribers,
        ..serde_json::from_value(declared.into()).expect("the macro writes valid terms")
    };
    terms.key.sort();
    terms.tenant.sort();
    (terms, nested.expect("the macro writes pairs"))
}
