//! A mock of SQS and SNS for documented behaviour that the emulator lacks: partially failed calls, throttling, and a topic's
//! `MaximumMessageSize`.

use std::{
    future::IntoFuture as _,
    sync::{Arc, Mutex},
};

use axum::{Router, http::StatusCode};
use serde_json::{Value, json};

/// Serves both APIs on one port. If a call has exactly five messages, only the first is accepted. Other calls succeed entirely.
pub(crate) struct Played {
    pub(crate) port: u16,
    behaviour: Arc<Mutex<Behaviour>>,
}

#[derive(Clone, Copy, Default)]
struct Behaviour {
    throttles: bool,
    /// If set, every entry is rejected with this code and marked as the sender's fault.
    refuses: Option<&'static str>,
    /// Maximum size of an SNS request, in bytes.
    max_size: Option<usize>,
    /// The number of confirmed subscriptions, if the topic's attributes have it.
    subscriptions: Option<usize>,
    /// If set, a request for the topic's attributes fails with this code.
    withholds: Option<&'static str>,
}

/// The failed entries of a five-message call: the index, the error code, and whether it is the sender's fault. The fifth message is
/// missing from the response.
const REFUSED: [(usize, &str, bool); 3] = [
    (1, "InternalError", false),
    (2, "RequestThrottled", true),
    (3, "InvalidMessageContents", true),
];

impl Played {
    pub(crate) async fn start() -> Self {
        let behaviour = Arc::new(Mutex::new(Behaviour::default()));
        let for_server = Arc::clone(&behaviour);
        let router = Router::new().fallback(move |request: String| {
            let behaviour = *for_server.lock().expect("not poisoned");
            async move {
                if request.contains("Action=") {
                    sns(&request, behaviour)
                } else {
                    sqs(&request, behaviour)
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

    /// Sets the answer to a request for the topic's attributes: the number of subscriptions, or an error code.
    pub(crate) fn subscriptions(&self, answer: Result<Option<usize>, &'static str>) {
        let mut behaviour = self.behaviour.lock().expect("not poisoned");
        (behaviour.subscriptions, behaviour.withholds) = (answer.ok().flatten(), answer.err());
    }

    pub(crate) fn max_size(&self, bytes: usize) {
        self.behaviour.lock().expect("not poisoned").max_size = Some(bytes);
    }
}

/// Returns the number of accepted messages in a call, and the rejected ones.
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
        if let Some(code) = behaviour.withholds {
            return (StatusCode::BAD_REQUEST, sns_error(code, "no"));
        }
        let entry = behaviour.subscriptions.map(|count| {
            format!("<entry><key>SubscriptionsConfirmed</key><value>{count}</value></entry>")
        });
        let attributes = format!("<Attributes>{}</Attributes>", entry.unwrap_or_default());
        let result = format!("<GetTopicAttributesResult>{attributes}</GetTopicAttributesResult>");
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
