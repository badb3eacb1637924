//! Derives the contract of a message from its type.

use std::panic::{AssertUnwindSafe, catch_unwind};

use outbox_contracts::schema::{self, Code, Custom, Expiry, Terms};
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::Contract;
use crate::{lane::Order, message::MessageInfo};

/// Describes only the payload. Returns `None` for a message with `schema = false`.
pub(super) fn short(message: &MessageInfo) -> Option<Contract> {
    let schema = |settings: SchemaSettings| {
        Some((message.json_schema)(settings.into_generator())?.to_value())
    };
    let settings = SchemaSettings::draft2020_12;
    Some(Contract::new(
        message.topic,
        message.version,
        schema(settings().for_serialize())?,
        schema(settings().for_deserialize())?,
    ))
}

/// Describes the whole contract. This decodes generated payloads with the type.
pub(super) fn full(message: &MessageInfo) -> Contract {
    let mut terms = terms(message);
    let Some(short) = short(message) else {
        terms.custom = Vec::from([Code::Deserialize, Code::Serialize].map(whole));
        return of_any_payload(message.topic, message.version, terms);
    };
    let decode = |payload: &Value| {
        let rules =
            catch_unwind(AssertUnwindSafe(|| (message.probe)(&payload.to_string()))).ok()??;
        Some(
            rules
                .err()
                .iter()
                .flat_map(|invalid| invalid.fields())
                .map(|(_, reason)| reason.to_owned())
                .collect(),
        )
    };
    let rewrite = |payload: &str| {
        serde_json::from_str(&catch_unwind(|| (message.rewrite)(payload)).ok()??).ok()
    };
    short.probed(terms, &decode, &rewrite)
}

/// Describes every version that a message type reads, oldest first.
pub(super) fn versions(newest: MessageInfo) -> Vec<Contract> {
    let mut versions = Vec::new();
    let mut is_validated_again = false;
    for message in std::iter::successors(Some(newest), |message| message.lineage.earlier_message())
    {
        let mut contract = full(&message);
        let custom = &mut contract.terms.get_or_insert_default().custom;
        custom.extend(is_validated_again.then(|| whole(Code::Conversion)));
        is_validated_again |=
            message.has_rules || terms(&message).custom.contains(&whole(Code::Validate));
        versions.insert(0, contract);
    }
    versions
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

fn terms(message: &MessageInfo) -> Terms {
    let (order, group) = (message.lineage.order, message.lineage.group);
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
        ..serde_json::from_str(message.terms).expect("the macro writes valid terms")
    };
    terms.key.sort();
    terms.tenant.sort();
    terms
}
