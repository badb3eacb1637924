//! Sealed payloads: the application's cipher, and the form in which a row holds its result.
//!
//! The payload of such a row is `{"outbox-sealed":"name of the key","base64":"…"}`. Its version has a tag, so that relays without
//! a seal don't claim it. In a lane it has none: there the payload alone tells, and released relays claim nothing.

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

use crate::{Error, error::Kind};

/// A cipher of the application's, by which payloads stand in the table only encrypted; given to
/// [`OutboxBuilder::seal`](crate::OutboxBuilder::seal). The page [Sealed payloads](crate::docs::sealing) has a whole one.
///
/// Both functions run on the thread of their caller, so they keep their keys in memory and ask no server.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't seal payloads",
    label = "not a seal",
    note = "write `impl outbox::Seal for {Self}`, with the functions `seal` and `open`"
)]
pub trait Seal: Send + Sync + 'static {
    /// Encrypts the JSON of a message of this topic.
    ///
    /// # Errors
    ///
    /// The publish fails with the error, and writes nothing.
    fn seal(&self, topic: &str, payload: &[u8]) -> Result<Sealed, SealError>;

    /// Decrypts what [`seal`](Self::seal) has returned for this topic.
    ///
    /// # Errors
    ///
    /// After [`SealError::missing_key`] the message waits. After [`SealError::failed`] it is a dead letter.
    fn open(&self, topic: &str, sealed: Sealed) -> Result<Vec<u8>, SealError>;
}

/// An encrypted payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sealed {
    /// The name of the key, never the key itself: operators see it. 1 to 255 bytes without control characters.
    pub key_name: String,
    /// All else that it takes to decrypt the payload, such as nonce, ciphertext and tag.
    pub bytes: Vec<u8>,
}

/// Why a [`Seal`] could not seal or open a payload.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub struct SealError {
    pub(crate) is_missing_key: bool,
    text: String,
}

impl SealError {
    /// This process does not have the key. A relay counts no attempt, and the topic is unavailable.
    #[must_use]
    pub fn missing_key() -> Self {
        Self {
            is_missing_key: true,
            text: "the seal does not have the key".to_owned(),
        }
    }

    /// The cipher refuses the payload. The reason is logged and stored, so it must hold no key and no payload.
    pub fn failed(reason: impl fmt::Display) -> Self {
        Self {
            is_missing_key: false,
            text: reason.to_string(),
        }
    }
}

/// How a sealed payload begins. The statements that take rows out of their lanes know it, too.
const BEGINNING: &str = r#"{"outbox-sealed":"#;

const LONGEST_NAME: usize = 255;

#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(rename = "outbox-sealed")]
    key_name: String,
    base64: String,
}

pub(crate) fn looks_sealed(payload: &str) -> bool {
    payload.starts_with(BEGINNING)
}

/// The name of the key with which a payload is sealed.
pub(crate) fn key_name(payload: &str) -> Option<String> {
    let stored = looks_sealed(payload).then(|| serde_json::from_str::<Stored>(payload));
    Some(stored?.ok()?.key_name)
}

/// The seal of an outbox. It does not take unwind safety from the types that hold it.
#[derive(Clone)]
pub(crate) struct Sealer(Arc<AssertUnwindSafe<Box<dyn Seal>>>);

impl Sealer {
    pub(crate) fn new(seal: impl Seal) -> Self {
        Self(Arc::new(AssertUnwindSafe(Box::new(seal))))
    }

    /// The payload as its row holds it.
    pub(crate) fn seal(&self, topic: &str, payload: &str) -> Result<String, Error> {
        let stored = caught(|| self.0.seal(topic, payload.as_bytes())).and_then(stored);
        stored.map_err(|source| {
            Error::new(Kind::Seal {
                topic: topic.to_owned(),
                source,
            })
        })
    }
}

fn stored(Sealed { key_name, bytes }: Sealed) -> Result<String, SealError> {
    if !(1..=LONGEST_NAME).contains(&key_name.len()) || key_name.contains(char::is_control) {
        return Err(SealError::failed(format!(
            "give the key a name of 1 to {LONGEST_NAME} bytes without control characters"
        )));
    }
    let base64 = STANDARD.encode(bytes);
    serde_json::to_string(&Stored { key_name, base64 }).map_err(SealError::failed)
}

/// The JSON in a sealed payload. Without a seal, its key is missing.
pub(crate) fn open(
    sealer: Option<&Sealer>,
    topic: &str,
    payload: &str,
) -> Result<String, SealError> {
    let damaged = || SealError::failed("the sealed payload is damaged");
    let Stored { key_name, base64 } = serde_json::from_str(payload).map_err(|_| damaged())?;
    let sealed = Sealed {
        key_name: key_name.clone(),
        bytes: STANDARD.decode(base64).map_err(|_| damaged())?,
    };
    let opened = match sealer {
        Some(sealer) => caught(|| sealer.0.open(topic, sealed)),
        None => Err(SealError {
            is_missing_key: true,
            text: "the outbox has no seal; give it one by `Outbox::builder().seal(..)`".to_owned(),
        }),
    };
    let text = |bytes| {
        String::from_utf8(bytes)
            .map_err(|_| SealError::failed("what the seal returns is not UTF-8"))
    };
    opened.and_then(text).map_err(|error| SealError {
        text: format!("the payload that is sealed with key {key_name:?} can't be opened: {error}"),
        ..error
    })
}

/// A panic counts as a missing key, since `keys[name]` is its likeliest cause. Its text is left out: it may quote a key.
fn caught<T>(call: impl FnOnce() -> Result<T, SealError>) -> Result<T, SealError> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|_| {
        Err(SealError {
            is_missing_key: true,
            text: "the seal panicked".to_owned(),
        })
    })
}

impl fmt::Debug for Sealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Seal")
    }
}
