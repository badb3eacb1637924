//! The id by which an inbox recognizes a message.

use uuid::Uuid;

use super::spellings::Spellings;
use crate::{Delivery, Error, error::Kind};

/// The id of a message in an [`Inbox`](crate::inbox::Inbox). You can pass a `Uuid`, a string, a `&Delivery`, or an `Option<&str>` such as a
/// header's value. The inbox returns an error for `None`.
///
/// All spellings of a UUID count as the same id: upper or lower case, with or without hyphens, in braces, or after `urn:uuid:`. Any
/// other text is compared byte by byte.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageId(Option<String>);

const LONGEST: usize = 1_024;

impl MessageId {
    pub(super) fn spellings(self) -> Result<Spellings, Error> {
        self.checked().map(|id| Spellings::of(&id))
    }

    pub(super) fn checked(self) -> Result<String, Error> {
        let refused = match self.0 {
            None => "the message has no id: is a header missing?",
            Some(id) if id.is_empty() => "the message's id is empty",
            Some(id) if id.len() > LONGEST => "the message's id is longer than 1,024 bytes",
            Some(id) if id.contains('\0') => {
                "the message's id contains a NUL character, which Postgres can't store"
            }
            Some(id) => return Ok(id),
        };
        Err(Error::new(Kind::Inbox(refused)))
    }
}

impl From<&Delivery> for MessageId {
    fn from(delivery: &Delivery) -> Self {
        delivery.id().into()
    }
}

impl From<Uuid> for MessageId {
    fn from(id: Uuid) -> Self {
        Self(Some(id.to_string()))
    }
}

impl From<String> for MessageId {
    fn from(id: String) -> Self {
        Self(Some(id))
    }
}

impl From<&String> for MessageId {
    fn from(id: &String) -> Self {
        id.as_str().into()
    }
}

impl From<&str> for MessageId {
    fn from(id: &str) -> Self {
        Self(Some(id.to_owned()))
    }
}

impl From<Option<&str>> for MessageId {
    fn from(id: Option<&str>) -> Self {
        Self(id.map(str::to_owned))
    }
}
