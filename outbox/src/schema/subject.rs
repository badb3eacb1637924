//! Runs a message type's code on generated payloads. A panic in that code counts as a rejection.

use std::panic::{AssertUnwindSafe, catch_unwind};

use outbox_contracts::{
    payload_text,
    schema::{Subject, Tracer},
};
use serde_json::Value;

use crate::message::MessageInfo;

impl Subject for MessageInfo {
    fn decode(&self, payload: &Value) -> Result<Vec<String>, String> {
        let rules = run(self.probe, payload)
            .ok_or("the type panicked")?
            .map_err(|error| error.to_string())?;
        let invalid = rules.err();
        Ok(invalid
            .iter()
            .flat_map(|invalid| invalid.fields())
            .map(|(_, reason)| reason.to_owned())
            .collect())
    }

    fn rewrite(&self, payload: &Value) -> Option<Value> {
        run(self.rewrite, payload)??.parse().ok()
    }

    fn read_back(&self, payload: &Value) -> Result<(), String> {
        let written = run(self.rewrite, payload).flatten();
        let read =
            written.and_then(|text| catch_unwind(AssertUnwindSafe(|| (self.probe)(&text))).ok());
        read.map_or(Ok(()), |read| {
            read.map(drop).map_err(|error| error.to_string())
        })
    }

    fn trace(&self, tracer: Tracer<'_>) -> bool {
        catch_unwind(AssertUnwindSafe(|| (self.trace)(tracer))).unwrap_or(false)
    }

    fn is_valid(&self, payload: &Value) -> bool {
        run(self.is_valid, payload).unwrap_or(false)
    }

    fn key_and_tenant(&self, payload: &Value) -> Option<(Option<String>, Option<String>)> {
        Some(run(self.key_and_tenant, payload)??.into())
    }

    fn sample(&self) -> Option<Value> {
        sample(self, self.version)
    }
}

/// The committed sample of a version.
pub(super) fn sample(message: &MessageInfo, version: u32) -> Option<Value> {
    super::steps::sample(message, version)?.parse().ok()
}

fn run<T>(code: fn(&str) -> T, payload: &Value) -> Option<T> {
    catch_unwind(|| code(&payload_text(payload))).ok()
}
