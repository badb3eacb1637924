//! Finds out whether an SNS topic has a subscription. Without one, SNS acknowledges a message and discards it.

use std::{collections::HashMap, sync::Arc, time::Duration};

use aws_sdk_sns::Client;
use outbox::HandlerError;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::check::check;

/// How long messages wait for a repeated question, before the last answer is used.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long the sink sends to a topic before it asks again.
const TRUSTED_FOR: Duration = Duration::from_secs(30);

/// What SNS last said about each topic, by its ARN. A call holds the topic's lock while it asks, so that no other call sends meanwhile.
#[derive(Default)]
pub(crate) struct Subscriptions(Mutex<HashMap<String, Arc<tokio::sync::Mutex<Option<Answer>>>>>);

struct Answer {
    is_unsubscribed: bool,
    /// When the sink last asked, with or without success.
    asked_at: Instant,
}

impl Subscriptions {
    /// Fails if the topic's messages have to wait. Only a topic that is missing, or whose first check is denied, is not `unavailable`.
    pub(crate) async fn check(&self, client: &Client, arn: &str) -> Result<(), HandlerError> {
        let topic = {
            // No code panics while holding this lock.
            let mut topics = self.0.lock();
            Arc::clone(topics.entry(arn.to_owned()).or_default())
        };
        let mut known = topic.lock().await;
        let answer = match &mut *known {
            None => {
                let is_unsubscribed = is_unsubscribed(client, arn).await?;
                known.insert(Answer {
                    is_unsubscribed: is_unsubscribed.ok_or_else(|| denied(arn))?,
                    asked_at: Instant::now(),
                })
            }
            Some(last) => {
                if last.is_unsubscribed || last.asked_at.elapsed() >= TRUSTED_FOR {
                    last.asked_at = Instant::now();
                    // A denial, a timeout or throttling keeps the last answer.
                    if let Ok(Ok(Some(now))) = timeout(PATIENCE, is_unsubscribed(client, arn)).await
                    {
                        last.is_unsubscribed = now;
                    }
                }
                last
            }
        };
        if answer.is_unsubscribed {
            return Err(HandlerError::unavailable(format!(
                "the SNS topic `{arn}` has no confirmed subscription, so it would discard messages; subscribe to it, or set `allow_loss`"
            )));
        }
        Ok(())
    }
}

/// Fails if the topic does not exist, and returns `None` if the caller may not ask. A service that does not report the number of
/// subscriptions counts as having one.
pub(crate) async fn is_unsubscribed(
    client: &Client,
    arn: &str,
) -> Result<Option<bool>, HandlerError> {
    let asked = client.get_topic_attributes().topic_arn(arn).send();
    let response = check(format!("the SNS topic `{arn}`"), asked, |error| {
        error.is_not_found_exception() || error.is_invalid_parameter_exception()
    });
    Ok(response.await?.map(|response| {
        let attributes = response.attributes.unwrap_or_default();
        attributes
            .get("SubscriptionsConfirmed")
            .is_some_and(|count| count == "0")
    }))
}

fn denied(arn: &str) -> HandlerError {
    HandlerError::dead_letter(format!(
        "the caller may not read the attributes of the SNS topic `{arn}`, so the sink cannot see whether it would discard messages; grant \
         `sns:GetTopicAttributes`, or set `allow_loss` to true to send without that check"
    ))
}
