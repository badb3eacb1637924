//! Sealed (encrypted) payloads: the trait of a cipher, and one that implements it. See [Sealed payloads](crate::docs::sealing).

// The payload of a sealed row is `{"outbox-sealed":"name of the key","base64":"…"}`. The row's column `sealed` is set, so that
// relays without a seal don't claim it. In a lane, such a relay claims the row and treats the topic as unavailable.

#[cfg(feature = "aes-gcm")]
mod keyring;

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

#[cfg(feature = "aes-gcm")]
pub use self::keyring::Keyring;
use crate::{Error, error::Kind};

/// A cipher, which seals (encrypts) payloads before they are stored. Pass it to
/// [`OutboxBuilder::seal`](crate::OutboxBuilder::seal). The feature `aes-gcm` provides one, `Keyring`. See
/// [Sealed payloads](crate::docs::sealing).
///
/// Both functions run on the caller's thread, so keep the keys in memory and don't make network calls.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't seal payloads",
    label = "not a seal",
    note = "write `impl outbox::seal::Seal for {Self}`, with the functions `seal` and `open`"
)]
pub trait Seal: Send + Sync + 'static {
    /// Encrypts the JSON of a message of this topic. For a result or a response that an inbox stores, the topic is `outbox.inbox`.
    ///
    /// # Errors
    ///
    /// If you return an error, the publish fails with that error and writes nothing.
    fn seal(&self, topic: &str, payload: &[u8]) -> Result<Sealed, SealError>;

    /// Decrypts a payload that [`seal`](Self::seal) returned for this topic.
    ///
    /// # Errors
    ///
    /// If you return [`SealError::missing_key`], the message waits. If you return [`SealError::failed`], it is dead-lettered.
    fn open(&self, topic: &str, sealed: Sealed) -> Result<Vec<u8>, SealError>;
}

/// An encrypted payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sealed {
    /// The name of the key: 1 to 255 bytes without control characters. Operators can see it, so never put the key itself here.
    pub key_name: String,
    /// Everything else that is needed to decrypt the payload, such as the nonce, the ciphertext and the authentication tag.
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
    /// Reports that this process does not have the key. A relay treats the topic as unavailable, and does not count the attempt.
    #[must_use]
    pub fn missing_key() -> Self {
        Self {
            is_missing_key: true,
            text: "the seal does not have the key".to_owned(),
        }
    }

    /// Reports that the cipher rejected the payload. The reason is logged and stored, so it must not contain a key or a payload.
    pub fn failed(reason: impl fmt::Display) -> Self {
        Self {
            is_missing_key: false,
            text: reason.to_string(),
        }
    }
}

/// Says whether the short form, `message.publish(&mut tx)`, seals too. Pass it to [`OutboxBuilder::seal`](crate::OutboxBuilder::seal).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShortForm {
    /// The outbox becomes the [default of the process](crate::Outbox::set_default), so every payload is sealed, also those that handlers
    /// publish. Build it at the start of `main`.
    Sealed,
    /// Only a publish that names this outbox is sealed. The short form keeps using the default outbox, which stores payloads in clear.
    NotSealed,
}

/// The prefix of every sealed payload.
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

/// Returns the name of the key with which a payload is sealed.
pub(crate) fn key_name(payload: &str) -> Option<String> {
    let stored = looks_sealed(payload).then(|| serde_json::from_str::<Stored>(payload));
    Some(stored?.ok()?.key_name)
}

/// The seal of an outbox. `AssertUnwindSafe` keeps the types that contain it unwind safe.
#[derive(Clone)]
pub(crate) struct Sealer(Arc<AssertUnwindSafe<Box<dyn Seal>>>);

impl Sealer {
    pub(crate) fn new(seal: impl Seal) -> Self {
        Self(Arc::new(AssertUnwindSafe(Box::new(seal))))
    }

    /// Whether this seal can decrypt what the other one encrypts. Their keys cannot be compared in any other way.
    pub(crate) fn opens_payloads_of(&self, other: &Self) -> bool {
        let topic = "outbox.probe";
        let payload = "{}";
        Arc::ptr_eq(&self.0, &other.0)
            || other.seal(topic, payload).is_ok_and(|sealed| {
                open(Some(self), topic, &sealed).is_ok_and(|opened| opened == payload)
            })
    }

    /// Seals a payload, and returns it in its stored format.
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

fn is_key_name(name: &str) -> bool {
    (1..=LONGEST_NAME).contains(&name.len()) && !name.contains(char::is_control)
}

fn stored(Sealed { key_name, bytes }: Sealed) -> Result<String, SealError> {
    if !is_key_name(&key_name) {
        return Err(SealError::failed(format!(
            "give the key a name of 1 to {LONGEST_NAME} bytes without control characters"
        )));
    }
    let base64 = STANDARD.encode(bytes);
    serde_json::to_string(&Stored { key_name, base64 }).map_err(SealError::failed)
}

/// Decrypts a sealed payload into its JSON. If the outbox has no seal, the error counts as a missing key.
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
            text: "the outbox has no seal; set one with `Outbox::builder().seal(..)`".to_owned(),
        }),
    };
    let text = |bytes| {
        String::from_utf8(bytes)
            .map_err(|_| SealError::failed("the decrypted payload is not UTF-8"))
    };
    opened.and_then(text).map_err(|error| SealError {
        text: format!("the payload that is sealed with key {key_name:?} can't be opened: {error}"),
        ..error
    })
}

/// Catches a panic of the seal and reports it as a missing key, because `keys[name]` is the likeliest cause. The panic's text is
/// omitted, because it may quote a key.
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
