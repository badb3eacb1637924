//! Catalogue of the messages that a service publishes and handles.

mod asyncapi;
mod markdown;

use serde_json::Value;

use super::{Contract, describe};
use crate::{Router, event::Messages, message::MessageInfo};

/// A list of the messages that a service publishes and handles, which you can render as Markdown or as an AsyncAPI document.
///
/// ```
/// use outbox::schema::Catalogue;
///
/// #[outbox::message(topic = "orders.placed")]
/// pub struct OrderPlaced {
///     pub id: i64,
/// }
///
/// #[outbox::message(topic = "orders.shipped")]
/// pub struct OrderShipped {
///     pub id: i64,
/// }
///
/// #[outbox::handler]
/// pub async fn ship(_order: OrderPlaced) {}
///
/// static ROUTER: outbox::Router = outbox::router![ship];
///
/// # fn main() {
/// let catalogue = Catalogue::new("shop", "1.4.0")
///     .router(&ROUTER)
///     .publishes::<OrderShipped>();
/// let document = catalogue.asyncapi();
/// assert_eq!(document["channels"]["orders.placed"]["address"], "orders.placed");
/// assert!(catalogue.markdown().contains("## orders.shipped"));
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Catalogue {
    title: String,
    version: String,
    listed: Vec<Listed>,
}

/// A message, and how the service uses it.
#[derive(Debug, Clone)]
struct Listed {
    message: MessageInfo,
    /// The name of each handler, with its subscriber name if it has one.
    handlers: Vec<(&'static str, Option<&'static str>)>,
    published: bool,
}

impl Listed {
    /// The name of the message's type.
    fn title(&self) -> String {
        self.schema().map_or_else(
            || self.message.topic.to_owned(),
            |schema| schema.title().to_owned(),
        )
    }

    /// A name that is unique among all messages.
    fn name(&self) -> String {
        format!("{}.v{}", self.message.topic, self.message.version)
    }

    fn schema(&self) -> Option<Contract> {
        describe::short(&self.message)
    }
}

impl Catalogue {
    /// Creates an empty catalogue for the service with this name and version.
    pub fn new(title: impl Into<String>, version: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            version: version.into(),
            listed: Vec::new(),
        }
    }

    /// Adds the messages that a router handles, including those of the routers that it joins.
    #[must_use]
    pub fn router<S>(mut self, router: &Router<S>) -> Self {
        for entry in router.entries() {
            if let Some(message) = entry.info.lineage.message() {
                let handler = (entry.info.name, entry.info.subscriber);
                self.list(message).handlers.push(handler);
            }
        }
        self
    }

    /// Adds a message that the service publishes.
    #[must_use]
    pub fn publishes<M: Messages>(mut self) -> Self {
        for message in M::OUTBOX_TYPES
            .iter()
            .filter_map(|message| message.lineage.message())
        {
            self.list(message).published = true;
        }
        self
    }

    fn list(&mut self, message: MessageInfo) -> &mut Listed {
        let key = (message.topic, message.version);
        let place = self
            .listed
            .binary_search_by_key(&key, |listed| {
                (listed.message.topic, listed.message.version)
            })
            .unwrap_or_else(|place| {
                let listed = Listed {
                    message,
                    handlers: Vec::new(),
                    published: false,
                };
                self.listed.insert(place, listed);
                place
            });
        &mut self.listed[place]
    }

    /// Renders an [AsyncAPI 3.0](https://www.asyncapi.com/docs/reference/specification/v3.0.0) document. It has a channel for
    /// each topic, an operation for each handler and each published message, and the schemas.
    #[must_use]
    pub fn asyncapi(&self) -> Value {
        asyncapi::document(self)
    }

    /// Renders a Markdown page that lists each message with its topic, version, key, fields and their rules, handlers, and an
    /// example.
    #[must_use]
    pub fn markdown(&self) -> String {
        markdown::page(self)
    }
}
