//! Finds the router entries that would receive a row, and reads its payload with each of them.

use std::{borrow::Cow, cell::LazyCell, collections::HashMap};

use super::caught;
use crate::{
    Outbox,
    decode::Undecodable,
    router::{AnyEntry, Callee, Work},
    row::{lane::Order, route::Route},
    seal::{self, Sealer},
    store::ScannedRow,
};

const PANICKED: &str = "decoding, validating or converting the payload panicked";
const NOT_ORDERED: &str =
    "the message is ordered, but this build does not serve its topic in order";
const NO_TENANTS: &str = "the message has a tenant, but this build declares none; \
    call `.tenants(topic)` on the relay and on the rehearsal";

/// The reason why a row did not pass.
#[derive(Clone)]
pub(super) enum Problem {
    /// A relay would fail on the row, or would never claim it.
    Fails(String),
    /// The rehearsal can't tell whether the row would fail.
    Unread(String),
}

/// A problem, with the name of the subscriber that has it.
pub(super) type Finding<'r> = (Option<&'r str>, Problem);

/// The handlers and forwards of a router, with the settings that affect which rows they can read.
pub(super) struct Readers<'a> {
    by_topic: HashMap<&'static str, Vec<&'a AnyEntry>>,
    seal: Option<&'a Sealer>,
    tenants: &'a [String],
}

impl<'a> Readers<'a> {
    pub(super) fn new(entries: &'a [AnyEntry], outbox: &'a Outbox, tenants: &'a [String]) -> Self {
        let mut by_topic = HashMap::<_, Vec<_>>::new();
        for entry in entries {
            by_topic.entry(entry.info.topic).or_default().push(entry);
        }
        Self {
            by_topic,
            seal: outbox.settings().seal.as_ref(),
            tenants,
        }
    }

    /// Returns nothing if the row passes. A row that has not been fanned out is examined for every subscriber of its topic.
    pub(super) fn examine<'r>(&self, row: &'r ScannedRow) -> Vec<Finding<'r>> {
        let owner = row.route.queue.name();
        let unserved = |part: &str| {
            let reason = format!("the router has no handler or forward for this {part}");
            vec![(
                owner.filter(|name| !name.is_empty()),
                Problem::Unread(reason),
            )]
        };
        let Some(entries) = self.by_topic.get(row.route.queue.topic.as_str()) else {
            return unserved("topic");
        };
        let receives = |entry: &&AnyEntry| {
            owner.is_none_or(|name| name == entry.info.subscriber.unwrap_or_default())
        };
        if !entries.iter().any(receives) {
            return unserved("subscriber");
        }
        let payload = LazyCell::new(|| self.open(row));
        let examine = |entry: &AnyEntry| {
            // This comes first, because a version that the entry does not read is a failure even if the row's key is missing.
            self.check_route(entry, &row.route)
                .map_err(Problem::Fails)?;
            let payload = payload.as_deref().map_err(Problem::clone)?;
            caught(|| read(entry, row.route.variant.number(), payload))
                .unwrap_or_else(|| Err(PANICKED.to_owned()))
                .map_err(Problem::Fails)
        };
        let receivers = entries.iter().copied().filter(receives);
        receivers
            .filter_map(|entry| Some((entry.info.subscriber, examine(entry).err()?)))
            .collect()
    }

    /// Fails if a relay would never pass the rows of this route to the entry.
    fn check_route(&self, entry: &AnyEntry, route: &Route<String>) -> Result<(), String> {
        let version = route.variant.number();
        let lineage = &entry.info.lineage;
        if !entry.versions().contains(&version) {
            return Err(Undecodable::of_version(version).to_string());
        }
        // The holder of a lane also takes the rows without a lane, whatever their tenants.
        if entry.info.order != Order::None {
            return Ok(());
        }
        // If an earlier version was ordered, the relay takes the rows out of their lanes.
        if route.lane.is_some() && !lineage.has_order() {
            return Err(NOT_ORDERED.to_owned());
        }
        if route.variant.share != 0
            && !lineage.has_tenants()
            && !self.tenants.contains(&route.queue.topic)
        {
            return Err(NO_TENANTS.to_owned());
        }
        Ok(())
    }

    /// Returns the row's JSON, which is decrypted if the row is sealed.
    fn open<'r>(&self, row: &'r ScannedRow) -> Result<Cow<'r, str>, Problem> {
        let Some(payload) = &row.payload else {
            return Err(Problem::Fails("the payload is not UTF-8".to_owned()));
        };
        // An operator's correction may have replaced a sealed payload by a clear one.
        if !row.route.variant.sealed || !seal::looks_sealed(payload) {
            return Ok(Cow::Borrowed(payload));
        }
        match seal::open(self.seal, &row.route.queue.topic, payload) {
            Ok(opened) => Ok(Cow::Owned(opened)),
            Err(error) if error.is_missing_key => Err(Problem::Unread(error.to_string())),
            Err(error) => Err(Problem::Fails(error.to_string())),
        }
    }
}

/// Takes the steps that a delivery takes before it calls the entry's handler or sink.
fn read(entry: &AnyEntry, version: u32, payload: &str) -> Result<(), String> {
    if let Work::Many(Callee::Sink(exit)) = &entry.work {
        (exit.examine)(version, payload).map_err(|error| error.to_string())?;
        if let Some(pin) = exit.pin {
            pin.convert(version, &mut payload.to_owned())
                .map_err(|error| error.to_string())?;
        }
        if let Some(encoder) = exit.encoder {
            encoder
                .encode(version, payload)
                .map_err(|error| error.to_string())?;
        }
    } else if let Some(decode) = entry.info.reads {
        decode(version, payload).map_err(|error| error.to_string())?;
    }
    Ok(())
}
