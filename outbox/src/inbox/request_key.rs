//! The row of a client's idempotency key, and the rows that version 0.1 has stored for it.

use sha2::{Digest as _, Sha256};

use super::{MessageId, spellings::Spellings};
use crate::{Error, error::Kind};

/// An idempotency key of one client.
pub(super) struct RequestKey {
    /// The key and the client, which the inbox does not store.
    pub(super) secret: String,
    /// The name of the key's row: a hash of the client and the key. Stored rows have it, so it must not change.
    pub(super) row: String,
    /// Rows of version 0.1 that name this client, best match first.
    pub(super) named: Vec<String>,
    /// Rows of version 0.1 that name no client, so they may belong to anyone.
    pub(super) unnamed: Vec<String>,
}

impl RequestKey {
    pub(super) fn new(client: &str, key: MessageId) -> Result<Self, Error> {
        let Spellings { canonical, all } = key.spellings()?;
        Self::with(client, &canonical, all)
    }

    /// The IETF draft puts the header's value in quotes, and many clients leave them out. A key with escapes stays as it is: without its
    /// quotes it could equal the quoted spelling of another key.
    #[cfg(feature = "axum-0_8")]
    pub(super) fn of_header(client: &str, sent: &str) -> Result<Self, Error> {
        let inner = sent
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'));
        let key = inner
            .filter(|inner| !inner.contains(['"', '\\']))
            .unwrap_or(sent);
        let Spellings { canonical, all } = MessageId::from(key).spellings()?;
        let forms = all
            .into_iter()
            .flat_map(|bare| [format!("\"{bare}\""), bare].into_iter().rev());
        Self::with(
            client,
            &canonical,
            [sent.to_owned()].into_iter().chain(forms).collect(),
        )
    }

    fn with(client: &str, canonical: &str, spellings: Vec<String>) -> Result<Self, Error> {
        if client.is_empty() {
            return Err(Error::new(Kind::Inbox(
                "the request's client is empty; pass the id of the authenticated user or account",
            )));
        }
        // The key has no NUL, so no two pairs give the same text.
        let secret = format!("{canonical}\0{client}");
        let storable = |suffix: &str| {
            let names = spellings
                .iter()
                .map(|key| MessageId::from(format!("{key}{suffix}")));
            Vec::from_iter(names.flat_map(MessageId::checked))
        };
        Ok(Self {
            row: format!("request {}", hex(&Sha256::digest(&secret))),
            secret,
            named: storable(&format!("\n{client}")),
            unnamed: [storable(""), storable("\n")].concat(),
        })
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
