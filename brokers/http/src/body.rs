//! Reads response bodies, which may be slow, huge or endless.

use std::{sync::Arc, time::Duration};

use reqwest::Response;
use tokio::{sync::Semaphore, time::timeout};

/// Limits on how much of a body is read, and for how long.
const MAX_BYTES: usize = 64 * 1024;
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Maximum number of bodies that one sink discards concurrently. Each of them keeps a connection open.
const MAX_DISCARDING: usize = 64;

/// Reads and discards unneeded bodies in the background. A connection can be reused only after its response has been read to the
/// end, but a delivery must not wait for that.
pub(crate) struct Discarder(Arc<Semaphore>);

impl Discarder {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_DISCARDING)))
    }

    /// Returns immediately. If a response is dropped before its body has ended, its connection is closed.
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

/// Returns the start of the body as text. This is much more than the relay stores, because the relay masks sensitive values before
/// it truncates the text.
pub(crate) async fn text(response: Response) -> String {
    let (bytes, is_complete) = read(response).await;
    let text = String::from_utf8_lossy(&bytes);
    // An incomplete body may end in the middle of a value, and masking would not recognize half of a card number or an address. So
    // drop the unfinished word.
    let is_in_word = |c: char| !is_complete && !c.is_whitespace() && !"\"{}[]<>,;".contains(c);
    text.trim_end_matches(is_in_word).trim().to_owned()
}

/// Reads the body up to the limits. Also returns whether the body was read to its end.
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
