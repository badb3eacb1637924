//! Redriving a dead letter with a corrected payload, topic or headers.

use std::{collections::BTreeMap, fmt};

use serde_json::{Map, Value};
use uuid::Uuid;

use super::dead_letters::{READING, REDRIVING};
use crate::{
    Error, Invalid, Message,
    error::{Context as _, Kind},
    expiry::EXPIRES,
    lifecycle::MessageState,
    operator::DeadLetters,
    publish::{Contents, check_json},
    row::{
        headers::{MESSAGE_ID, POSITION},
        route::Route,
        topic::{self, MAX_TOPIC},
    },
    seal::Sealer,
    store::{Admin, Corrected, Depth, Entry, Handle, MessageRow, Target},
    version::Lineage,
};

/// The changes to make to a dead letter when you [redrive](DeadLetters::redrive_corrected) it. Whatever you do not set is kept.
#[derive(Clone, Default)]
#[must_use = "pass it to `DeadLetters::redrive_corrected`"]
pub struct Correction {
    topic: Option<String>,
    headers: Option<BTreeMap<String, String>>,
    payload: Option<String>,
    redrives: Option<u32>,
}

/// A header that a publisher cannot set either.
const RESERVED: &str = "outbox-replaces";

impl Correction {
    /// Returns a correction that changes nothing.
    ///
    /// ```
    /// let correction = outbox::operator::Correction::new().topic("orders.placed");
    /// ```
    pub fn new() -> Self {
        Self::default()
    }

    /// Moves the message to this topic. If the message was published with a delay that has not ended, it keeps its due time.
    ///
    /// You cannot change the topic of a subscriber's copy. A [sealed](crate::docs::sealing) payload is encrypted for its topic, so you
    /// must also replace the [`payload`](Self::payload) of a sealed message.
    ///
    /// ```
    /// let correction = outbox::operator::Correction::new().topic("py.order_placed");
    /// ```
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topic = Some(topic.into());
        self
    }

    /// Replaces all headers of the message. The journal records the new headers' names, and does not keep the old headers.
    /// `outbox-expires` is dropped, because a redriven message never expires.
    ///
    /// ```
    /// let correction = outbox::operator::Correction::new().headers([("retries", "3")]);
    /// ```
    pub fn headers(
        mut self,
        headers: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Self {
        let headers = headers.into_iter();
        let headers = headers.map(|(name, value)| (name.into(), value.into()));
        self.headers = Some(headers.collect());
        self
    }

    /// Replaces the payload with this JSON text, as [`DeadLetters::redrive_with_json`] does. The journal keeps the old payload.
    ///
    /// ```
    /// let correction = outbox::operator::Correction::new().payload(r#"{"id": 42}"#);
    /// ```
    pub fn payload(mut self, json: impl Into<String>) -> Self {
        self.payload = Some(json.into());
        self
    }

    /// Applies the correction only if the message still has this number of [redrives](crate::operator::DeadLetter::redrives). Otherwise
    /// the redrive returns `false`. Read the number before the payload, so that you never undo a correction that someone has made since.
    ///
    /// ```
    /// let correction = outbox::operator::Correction::new().payload(r#"{"id": 42}"#).if_redrives(0);
    /// ```
    pub fn if_redrives(mut self, redrives: u32) -> Self {
        self.redrives = Some(redrives);
        self
    }

    fn is_empty(&self) -> bool {
        self.topic.is_none()
            && self.headers.is_none()
            && self.payload.is_none()
            && self.redrives.is_none()
    }
}

/// Corrections. These methods ignore the filters, and return `false` for a message that was [erased](crate::Outbox::erase).
impl DeadLetters {
    /// Like [`redrive`](Self::redrive), but replaces the payload with `message`. Use it when the handler could not process the
    /// original payload. The id, key, headers and errors are kept, and the version becomes that of `message`.
    ///
    /// Returns `false` unless a dead letter with this id has the topic of `M`, and either the version of `M` or an earlier
    /// version that converts to it.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.dead_letters(pool).redrive_with(id, &OrderPlaced { id: 42 }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_invalid`] or [`Error::is_too_large`] if the message is rejected, for example because its type is
    /// [`sealed`](crate::docs::sealing) and the dead letter is stored unencrypted. Nothing is written in that case. For other
    /// errors, see [`list`](Self::list).
    pub async fn redrive_with<M: Message>(self, id: Uuid, message: &M) -> Result<bool, Error> {
        let contents = Contents::of(message, self.max_payload)?;
        let of_type = PayloadType {
            topic: M::TOPIC,
            version: contents.variant.version,
            oldest: Lineage::of::<M>().oldest(),
            needs_seal: Lineage::of::<M>().needs_seal,
        };
        let checked = Checked {
            payload: Some((contents.payload, contents.depth)),
            of_type: Some(of_type),
            ..Checked::default()
        };
        self.correct(id, checked).await
    }

    /// Like [`redrive_with`](Self::redrive_with), but takes JSON text, for callers that do not have the message type.
    ///
    /// The text must be valid JSON within the same size and nesting limits as a [published](crate::Outbox::publish) message. Only the
    /// relay can check it against the topic's message type. If it does not match, the message is dead-lettered again, and the
    /// error has the path of the invalid field.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.dead_letters(pool).redrive_with_json(id, r#"{"id": 42}"#).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`redrive_with`](Self::redrive_with).
    pub async fn redrive_with_json(self, id: Uuid, json: &str) -> Result<bool, Error> {
        self.redrive_corrected(id, Correction::new().payload(json))
            .await
    }

    /// Like [`redrive`](Self::redrive), but first corrects the topic, the headers or the payload. Use it for a row that was inserted
    /// by plain SQL with an invalid topic, or with headers that are not strings. The [journal](crate::Outbox::journal) records the
    /// correction.
    ///
    /// ```no_run
    /// use outbox::operator::Correction;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let correction = Correction::new().topic("py.order_placed").headers([("retries", "3")]);
    /// outbox::Outbox::default().dead_letters(pool).redrive_corrected(id, correction).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_invalid`] if the correction is rejected, or if a message of the new topic has the same dedup key; nothing is
    /// written in those cases. For other errors, see [`list`](Self::list).
    pub async fn redrive_corrected(self, id: Uuid, correction: Correction) -> Result<bool, Error> {
        if correction.is_empty() {
            return self.redrive(id).await;
        }
        let checked = self.checked(correction)?;
        self.correct(id, checked).await
    }

    /// A dry run of [`redrive_corrected`](Self::redrive_corrected): returns the same result, and changes nothing.
    ///
    /// ```no_run
    /// use outbox::operator::Correction;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let letters = outbox::Outbox::default().dead_letters(pool);
    /// assert!(letters.would_redrive(id, Correction::new().payload("{")).await.is_err());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`redrive_corrected`](Self::redrive_corrected).
    pub async fn would_redrive(self, id: Uuid, correction: Correction) -> Result<bool, Error> {
        let checked = self.checked(correction)?;
        let store = self.store?;
        let Some(row) = checked.row(store.admin(), &self.pool, id).await? else {
            return Ok(false);
        };
        let corrected = checked.for_row(row.route, self.seal.as_ref())?;
        if let Some((topic, key)) = corrected.topic.zip(row.dedup_key) {
            let existing = store
                .admin()
                .message(&Target::DedupKey { topic, key })
                .await;
            if existing
                .context(READING)?
                .is_some_and(|row| row.route.queue.is_published())
            {
                return Err(dedup_key_is_taken());
            }
        }
        Ok(true)
    }

    fn checked(&self, correction: Correction) -> Result<Checked, Error> {
        let Correction {
            topic,
            headers,
            payload,
            redrives,
        } = correction;
        let headers = headers.map(|headers| check_headers(headers, self.max_headers));
        let payload = payload.map(|json| check_payload(&json, self.max_payload));
        Ok(Checked {
            topic: topic.map(check_topic).transpose()?,
            headers: headers.transpose()?,
            payload: payload.transpose()?,
            of_type: None,
            redrives,
        })
    }

    async fn correct(self, id: Uuid, checked: Checked) -> Result<bool, Error> {
        let store = self.store?;
        let Some(row) = checked.row(store.admin(), &self.pool, id).await? else {
            return Ok(false);
        };
        let entry = Entry {
            filter: checked.details(&row.route),
            ..Entry::new(&self.signature, "correct")
        };
        let corrected = checked.for_row(row.route, self.seal.as_ref())?;
        match store.admin().redrive(id, Some(&corrected), entry).await {
            Err(sqlx::Error::Database(error)) if error.is_unique_violation() => {
                Err(dedup_key_is_taken())
            }
            redriven => redriven.context(REDRIVING),
        }
    }
}

/// A correction that has passed the checks that do not depend on the row.
#[derive(Default)]
struct Checked {
    topic: Option<String>,
    headers: Option<Map<String, Value>>,
    payload: Option<(String, Depth)>,
    /// The message type of the payload, if it is known.
    of_type: Option<PayloadType>,
    redrives: Option<u32>,
}

/// The message type of a corrected payload. It can replace a payload of any version from `oldest` to `version`.
#[derive(Clone, Copy)]
struct PayloadType {
    topic: &'static str,
    version: i32,
    oldest: u32,
    needs_seal: bool,
}

impl Checked {
    /// Checks that the database can store the payload, and reads the dead letter if the correction applies to it.
    async fn row(
        &self,
        admin: &Admin,
        pool: &Handle,
        id: Uuid,
    ) -> Result<Option<MessageRow>, Error> {
        if let Some((_, depth)) = &self.payload {
            let database = pool.depth_exceeded(depth.levels).await?;
            let fits = depth.check(database);
            fits.map_err(|reason| refused("payload", reason))?;
        }
        let row = admin.message(&Target::Id(id)).await.context(READING)?;
        Ok(row.filter(|row| {
            row.state == MessageState::Dead
                && !row.is_erased
                && self.redrives.is_none_or(|seen| seen == row.redrives)
                && self.of_type.is_none_or(|of_type| of_type.fits(&row.route))
        }))
    }

    /// The changes other than the payload, as JSON for the journal. It has no header values, because listings show it.
    fn details(&self, route: &Route<String>) -> Option<String> {
        let mut details = Map::new();
        let old = &route.queue.topic;
        if self.topic.as_ref().is_some_and(|topic| topic != old) {
            details.insert("old_topic".to_owned(), old.clone().into());
        }
        if let Some(headers) = &self.headers {
            let names = Value::from_iter(headers.keys().cloned());
            details.insert("new_headers".to_owned(), names);
        }
        (!details.is_empty()).then(|| Value::Object(details).to_string())
    }

    /// Checks the correction against the row's route, and seals the new payload if the old one is sealed.
    fn for_row(self, route: Route<String>, seal: Option<&Sealer>) -> Result<Corrected, Error> {
        let topic = self.topic.filter(|topic| *topic != route.queue.topic);
        if topic.is_some() && !route.queue.is_published() {
            return Err(refused(
                "topic",
                "can't be changed for a subscriber's copy; publish a new message, and discard this one",
            ));
        }
        let payload = self.payload.map(|(payload, _)| payload);
        let payload = match (route.variant.sealed, payload, seal) {
            (false, ..) if self.of_type.is_some_and(|of_type| of_type.needs_seal) => {
                return Err(refused(
                    "payload",
                    "is of a `sealed` type, but the dead letter is stored unencrypted; publish a new message, and discard this one",
                ));
            }
            (false, payload, _) => payload,
            (true, None, _) if topic.is_none() => None,
            (true, None, _) => {
                return Err(refused(
                    "topic",
                    "can't be changed alone, because the payload is sealed (encrypted) for the old topic; also replace the payload",
                ));
            }
            (true, Some(payload), Some(seal)) => {
                Some(seal.seal(topic.as_ref().unwrap_or(&route.queue.topic), &payload)?)
            }
            (true, Some(_), None) => {
                return Err(refused(
                    "payload",
                    "would replace a sealed (encrypted) payload with plain text; correct it through an outbox that has the seal",
                ));
            }
        };
        Ok(Corrected {
            route,
            redrives: self.redrives,
            payload,
            version: self.of_type.map(|of_type| of_type.version),
            headers: self
                .headers
                .map(|headers| Value::Object(headers).to_string()),
            topic,
        })
    }
}

impl PayloadType {
    fn fits(self, route: &Route<String>) -> bool {
        route.queue.topic == self.topic
            && route.variant.number() >= self.oldest
            && route.variant.version <= self.version
    }
}

fn check_topic(topic: String) -> Result<String, Error> {
    match topic::check(&topic) {
        Ok(()) => Ok(topic),
        Err(_) => Err(refused(
            "topic",
            format!(
                "is not valid; a topic has 1 to {MAX_TOPIC} lowercase ASCII letters, digits, `-`, `_` or `.`"
            ),
        )),
    }
}

fn check_headers(
    mut headers: BTreeMap<String, String>,
    limit: usize,
) -> Result<Map<String, Value>, Error> {
    // A publish also drops the last two, which the relay sets.
    for name in [EXPIRES, MESSAGE_ID, POSITION] {
        headers.remove(name);
    }
    if headers.contains_key(RESERVED) {
        let reason = format!("contain `{RESERVED}`, which is reserved for outbox; remove it");
        return Err(refused("headers", reason));
    }
    let mut texts = headers.keys().chain(headers.values());
    if texts.any(|text| text.contains('\0')) {
        return Err(refused(
            "headers",
            "contain the character U+0000, which Postgres can't store in text; remove it or encode it",
        ));
    }
    // Strings always serialize.
    let bytes = serde_json::to_string(&headers).unwrap_or_default().len();
    if bytes > limit && !headers.is_empty() {
        let reason = format!("have {bytes} bytes, the limit is {limit}");
        return Err(refused("headers", reason));
    }
    let headers = headers.into_iter();
    Ok(headers.map(|(name, value)| (name, value.into())).collect())
}

fn check_payload(json: &str, limit: usize) -> Result<(String, Depth), Error> {
    // Text that was read from a file may start with a byte-order mark, which is not part of the JSON.
    let json = json.trim_prefix('\u{feff}');
    let depth = check_json(json, limit).map_err(|reason| refused("payload", reason))?;
    Ok((json.to_owned(), depth))
}

fn dedup_key_is_taken() -> Error {
    refused(
        "topic",
        "already has a message with the same dedup key; discard this dead letter instead",
    )
}

fn refused(part: &str, reason: impl Into<String>) -> Error {
    Error::new(Kind::Correction(Invalid::new(part, reason)))
}

/// Omits the payload and the header values, so that they do not end up in logs.
impl fmt::Debug for Correction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Correction")
            .field("topic", &self.topic)
            .field("headers", &self.headers.as_ref().map(BTreeMap::keys))
            .field("redrives", &self.redrives)
            .field("bytes", &self.payload.as_ref().map(String::len))
            .finish()
    }
}
