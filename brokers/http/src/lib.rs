#![doc = include_str!("../README.md")]

mod builder;
mod headers;
mod reply;
mod signature;

use std::{fmt, sync::Arc, time::SystemTime};

use outbox::{HandlerError, Outgoing, Sink};
use reqwest::{
    Client, Url,
    header::{CONTENT_TYPE, HeaderMap, HeaderValue},
};

pub use self::builder::{HttpBuilder, InvalidConfig};
use self::{builder::Destinations, reply::Reply, signature::Key};

/// Sends messages to webhooks; see the [crate's page](crate). Cheap to clone.
#[derive(Clone)]
pub struct Http(Arc<Inner>);

struct Inner {
    client: Client,
    destinations: Destinations,
    keys: Vec<Key>,
    /// The same for each request.
    headers: HeaderMap,
    /// The `source` of CloudEvents.
    source: Option<HeaderValue>,
}

impl Http {
    /// Says where messages go, and how.
    pub fn builder() -> HttpBuilder {
        HttpBuilder::new()
    }

    /// Sends a message, and answers for it as soon as the receiver has said a status.
    async fn send(&self, message: Outgoing, url: Url) {
        let Inner {
            client,
            keys,
            headers,
            source,
            ..
        } = &*self.0;
        let id = message.id().to_string();
        let now = SystemTime::now();
        let mut all = HeaderMap::new();
        headers::add_own(&mut all, &message, &id, now, source.as_ref());
        if !keys.is_empty() {
            let signature = signature::header(keys, &id, now, message.payload());
            all.insert("webhook-signature", signature);
        }
        all.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        all.extend(headers.clone());
        headers::add_messages(&mut all, message.headers());
        let request = client.post(url).headers(all);
        let answer = request.body(message.payload().to_owned()).send().await;
        let reply = match &answer {
            Ok(response) => reply::of_response(response),
            Err(error) => reply::of_error(error),
        };
        match reply {
            Reply::Taken => message.ack(),
            Reply::Refused(error) => message.fail(error),
            Reply::None(why) => message.unanswered(why),
        }
        if let Ok(response) = answer {
            reply::read(response).await;
        }
    }
}

impl Sink for Http {
    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        match self.0.destinations.of(topic) {
            Some(_) => Ok(()),
            None => Err(HandlerError::dead_letter(
                "it has no URL; give one by `HttpBuilder::topic`, or one for all topics by `HttpBuilder::url`",
            )),
        }
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        for message in messages {
            let Some(url) = self.0.destinations.of(message.topic()) else {
                message.unavailable("the topic has no URL");
                continue;
            };
            self.send(message, url.clone()).await;
        }
    }
}

impl fmt::Debug for Http {
    /// Neither URLs nor headers, since both may hold secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http").finish_non_exhaustive()
    }
}
