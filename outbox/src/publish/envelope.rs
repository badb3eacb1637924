//! A message that has passed its checks and is ready to be a row.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use serde::de::IgnoredAny;
use serde_json::Value;
use uuid::Uuid;

use super::{
    finite,
    json::{self, Noticed},
    replace::REPLACES,
};
use crate::{
    Error, Invalid, Message, Outbox,
    error::Kind,
    expiry::{EXPIRES, Expires},
    lane::{self, LaneKey, Order},
    lifecycle::LONGEST_DELAY,
    seal::looks_sealed,
    store::{Depth, Due, Envelope, MessageVersion, Tag},
};

/// The longest key and dedup key in bytes. The latter stands in an index, whose entries are limited
/// (in Postgres to about 2,700 bytes), and so will the former once messages are ordered by it.
const LONGEST_KEY: usize = 1024;

/// Refuses a time that no database may hold.
pub(crate) fn check_delay(due: Due) -> Result<(), Error> {
    let too_far = match due {
        Due::In(delay) => delay > LONGEST_DELAY,
        Due::At(time) => time
            .duration_since(SystemTime::now())
            .is_ok_and(|delay| delay > LONGEST_DELAY),
    };
    if too_far {
        return Err(Error::config(
            "a message can't be delayed by more than 100 years; give a shorter delay",
        ));
    }
    Ok(())
}

/// What a publication adds to its message.
#[derive(Debug, Clone)]
pub(crate) struct Addressed {
    pub(crate) id: Option<Uuid>,
    pub(crate) key: Option<String>,
    pub(crate) dedup_key: Option<String>,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) due: Due,
    pub(crate) expires_in: Option<Duration>,
    pub(crate) replaces: bool,
}

impl Envelope {
    /// Validates and serializes `message`; sends nothing anywhere. It is not read here if a reader takes it from the
    /// database's stream of changes.
    pub(crate) fn of<M: Message>(
        message: &M,
        mut addressed: Addressed,
        limit: usize,
        is_read_here: bool,
    ) -> Result<Self, Error> {
        let topic = M::TOPIC;
        let invalid = |invalid| Error::new(Kind::Invalid { topic, invalid });
        if !M::IS_PUBLISHED {
            return Err(Error::config(format!(
                "messages of `{topic}` are only handled here, by `role = reader`, and may lack fields; to publish \
                 them, leave the role out"
            )));
        }
        let Contents {
            payload,
            mut depth,
            version,
        } = Contents::of(message, limit)?;
        depth.is_readable |= !is_read_here;
        if let Some(expires) = expires::<M>(&addressed, is_read_here)? {
            let value = expires.header(addressed.due);
            addressed.headers.insert(EXPIRES.to_owned(), value);
        }
        if addressed.headers.contains_key(REPLACES) {
            return Err(Error::config(format!(
                "the header `{REPLACES}` is outbox's own; write `.replace(tx)`"
            )));
        }
        if addressed.replaces {
            addressed
                .headers
                .insert(REPLACES.to_owned(), "0".to_owned());
        }
        let key = addressed.key.or_else(|| M::key(message).map(Into::into));
        for (what, key) in [("key", &key), ("dedup key", &addressed.dedup_key)] {
            let Some(key) = key else { continue };
            if key.contains('\0') {
                return Err(invalid(nul(what)));
            }
            if key.len() > LONGEST_KEY {
                let reason = format!(
                    "is {} bytes long, at most {LONGEST_KEY} are allowed",
                    key.len()
                );
                return Err(invalid(Invalid::new(what, reason)));
            }
        }
        for (name, value) in &addressed.headers {
            if name.contains('\0') || value.contains('\0') {
                return Err(invalid(nul(&format!(
                    "header {}",
                    name.replace('\0', "\u{fffd}")
                ))));
            }
        }
        check_delay(addressed.due)?;
        let place = place::<M>(
            key.as_deref(),
            addressed.due,
            addressed.dedup_key.as_deref(),
        )?;
        // Shares are for relays.
        let tenant = M::outbox_tenant(message).filter(|_| is_read_here);
        let version = version.tagged(topic, Tag::of(tenant.as_deref()))?;

        let headers = &addressed.headers;
        let headers = (!headers.is_empty())
            .then(|| serde_json::to_string(headers))
            .transpose()
            .map_err(|source| Error::new(Kind::Serialize { topic, source }))?;
        Ok(Self {
            fresh: addressed.id.is_none() && addressed.dedup_key.is_none(),
            id: addressed.id.unwrap_or_else(Uuid::now_v7),
            topic,
            place,
            version,
            key,
            payload,
            depth,
            headers,
            due: addressed.due,
            dedup_key: addressed.dedup_key,
        })
    }

    /// Seals the payload, if the outbox has a seal.
    pub(crate) fn sealed(mut self, outbox: &Outbox) -> Result<Self, Error> {
        let topic = self.topic;
        let Some(seal) = &outbox.settings().seal else {
            if looks_sealed(&self.payload) && lane::is_in_order(&self.place) {
                let invalid = Invalid::new(
                    "outbox-sealed",
                    "is outbox's own name; give the field another one",
                );
                return Err(Error::new(Kind::Invalid { topic, invalid }));
            }
            return Ok(self);
        };
        // A row needs room for the tag in a lane, too: it may leave it.
        let version = MessageVersion::new(topic, self.version.number())?;
        let version = version.tagged(topic, self.version.tag().sealed())?;
        if !lane::is_in_order(&self.place) {
            self.version = version;
        }
        self.payload = seal.seal(topic, &self.payload)?;
        Ok(self)
    }
}

/// For how long the message may be tried.
fn expires<M: Message>(
    addressed: &Addressed,
    is_read_here: bool,
) -> Result<Option<Expires>, Error> {
    if addressed.headers.contains_key(EXPIRES) {
        return Err(Error::config(format!(
            "the header `{EXPIRES}` is outbox's own; write `.expires_in(duration)`"
        )));
    }
    let deletes = M::EXPIRES.is_some_and(|expires| expires.deletes);
    let expires = match addressed.expires_in {
        Some(after) => Some(Expires::new(after, deletes)),
        None => M::EXPIRES,
    };
    let Some(Expires { after, .. }) = expires else {
        return Ok(None);
    };
    if !is_read_here {
        return Err(Error::config(
            "a message of an outbox with `captured(true)` can't expire: its reader takes it at once",
        ));
    }
    if after.is_zero() {
        return Err(Error::config(
            "a message can't expire as soon as it is due; give a longer time than zero",
        ));
    }
    if after > LONGEST_DELAY {
        return Err(Error::config(
            "a message can't expire after more than 100 years; give a shorter time, or none",
        ));
    }
    Ok(expires)
}

/// Where the message stands in the table. One that is ordered has nothing by which it could leave its place.
fn place<M: Message>(
    key: Option<&str>,
    due: Due,
    dedup_key: Option<&str>,
) -> Result<Cow<'static, str>, Error> {
    let topic = M::TOPIC;
    if M::ORDER == Order::None {
        return Ok(Cow::Borrowed(topic));
    }
    let refused = |why: &str| {
        Err(Error::config(format!(
            "messages of `{topic}` are ordered: {why}"
        )))
    };
    if topic.len() > lane::LONGEST {
        return refused(&format!(
            "their topic may have {} bytes at most",
            lane::LONGEST
        ));
    }
    if due != Due::In(Duration::ZERO) {
        return refused(
            "none can be delayed, since the next ones of its key would have to wait as well",
        );
    }
    if dedup_key.is_some() {
        return refused(
            "they take no dedup key; give the publication an `id`, which is unique as well",
        );
    }
    match key {
        Some(key) => {
            let lane = lane::lane(topic, LaneKey::of(Some(key)).lane());
            Ok(Cow::Owned(lane))
        }
        None => {
            let invalid = Invalid::new("key", "is missing, by which the message has its order");
            Err(Error::new(Kind::Invalid { topic, invalid }))
        }
    }
}

/// The payload of a message that keeps its rules.
pub(crate) struct Contents {
    pub(crate) payload: String,
    pub(crate) depth: Depth,
    pub(crate) version: MessageVersion,
}

impl Contents {
    /// Validates and serializes `message`.
    pub(crate) fn of<M: Message>(message: &M, limit: usize) -> Result<Self, Error> {
        let topic = M::TOPIC;
        let invalid = |invalid| Error::new(Kind::Invalid { topic, invalid });
        M::validate(message).map_err(invalid)?;

        let written = json::write(message);
        // A number that JSON lacks is written as `null`, and as a map's key it is an error.
        if !matches!(&written, Ok(written) if !written.noticed.null) {
            finite::check(message).map_err(invalid)?;
        }
        let written = written.map_err(|source| Error::new(Kind::Serialize { topic, source }))?;
        let (payload, noticed) = (written.json, written.noticed);
        if payload.len() > limit {
            return Err(Error::new(Kind::TooLarge {
                topic,
                bytes: payload.len(),
                limit,
            }));
        }
        if noticed.nul {
            return Err(invalid(nul(&path_of_nul(&payload))));
        }
        if noticed.lone_surrogate {
            return Err(invalid(Invalid::new(
                "",
                format!("its payload {LONE_SURROGATE}"),
            )));
        }
        let version = MessageVersion::new(topic, M::VERSION)?;
        Ok(Self {
            depth: Depth::of::<M>(&payload, noticed.depth),
            payload,
            version,
        })
    }
}

/// How deep a text is nested that can be a payload; if it can't, why.
pub(crate) fn check_json(json: &str, limit: usize) -> Result<Depth, String> {
    if json.len() > limit {
        return Err(format!("has {} bytes, the limit is {limit}", json.len()));
    }
    // serde's text has the line and the column, and quotes nothing.
    serde_json::from_str::<IgnoredAny>(json).map_err(|error| format!("is not JSON: {error}"))?;
    let noticed = Noticed::of(json);
    if noticed.nul {
        return Err(NUL.to_owned());
    }
    if noticed.lone_surrogate {
        return Err(LONE_SURROGATE.to_owned());
    }
    Ok(Depth::of_any(noticed.depth))
}

const LONE_SURROGATE: &str = "contains a lone surrogate (an escape from \\ud800 to \\udfff without its other half), which is not \
                              valid Unicode; remove it, or complete the pair";

const NUL: &str =
    "contains the character U+0000, which no text in Postgres can hold; remove it or encode it";

fn nul(path: &str) -> Invalid {
    Invalid::new(path, NUL)
}

/// The path of the first string that holds U+0000; only computed for the error.
fn path_of_nul(json: &str) -> String {
    fn find(value: &Value, path: &mut Vec<String>) -> bool {
        let found = |step: String, holds: bool, value: &Value, path: &mut Vec<String>| {
            path.push(step);
            if holds || find(value, path) {
                return true;
            }
            path.pop();
            false
        };
        match value {
            Value::String(text) => text.contains('\0'),
            Value::Array(items) => items
                .iter()
                .enumerate()
                .any(|(n, item)| found(format!("[{n}]"), false, item, path)),
            Value::Object(fields) => fields.iter().any(|(name, field)| {
                found(
                    name.replace('\0', "\u{fffd}"),
                    name.contains('\0'),
                    field,
                    path,
                )
            }),
            _ => false,
        }
    }
    let mut path = Vec::new();
    if let Ok(value) = serde_json::from_str(json) {
        find(&value, &mut path);
    }
    path.join(".").replace(".[", "[")
}
