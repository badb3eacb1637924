//! SQS and SNS as far as their documentation says what no server of the tests does: answers for a part of a call, and
//! throttling.

use std::{
    future::IntoFuture as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use axum::{Router, http::StatusCode};
use serde_json::{Value, json};

/// Both services at one port. Of five messages they take the first one only; of others all.
pub(crate) struct Played {
    pub(crate) port: u16,
    throttles: Arc<AtomicBool>,
}

/// Why messages are refused: the place in their call, the code, and whether that is the sender's fault. The fifth one is
/// not mentioned.
const REFUSED: [(usize, &str, bool); 3] = [
    (1, "InternalError", false),
    (2, "RequestThrottled", true),
    (3, "InvalidMessageContents", true),
];

impl Played {
    pub(crate) async fn start() -> Self {
        let throttles = Arc::new(AtomicBool::new(false));
        let is_throttled = Arc::clone(&throttles);
        let router = Router::new().fallback(move |request: String| {
            let is_throttled = is_throttled.load(Ordering::SeqCst);
            async move {
                match request.contains("Action=") {
                    true => sns(&request, is_throttled),
                    false => sqs(&request, is_throttled),
                }
            }
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { port, throttles }
    }

    pub(crate) fn throttles(&self, throttles: bool) {
        self.throttles.store(throttles, Ordering::SeqCst);
    }
}

/// How many messages of a call are taken, and which are refused.
fn said(messages: usize) -> (usize, &'static [(usize, &'static str, bool)]) {
    match messages {
        5 => (1, &REFUSED),
        all => (all, &[]),
    }
}

fn sqs(request: &str, is_throttled: bool) -> (StatusCode, String) {
    if is_throttled {
        let error = json!({ "__type": "com.amazonaws.sqs#RequestThrottled", "message": "slow" });
        return (StatusCode::BAD_REQUEST, error.to_string());
    }
    let request: Value = serde_json::from_str(request).expect("JSON");
    let (taken, refused) = said(request["Entries"].as_array().map_or(0, Vec::len));
    let taken = (0..taken)
        .map(|n| json!({ "Id": n.to_string(), "MessageId": "m", "MD5OfMessageBody": "m" }));
    let refused = refused
        .iter()
        .map(|(n, code, fault)| json!({ "Id": n.to_string(), "Code": code, "SenderFault": fault }));
    let (taken, refused): (Vec<_>, Vec<_>) = (taken.collect(), refused.collect());
    let answer = json!({ "Successful": taken, "Failed": refused });
    (StatusCode::OK, answer.to_string())
}

fn sns(request: &str, is_throttled: bool) -> (StatusCode, String) {
    if is_throttled {
        let error =
            "<Error><Type>Sender</Type><Code>Throttled</Code><Message>slow</Message></Error>";
        let error = format!("<ErrorResponse>{error}</ErrorResponse>");
        return (StatusCode::TOO_MANY_REQUESTS, error);
    }
    let (taken, refused) = said(request.matches(".Id=").count());
    let taken =
        (0..taken).map(|n| format!("<member><Id>{n}</Id><MessageId>m</MessageId></member>"));
    let refused = refused.iter().map(|(n, code, fault)| {
        format!(
            "<member><Id>{n}</Id><Code>{code}</Code><SenderFault>{fault}</SenderFault></member>"
        )
    });
    let (taken, refused): (String, String) = (taken.collect(), refused.collect());
    let lists = format!("<Successful>{taken}</Successful><Failed>{refused}</Failed>");
    let result = format!("<PublishBatchResult>{lists}</PublishBatchResult>");
    (
        StatusCode::OK,
        format!("<PublishBatchResponse>{result}</PublishBatchResponse>"),
    )
}
