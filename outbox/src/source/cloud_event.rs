//! Reads a record as a CloudEvent, in binary or structured mode.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use uuid::Uuid;

use super::{
    body::scalar,
    field::members,
    headers::{Headers, after},
    record::Bytes,
};

/// The attributes that become parts of the message, or describe only the record.
const CONSUMED: [&str; 8] = [
    "datacontenttype",
    "dataversion",
    "id",
    "partitionkey",
    "specversion",
    "traceparent",
    "tracestate",
    "type",
];

/// A record as a CloudEvent. It has no attributes if it is not one.
#[derive(Default)]
pub(super) struct CloudEvent {
    attributes: BTreeMap<String, Bytes>,
    /// Set in structured mode, where the body contains the attributes and possibly data.
    pub(super) data: Option<Result<Option<Bytes>, String>>,
}

impl CloudEvent {
    pub(super) fn of(headers: &Headers<'_>, body: Option<&Bytes>) -> Self {
        let attributes = headers.attributes();
        let binary = attributes.contains_key("specversion").then_some(Self {
            attributes,
            data: None,
        });
        let content_type = headers.get("content-type");
        let says_structured = content_type
            .as_ref()
            .and_then(|kind| after(kind.text()?, "application/cloudevents"))
            .is_some();
        // Not every broker has a content type. Our own sinks never use structured mode, whatever their payloads look like.
        let body =
            body.filter(|_| (binary.is_none() || says_structured) && !headers.is_from_sink());
        body.and_then(Bytes::text)
            .and_then(Self::structured)
            .or(binary)
            .unwrap_or_default()
    }

    fn structured(body: &str) -> Option<Self> {
        let mut members = body.contains("\"specversion\"").then(|| members(body))??;
        if !["specversion", "source", "type"]
            .iter()
            .all(|name| members.contains_key(*name))
        {
            return None;
        }
        let data = members.remove("data").map(|data| Bytes::new(data.get()));
        let attributes = members.into_iter().filter_map(|(name, json)| {
            let value = match serde_json::from_str(json.get()).ok()? {
                Value::Bool(_) | Value::Number(_) => Bytes::new(json.get()),
                value => scalar(&value)?,
            };
            Some((name, value))
        });
        let mut attributes: BTreeMap<_, _> = attributes.collect();
        let data = match attributes.remove("data_base64").filter(|_| data.is_none()) {
            Some(base64) => match STANDARD.decode(base64.as_slice()) {
                Ok(bytes) => Ok(Some(Bytes::new(bytes))),
                Err(_) => Err("its `data_base64` is not base64".to_owned()),
            },
            None => Ok(data),
        };
        Some(Self {
            attributes,
            data: Some(data),
        })
    }

    pub(super) fn is_event(&self) -> bool {
        !self.attributes.is_empty()
    }

    pub(super) fn get(&self, name: &str) -> Option<Bytes> {
        self.attributes.get(name).cloned()
    }

    /// An event's id is unique only together with its source, unless it is a UUID.
    pub(super) fn id(&self) -> Option<Bytes> {
        let id = self.get("id").filter(|id| !id.as_slice().is_empty())?;
        Some(match self.get("source") {
            Some(source) if Uuid::try_parse_ascii(id.as_slice()).is_err() => {
                Bytes::new([source.as_slice(), b" ", id.as_slice()].concat())
            }
            _ => id,
        })
    }

    /// Whether the id is a position in MySQL's binary log, which Debezium gives to all rows of one statement.
    pub(super) fn has_binlog_id(&self) -> bool {
        let id = self.attributes.get("id").and_then(Bytes::text);
        id.is_some_and(|id| id.contains(";file:") && id.contains(";pos:"))
    }

    /// The remaining attributes, such as `subject` and extensions, with their names as headers.
    pub(super) fn metadata(&self) -> impl Iterator<Item = (String, &Bytes)> {
        let remaining = self
            .attributes
            .iter()
            .filter(|(name, _)| !CONSUMED.contains(&name.as_str()));
        remaining.map(|(name, value)| (format!("ce-{name}"), value))
    }
}
