//! The body of a response, which may be slow, huge or endless.

use std::{sync::Arc, time::Duration};

use reqwest::Response;
use tokio::{sync::Semaphore, time::timeout};

/// No more of a body is read, and for no longer.
const MAX_BYTES: usize = 64 * 1024;
const MAX_WAIT: Duration = Duration::from_secs(1);

/// How many bodies one sink discards at the same time. Each keeps a connection open.
const MAX_DISCARDING: usize = 64;

/// Reads bodies that nobody needs in the background. A connection can only be reused once its response has been read to the
/// end, but a delivery must not wait for that.
pub(crate) struct Discarder(Arc<Semaphore>);

impl Discarder {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_DISCARDING)))
    }

    /// Returns at once. Dropping a response that has not ended closes its connection.
    pub(crate) fn discard(&self, response: Response) {
        if response.content_length() != Some(0)
            && let Ok(permit) = Arc::clone(&self.0).try_acquire_owned()
        {
            tokio::spawn(async move {
                read(response).await;
                drop(permit);
            });
        }
    }
}

/// The start of the body as text. This is far more than the relay stores, because it masks a text before it cuts it.
pub(crate) async fn text(response: Response) -> String {
    let (bytes, is_complete) = read(response).await;
    let text = String::from_utf8_lossy(&bytes);
    // The body may break off within a value, and a mask would not recognise half of a card number or an address.
    let is_in_word = |c: char| !is_complete && !c.is_whitespace() && !"\"{}[]<>,;".contains(c);
    text.trim_end_matches(is_in_word).trim().to_owned()
}

/// Reads within the limits; also returns whether the body ended.
async fn read(mut response: Response) -> (Vec<u8>, bool) {
    let mut bytes = Vec::new();
    let to_end = async {
        while bytes.len() < MAX_BYTES {
            match response.chunk().await {
                Ok(Some(chunk)) => bytes.extend_from_slice(&chunk),
                Ok(None) => return true,
                Err(_) => break,
            }
        }
        false
    };
    let is_complete = timeout(MAX_WAIT, to_end).await.unwrap_or(false);
    (bytes, is_complete)
}
