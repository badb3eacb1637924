//! Recognizes whether a repeated request has the same content as the first.

use sha2::{Digest as _, Sha256};

use super::request_key::{RequestKey, hex};
use crate::{row::fnv::hash_bytes, store::Handled};

/// The digests of a request's content. Stored rows depend on their formats, which must not change.
#[derive(Debug, Clone)]
pub(super) struct Content {
    digest: [u8; 32],
    /// The fingerprint that versions up to 0.2.0 have stored. It is only compared, because a short content can be guessed from it.
    unkeyed: String,
}

impl Content {
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self::of_parts([bytes], bytes)
    }

    /// Only `parts` identify the request. `sent` is the request as the client has sent it.
    pub(super) fn of_parts<'p>(parts: impl IntoIterator<Item = &'p [u8]>, sent: &[u8]) -> Self {
        let mut digest = Sha256::new();
        for part in parts {
            digest.update((part.len() as u64).to_be_bytes());
            digest.update(part);
        }
        Self {
            digest: digest.finalize().into(),
            unkeyed: format!("{:x}-{:016x}", sent.len(), hash_bytes(sent)),
        }
    }

    /// The text to store. It depends on the client and its key, which are not stored, so a guess at the content can't be tested with it.
    pub(super) fn fingerprint(&self, key: &RequestKey) -> String {
        let digest = Sha256::new().chain_update(self.digest);
        hex(&digest.chain_update(&key.secret).finalize())
    }

    /// Whether the row was stored for this content.
    pub(super) fn is_in(&self, row: &Handled, key: &RequestKey) -> bool {
        let stored = row.fingerprint.as_ref();
        stored.is_some_and(|stored| *stored == self.unkeyed || *stored == self.fingerprint(key))
    }
}
