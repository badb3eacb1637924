//! SQS and SNS as far as their documentation says what no server of the tests does: answers for a part of a call,
//! throttling, and a topic's `MaximumMessageSize`.

use std::{
    future::IntoFuture as _,
    sync::{Arc, Mutex},
};

use axum::{Router, http::StatusCode};
use serde_json::{Value, json};

/// Both services at one port. Of five messages they take the first one only; of others all.
pub(crate) struct Played {
    pub(crate) port: u16,
    behaviour: Arc<Mutex<Behaviour>>,
}

#[derive(Clone, Copy, Default)]
struct Behaviour {
    throttles: bool,
    /// Every entry is refused with this code, as the sender's fault.
    refuses: Option<&'static str>,
    /// The most bytes of a request to SNS.
    max_size: Option<usize>,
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
        let behaviour = Arc::new(Mutex::new(Behaviour::default()));
        let shared = Arc::clone(&behaviour);
        let router = Router::new().fallback(move |request: String| {
            let behaviour = *shared.lock().expect("not poisoned");
            async move {
                match request.contains("Action=") {
                    true => sns(&request, behaviour),
                    false => sqs(&request, behaviour),
                }
            }
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { port, behaviour }
    }

    pub(crate) fn throttles(&self, throttles: bool) {
        self.behaviour.lock().expect("not poisoned").throttles = throttles;
    }

    pub(crate) fn refuses(&self, code: Option<&'static str>) {
        self.behaviour.lock().expect("not poisoned").refuses = code;
    }

    pub(crate) fn max_size(&self, bytes: usize) {
        self.behaviour.lock().expect("not poisoned").max_size = Some(bytes);
    }
}

/// How many messages of a call are taken, and which are refused.
fn said(messages: usize, behaviour: Behaviour) -> (usize, Vec<(usize, &'static str, bool)>) {
    match (messages, behaviour.refuses) {
        (all, Some(code)) => (0, (0..all).map(|n| (n, code, true)).collect()),
        (5, None) => (1, REFUSED.to_vec()),
        (all, None) => (all, Vec::new()),
    }
}

fn sqs(request: &str, behaviour: Behaviour) -> (StatusCode, String) {
    if behaviour.throttles {
        let error = json!({ "__type": "com.amazonaws.sqs#RequestThrottled", "message": "slow" });
        return (StatusCode::BAD_REQUEST, error.to_string());
    }
    let request: Value = serde_json::from_str(request).expect("JSON");
    let (taken, refused) = said(request["Entries"].as_array().map_or(0, Vec::len), behaviour);
    let taken = (0..taken)
        .map(|n| json!({ "Id": n.to_string(), "MessageId": "m", "MD5OfMessageBody": "m" }));
    let refused = refused
        .iter()
        .map(|(n, code, fault)| json!({ "Id": n.to_string(), "Code": code, "SenderFault": fault }));
    let (taken, refused): (Vec<_>, Vec<_>) = (taken.collect(), refused.collect());
    let answer = json!({ "Successful": taken, "Failed": refused });
    (StatusCode::OK, answer.to_string())
}

fn sns_error(code: &str, text: &str) -> String {
    let error = format!("<Type>Sender</Type><Code>{code}</Code><Message>{text}</Message>");
    format!("<ErrorResponse><Error>{error}</Error></ErrorResponse>")
}

fn sns(request: &str, behaviour: Behaviour) -> (StatusCode, String) {
    if behaviour.throttles {
        return (
            StatusCode::TOO_MANY_REQUESTS,
            sns_error("Throttled", "slow"),
        );
    }
    if behaviour
        .max_size
        .is_some_and(|bytes| request.len() > bytes)
    {
        return (
            StatusCode::BAD_REQUEST,
            sns_error("BatchRequestTooLong", "too long"),
        );
    }
    if request.contains("Action=GetTopicAttributes") {
        let result = "<GetTopicAttributesResult></GetTopicAttributesResult>";
        let answer = format!("<GetTopicAttributesResponse>{result}</GetTopicAttributesResponse>");
        return (StatusCode::OK, answer);
    }
    let (taken, refused) = said(request.matches(".Id=").count(), behaviour);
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
