//! A seal that uses AES-256-GCM, with named keys.

use std::{collections::BTreeMap, fmt, str::FromStr};

use aes_gcm::{
    Aes256Gcm, KeyInit as _,
    aead::{Aead as _, Payload},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{LONGEST_NAME, Seal, SealError, Sealed, is_key_name};
use crate::Error;

const NONCE_BYTES: usize = 12;

/// A [`Seal`] that uses AES-256-GCM. The first key seals, and every key opens what it has sealed.
///
/// You can parse it from a text with entries of the form `name:key`, separated by commas, in which each key is 32 bytes in base64.
///
/// ```no_run
/// use outbox::{
///     Outbox,
///     seal::{Keyring, ShortForm},
/// };
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let keys: Keyring = std::env::var("OUTBOX_KEYS")?.parse()?;
/// Outbox::builder().seal(keys, ShortForm::Sealed).build()?;
/// # Ok(())
/// # }
/// ```
///
/// The sealed bytes are the ciphertext, the tag of 16 bytes and a random nonce of 12 bytes. The topic is the associated data. Because the
/// nonces are random, replace a key before it has sealed four billion messages.
#[derive(Clone)]
pub struct Keyring {
    current: String,
    /// `None` for a key that was destroyed.
    keys: BTreeMap<String, Option<Aes256Gcm>>,
}

impl Keyring {
    /// Creates a keyring from names and keys. Operators can see the names.
    ///
    /// ```
    /// # fn example(new: [u8; 32], old: [u8; 32]) -> Result<(), outbox::Error> {
    /// let keys = outbox::seal::Keyring::new([("2027", new), ("2026", old)])?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if there is no key, or if a name is invalid or occurs twice.
    pub fn new(
        keys: impl IntoIterator<Item = (impl Into<String>, [u8; 32])>,
    ) -> Result<Self, Error> {
        let mut keys = keys.into_iter().map(|(name, key)| (name.into(), key));
        let Some((current, key)) = keys.next() else {
            return Err(Error::config(
                "the keyring has no key; pass at least the one that seals",
            ));
        };
        let empty = Self {
            current: current.clone(),
            keys: BTreeMap::new(),
        };
        let mut keys = std::iter::once((current, key)).chain(keys);
        keys.try_fold(empty, |keyring, (name, key)| {
            keyring.with(name, Some(Aes256Gcm::new(&key.into())))
        })
    }

    /// Names a key that no longer exists. Its messages are dead-lettered, whereas those of an unknown key wait for it.
    ///
    /// ```
    /// # fn example(key: [u8; 32]) -> Result<(), outbox::Error> {
    /// let keys = outbox::seal::Keyring::new([("2027", key)])?.destroyed("2025")?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the name is invalid, or the keyring already has it.
    pub fn destroyed(self, name: impl Into<String>) -> Result<Self, Error> {
        self.with(name.into(), None)
    }

    /// The errors quote no name, which may be a key in the wrong place.
    fn with(mut self, name: String, key: Option<Aes256Gcm>) -> Result<Self, Error> {
        let number = self.keys.len() + 1;
        if !is_key_name(&name) {
            return Err(Error::config(format!(
                "key {number} of the keyring has an invalid name; use 1 to {LONGEST_NAME} bytes without control characters"
            )));
        }
        if self.keys.insert(name, key).is_some() {
            return Err(Error::config(format!(
                "key {number} of the keyring has the name of an earlier one; give each key its own name"
            )));
        }
        Ok(self)
    }

    fn key(&self, name: &str) -> Result<&Aes256Gcm, SealError> {
        let key = self.keys.get(name).ok_or_else(SealError::missing_key)?;
        key.as_ref()
            .ok_or_else(|| SealError::failed("the key was destroyed"))
    }
}

impl FromStr for Keyring {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let keys = text.split(',').zip(1..).map(|(entry, number)| {
            parse_entry(entry).ok_or_else(|| {
                Error::config(format!(
                    "key {number} of the keyring is not of the form `name:key`, with 32 bytes in base64; `openssl rand -base64 32` \
                     prints such a key"
                ))
            })
        });
        Self::new(keys.collect::<Result<Vec<_>, _>>()?)
    }
}

fn parse_entry(entry: &str) -> Option<(&str, [u8; 32])> {
    let (name, key) = entry.rsplit_once(':')?;
    let key = STANDARD.decode(key.trim()).ok()?;
    Some((name.trim(), key.try_into().ok()?))
}

impl Seal for Keyring {
    fn seal(&self, topic: &str, payload: &[u8]) -> Result<Sealed, SealError> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(SealError::failed)?;
        let payload = Payload {
            msg: payload,
            aad: topic.as_bytes(),
        };
        let sealed = self.key(&self.current)?.encrypt(&nonce.into(), payload);
        let mut bytes = sealed.map_err(|_| SealError::failed("the payload is too large"))?;
        bytes.extend(nonce);
        Ok(Sealed {
            key_name: self.current.clone(),
            bytes,
        })
    }

    fn open(&self, topic: &str, sealed: Sealed) -> Result<Vec<u8>, SealError> {
        let key = self.key(&sealed.key_name)?;
        let parts = sealed.bytes.split_last_chunk::<NONCE_BYTES>();
        let opened = parts.and_then(|(msg, nonce)| {
            let aad = topic.as_bytes();
            key.decrypt(&(*nonce).into(), Payload { msg, aad }).ok()
        });
        opened.ok_or_else(|| {
            SealError::failed("it was sealed with another key of that name, or has been changed")
        })
    }
}

/// Shows only the names.
impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring")
            .field("current", &self.current)
            .field("names", &self.keys.keys())
            .finish()
    }
}
