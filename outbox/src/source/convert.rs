//! Converts a record to a row, without any I/O. Every record that is not ignored gets a row, whatever its bytes are.
//!
//! An unreadable record of a received topic is stored as a pending row whose payload no handler can decode. A relay dead-letters it
//! like any other such row, so it blocks its key, reaches each subscriber, and is reported to `on_dead_letter`.

use std::{collections::BTreeMap, fmt::Write as _, ops::RangeInclusive, panic::catch_unwind};

use super::{
    Options, Record, Tombstones, UNROUTED,
    entry::Typed,
    format::{Body, Parts, parse},
    headers,
    record::{Bytes, WHOLE_BYTES},
};
use crate::{
    Error, Outbox,
    decode::is_record,
    expiry::Expires,
    publish::{LONGEST_KEY, check_json},
    row::headers::EXPIRES_AT,
    row::{
        fnv::hash_64,
        id,
        lane::LaneKey,
        route::{Variant, lane_column},
    },
    store::{Identity, ReceivedRow},
};

const LONGEST_ID: usize = 512;

/// During the transition from table format 6, the database would read some higher versions as a seal or a tenant.
const NEWEST_VERSION: u32 = 2_000_000_000;

/// Everything that decides how the records of one source are stored.
#[derive(Debug, Clone)]
pub(crate) struct Converter {
    pub(crate) options: Options,
    pub(crate) topics: BTreeMap<&'static str, Accepted>,
    pub(crate) outbox: Outbox,
}

/// A topic that the relay receives from the source.
#[derive(Debug, Clone)]
pub(crate) struct Accepted {
    pub(crate) topic: &'static str,
    pub(crate) versions: RangeInclusive<u32>,
    pub(crate) is_ordered: bool,
    /// The order group, or an empty string.
    pub(crate) group: &'static str,
    pub(crate) has_tenants: bool,
    pub(crate) message: Typed,
}

/// The form in which a record is stored. If the database refuses one form, the relay tries the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Form {
    Message,
    WithoutMetadata,
    /// Also without the headers that are large or not ASCII.
    PlainHeaders,
    /// As an unreadable record, which has no deep nesting.
    Refused,
    /// Also in ASCII, which fits every server encoding.
    Ascii,
    /// Also truncated.
    Minimal,
}

impl Form {
    pub(crate) fn next(self) -> Option<Self> {
        match self {
            Self::Message => Some(Self::WithoutMetadata),
            Self::WithoutMetadata => Some(Self::PlainHeaders),
            Self::PlainHeaders => Some(Self::Refused),
            Self::Refused => Some(Self::Ascii),
            Self::Ascii => Some(Self::Minimal),
            Self::Minimal => None,
        }
    }
}

/// A row, with the reason if it holds the record itself instead of a message.
#[derive(Debug)]
pub(crate) struct Converted {
    pub(crate) row: ReceivedRow,
    pub(crate) reason: Option<String>,
    /// The number of headers for which the row has no room.
    pub(crate) omitted_headers: usize,
}

/// The columns that depend on whether the record is readable.
struct Draft {
    version: u32,
    payload: String,
    tenant: Option<String>,
}

enum Problem {
    Unreadable(String),
    Unrouted(String),
}

impl Converter {
    /// Returns `None` if the source ignores the record. Fails only if the outbox's seal fails.
    pub(crate) fn convert(&self, record: &Record, form: Form) -> Result<Option<Converted>, Error> {
        let mut parts = parse(record, &self.options, self.outbox.settings().max_payload);
        let is_tombstone = matches!(parts.body, Body::Tombstone);
        if record.is_ignored || is_tombstone && self.options.tombstones == Tombstones::Ignore {
            return Ok(None);
        }
        let topic = parts.topic.as_deref().unwrap_or_default();
        let mut accepted = self.topics.get(topic);
        let mut key = text("key", parts.key.as_ref(), LONGEST_KEY).ok().flatten();
        let draft = match accepted {
            Some(accepted) => self.message(record, &mut parts, accepted, &mut key),
            None if parts.is_topic_hidden => Err(Problem::Unrouted(match &parts.body {
                Body::Unreadable(reason) => format!("its topic is unknown: {reason}"),
                _ => "its topic is unknown: its body is not JSON".to_owned(),
            })),
            None if self.options.ignores(topic) => return Ok(None),
            None if topic.is_empty() => Err(Problem::Unrouted("it names no topic".to_owned())),
            None => Err(Problem::Unrouted(format!(
                "the topic {:?} is not received from this source",
                &topic[..topic.floor_char_boundary(255)]
            ))),
        };
        let mut source_id = text("id", parts.id.as_ref(), LONGEST_ID).ok().flatten();
        let event_id = text("id", parts.event_id.as_ref(), LONGEST_ID)
            .ok()
            .flatten();
        let cause = event_id.as_deref().or(source_id.as_deref());
        let id = id::ascending();
        // If the receiver's type has no expiry, the header stays, and a forward passes it on.
        let expires_from_ms = accepted
            .and_then(|accepted| accepted.message.expires)
            .and_then(|expires| expires.start_for(&parts.headers.remove(EXPIRES_AT)?));
        let limit = self.outbox.settings().max_headers;
        let (headers, omitted_headers) = headers::of_row(&mut parts, id, cause, form, limit);
        let draft = draft.and_then(|draft| match form {
            Form::Message | Form::WithoutMetadata | Form::PlainHeaders => Ok(draft),
            _ => Err(Problem::Unreadable(
                "the database refused it; it may be nested too deeply, or be too large".to_owned(),
            )),
        });
        if matches!(draft, Err(Problem::Unrouted(_))) {
            accepted = None;
        }
        if form >= Form::Ascii {
            source_id.take_if(|id| !id.is_ascii());
            key.take_if(|key| !key.is_ascii());
        }
        let truncation = draft
            .as_ref()
            .err()
            .and_then(|_| self.truncation(record, form));
        let (draft, reason) = match draft {
            Ok(draft) => (draft, None),
            Err(Problem::Unreadable(reason) | Problem::Unrouted(reason)) => {
                let draft = Draft {
                    // An operator may redrive the record's own body, which must then be converted from its own version.
                    version: accepted.map_or(1, |Accepted { versions, .. }| {
                        version(&parts)
                            .filter(|own| versions.contains(own))
                            .unwrap_or(*versions.end())
                    }),
                    payload: payload_of(record, &parts, &reason, form, truncation.is_some()),
                    tenant: None,
                };
                (draft, Some(reason))
            }
        };

        let topic = accepted.map_or(UNROUTED, |accepted| accepted.topic);
        let lane = accepted.filter(|accepted| accepted.is_ordered).map(|_| {
            // Rows without a key would block each other, and only the first one would become a dead letter.
            LaneKey::of(Some(key.get_or_insert_with(|| id.to_string()))).lane()
        });
        let variant = Variant::new(topic, draft.version)?
            .of_tenant(draft.tenant.as_deref().filter(|_| lane.is_none()));
        let expires = accepted
            .filter(|_| reason.is_none())
            .and_then(|accepted| accepted.message.expires);
        let seal = self.outbox.settings().seal.as_ref();
        let row = ReceivedRow {
            id,
            topic,
            version: variant.version,
            sealed: seal.is_some().into(),
            share: variant.share,
            lane: lane_column(lane),
            payload: match seal {
                Some(seal) => seal.seal(topic, &draft.payload)?,
                None => draft.payload,
            },
            key,
            headers: (accepted.is_some() && form < Form::Ascii).then_some(headers),
            expires_after_ms: expires.map(Expires::millis),
            expires_from_ms,
            on_expiry: expires.map(|expires| expires.then().column()),
            source_id,
            event_id: event_id.filter(|id| form < Form::Ascii || id.is_ascii()),
            identity: parts.identity,
            is_unrouted: accepted.is_none(),
            truncation,
            earlier_id: None,
            earlier_digest: record.digest.clone(),
        };
        Ok(Some(Converted {
            row,
            reason,
            omitted_headers,
        }))
    }

    /// Checks a record of a received topic. If the record has no key, sets `key` to that of its message.
    fn message(
        &self,
        record: &Record,
        parts: &mut Parts<'_>,
        accepted: &Accepted,
        key: &mut Option<String>,
    ) -> Result<Draft, Problem> {
        let unreadable = |reason: &str| Problem::Unreadable(reason.to_owned());
        if let Some(bytes) = record.truncated_from {
            return Err(unreadable(&format!(
                "it had {bytes} bytes, and only its start was stored"
            )));
        }
        let version =
            version(parts).ok_or_else(|| unreadable("its version is not a positive integer; set `version_from`, or turn off `bare_headers`, in the source's options"))?;
        // Another version usually waits in its topic. That needs JSON and, in an ordered topic, a key.
        let needs_type =
            accepted.message.decode.is_some() || (accepted.is_ordered && key.is_none());
        if version > *accepted.versions.end() && needs_type {
            let topic = accepted.topic;
            let reason = format!("this build can't read version {version} of `{topic}`");
            // Later records of its key would overtake an unrouted one.
            return Err(if accepted.is_ordered && key.is_some() {
                Problem::Unreadable(format!(
                    "{reason}; redrive it once a newer build is running"
                ))
            } else {
                Problem::Unrouted(reason)
            });
        }
        let (version, payload) = self
            .json(version, parts, accepted)
            .map_err(Problem::Unreadable)?;
        if accepted.message.decode.is_some() {
            parts.complete_from(&payload, &self.options);
            *key = text("key", parts.key.as_ref(), LONGEST_KEY).ok().flatten();
        }

        if version < *accepted.versions.start() && accepted.message.key_and_tenant.is_some() {
            return Err(unreadable(&format!(
                "it has version {version}, which its type no longer reads"
            )));
        }
        let of_type = accepted
            .message
            .key_and_tenant
            .filter(|_| key.is_none() || accepted.has_tenants);
        let of_type = of_type.and_then(|read| catch_unwind(|| read(version, &payload)).ok()?);
        let (own_key, tenant) = of_type.unwrap_or_default();
        if key.is_none() {
            *key = text("key", own_key.map(Bytes::new).as_ref(), LONGEST_KEY)
                .map_err(Problem::Unreadable)?;
        }
        text("key", parts.key.as_ref(), LONGEST_KEY).map_err(Problem::Unreadable)?;
        if accepted.is_ordered && key.is_none() {
            return Err(unreadable(
                "its topic is ordered, but it has no key, and none can be decoded from its payload; set `key_from` in the source's options",
            ));
        }
        let id = text("id", parts.id.as_ref(), LONGEST_ID).map_err(Problem::Unreadable)?;
        if id.is_none() && self.options.require_id {
            return Err(unreadable(match self.options.id {
                None => {
                    "it has no id; set `id_from`, or turn off `require_id`, in the source's options"
                }
                Some(_) => {
                    "it has no id where `id_from` says; change that, or turn off `require_id`, in the source's options"
                }
            }));
        }
        Ok(Draft {
            version,
            payload,
            tenant,
        })
    }

    /// A hash of everything that decides which records are unrouted. If it changes needlessly, they are only examined once more.
    pub(crate) fn routing(&self) -> i64 {
        let topics = self.topics.values().map(|accepted| {
            (
                accepted.topic,
                &accepted.versions,
                accepted.is_ordered,
                accepted.message.decode.is_some(),
            )
        });
        let settings = (
            env!("CARGO_PKG_VERSION"),
            cfg!(feature = "gzip"),
            self.outbox.settings().max_payload,
            &self.options,
            Vec::from_iter(topics),
        );
        hash_64(&format!("{settings:?}")).cast_signed()
    }

    /// Returns a body as JSON, with its version.
    fn json(
        &self,
        version: u32,
        parts: &Parts<'_>,
        accepted: &Accepted,
    ) -> Result<(u32, String), String> {
        let has_decode = accepted.message.decode.is_some();
        let empty = Bytes::new("");
        let body: &Bytes = match (&parts.body, &parts.packed) {
            (_, Some(packed)) if has_decode => packed,
            (Body::Bytes(bytes), _) => bytes,
            (Body::Unreadable(reason), _) => return Err(reason.clone()),
            (Body::Tombstone, _) if self.options.tombstones != Tombstones::Deliver => {
                return Err(
                    "it has no body (a tombstone); set `tombstones` in the source's options"
                        .to_owned(),
                );
            }
            _ if has_decode => &empty,
            _ => return Ok((version, accepted.message.empty_payload(version).to_owned())),
        };
        let bytes = body.as_slice();
        let limit = self.outbox.settings().max_payload;
        if bytes.len() > limit {
            return Err(format!(
                "its body has {} bytes, the limit is {limit}; raise `max_payload`",
                bytes.len()
            ));
        }
        let (version, json) = match accepted.message.decode {
            Some(decode) => catch_unwind(|| decode(version, bytes))
                .map_err(|_| "its `decode` function panicked")?
                .map_err(|error| {
                    format!(
                        "its body can't be decoded: {}",
                        &error[..error.floor_char_boundary(4_096)]
                    )
                })?,
            None => {
                let json = body.text().ok_or("its body contains NUL or is not UTF-8; an encoding other than JSON needs a `decode` function")?;
                // A payload that Kafka Connect has wrapped in a string can have its own byte-order mark.
                (version, json.trim_start_matches('\u{feff}').to_owned())
            }
        };
        check_json(&json, limit).map_err(|reason| format!("its body {reason}"))?;
        if is_record(&json) {
            return Err("its body has the reserved field `outbox-record`".to_owned());
        }
        Ok((version, json))
    }

    /// Returns the reason if a record that is no message cannot be stored whole either.
    fn truncation(&self, record: &Record, form: Form) -> Option<String> {
        let settings = self.outbox.settings();
        let body = record.body_bytes();
        let metadata = record.metadata_bytes();
        let cause = if body > settings.max_payload.max(WHOLE_BYTES) {
            "it exceeds both 16 MiB and `max_payload`"
        } else if metadata > settings.max_headers.max(WHOLE_BYTES) {
            "its headers exceed both 16 MiB and `max_headers`"
        } else if form == Form::Minimal {
            "the database does not accept it; on MySQL and MariaDB, check `max_allowed_packet`"
        } else {
            return None;
        };
        Some(format!("it has {} bytes, and {cause}", body + metadata))
    }

    /// Returns a converter for records that hold a message as JSON, whatever the source's own format is.
    #[cfg(feature = "testing")]
    pub(crate) fn for_json(&self) -> Self {
        let mut plain = self.clone();
        plain.options = Options::new(&self.options.name);
        for accepted in plain.topics.values_mut() {
            accepted.message.decode = None;
        }
        plain
    }
}

/// Returns the payload that stores a record, or its start.
fn payload_of(
    record: &Record,
    parts: &Parts<'_>,
    reason: &str,
    form: Form,
    is_truncated: bool,
) -> String {
    let (mut stored, reason) = if is_truncated {
        (
            record.truncated(parts),
            format!("only its start was stored: {reason}"),
        )
    } else {
        (record.clone(), reason.to_owned())
    };
    if let Identity::Guessed { digest, .. } = &parts.identity {
        stored.digest.get_or_insert_with(|| digest.clone());
    }
    match stored.to_payload(&reason) {
        payload if form >= Form::Ascii && !payload.is_ascii() => in_ascii(&payload),
        payload => payload,
    }
}

/// Returns `None` if the record's version is not valid. Of a version such as `1.2`, only the first number counts.
fn version(parts: &Parts<'_>) -> Option<u32> {
    let version = parts.version.as_ref().map_or(Some(1), |version| {
        let mut numbers = version
            .text()?
            .split('.')
            .map(|number| number.parse::<u32>().ok());
        numbers
            .next()?
            .filter(|_| numbers.all(|minor| minor.is_some()))
    });
    version.filter(|version| (1..=NEWEST_VERSION).contains(version))
}

/// Checks an id or a key.
fn text(what: &str, value: Option<&Bytes>, limit: usize) -> Result<Option<String>, String> {
    match value.map(Bytes::text) {
        None => Ok(None),
        Some(None) => Err(format!(
            "its {what} contains NUL or is not UTF-8; set `{what}_from` in the source's options"
        )),
        Some(Some(text)) if text.len() > limit => Err(format!(
            "its {what} has {} bytes, the limit is {limit}",
            text.len()
        )),
        Some(Some(text)) => Ok(Some(text.to_owned())),
    }
}

/// Escapes all characters of a JSON text that are not ASCII.
fn in_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        // Writing into a `String` can't fail.
        let _ = match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.write_char(byte.into()),
            _ => write!(ascii, "\\u{unit:04x}"),
        };
    }
    ascii
}
