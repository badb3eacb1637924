//! Feeds a relay's sources without a broker.

use uuid::Uuid;

use super::Kit;
use crate::{Error, Publish, publish::Contents, source::Record};

impl<S: Send + Sync + 'static> Kit<S> {
    /// Stores a message as if its [source](crate::docs::receiving#testing) had delivered it under this published id. Call it again
    /// with the same id to test a duplicate. The message may be of any version. The source's format and `decode` function are not used.
    ///
    /// Returns the id of the new row, or `None` for a duplicate. Call [`drain`](Self::drain) to deliver it.
    ///
    /// # Errors
    ///
    /// [`Error::is_invalid`] if the message breaks its rules, and [`Error::is_config`] if no source receives its topic. If several do,
    /// the first one by name is used.
    pub async fn receive<M: Publish>(&self, id: &str, message: &M) -> Result<Option<Uuid>, Error> {
        let publication = message.publication();
        let message = publication.message();
        let source = self
            .relay
            .converters()
            .find(|source| source.topics.contains_key(message.topic()));
        let source = source.ok_or_else(|| {
            Error::config(format!(
                "the relay does not receive `{}`; list its message after `receives` in the router",
                message.topic()
            ))
        })?;
        let Contents {
            payload, variant, ..
        } = message.contents()?;
        let mut record = Record::new(payload)
            .header(crate::row::headers::MESSAGE_ID, id)
            .topic(message.topic())
            .version(variant.number().to_string());
        if let Some(key) = message.own_key() {
            record = record.key(&*key);
        }
        self.relay.store_record(&source.for_json(), record).await
    }

    /// Stores a record as if the source with this name had read it. Use it to test the source's options, a `decode` function, or bad
    /// input. Returns the id of the new row, or `None` if the record is a duplicate or ignored.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the relay has no such source.
    pub async fn receive_record(
        &self,
        source: &str,
        record: Record,
    ) -> Result<Option<Uuid>, Error> {
        let found = self
            .relay
            .converters()
            .find(|own| own.options.name == source);
        let found = found.ok_or_else(|| {
            Error::config(format!(
                "the relay has no source named {source:?}; use the name from its options"
            ))
        })?;
        self.relay.store_record(found, record).await
    }
}
