//! The results that an inbox stores. They are sealed if its outbox has a seal.

use serde::de::{DeserializeOwned, Error as _};

use crate::{
    Error, Outbox,
    seal::{self, SealError},
};

/// The topic that the seal gets for a result. Stored results depend on it, so it must not change.
const TOPIC: &str = "outbox.inbox";

/// The stored result of the first time that a message was handled.
#[derive(Debug)]
#[doc(alias = "PreviousReceipt")]
pub struct Earlier(Option<Result<String, SealError>>);

impl Earlier {
    pub(super) fn new(outbox: &Outbox, stored: Option<String>) -> Self {
        Self(stored.map(|stored| open(outbox, stored)))
    }

    /// Returns the result that you stored with [`keep`](super::Inbox::keep) or [`keep_result`](super::Inbox::keep_result), if any.
    ///
    /// # Errors
    ///
    /// Fails if the stored result can't be deserialized as a `T`, or if it is sealed and the outbox's seal can't open it.
    pub fn result<T: DeserializeOwned>(&self) -> Result<Option<T>, serde_json::Error> {
        match &self.0 {
            None => Ok(None),
            Some(Ok(json)) => serde_json::from_str(json).map(Some),
            Some(Err(error)) => Err(serde_json::Error::custom(error)),
        }
    }
}

/// Returns the text to store for a result.
pub(super) fn seal(outbox: &Outbox, json: String) -> Result<String, Error> {
    match &outbox.settings().seal {
        Some(sealer) => sealer.seal(TOPIC, &json),
        None => Ok(json),
    }
}

/// Returns the JSON of a stored result.
pub(super) fn open(outbox: &Outbox, stored: String) -> Result<String, SealError> {
    if seal::looks_sealed(&stored) {
        seal::open(outbox.settings().seal.as_ref(), TOPIC, &stored)
    } else {
        Ok(stored)
    }
}
