//! `[sns.NAME]` and `[sqs.NAME]`. Credentials come from the standard AWS sources: the environment, a profile, or the role of the
//! container or machine.

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_smithy_http_client::{
    Builder,
    tls::{Provider, rustls_provider::CryptoMode},
};
use outbox_sns::{Sns, Sqs};
use serde::Deserialize;

use super::{AnySink, template::Template};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Topic {
    arn: Template,
    /// Replaces the dots in a topic, which SNS names cannot contain.
    dots: Option<String>,
    region: Option<String>,
    /// A custom endpoint to use instead of AWS.
    endpoint: Option<String>,
    #[serde(default)]
    always_send_topic: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Queue {
    url: Template,
    /// Replaces the dots in a topic, which SQS names cannot contain.
    dots: Option<String>,
    region: Option<String>,
    /// A custom endpoint to use instead of AWS.
    endpoint: Option<String>,
    #[serde(default)]
    always_send_topic: bool,
}

impl Topic {
    pub(super) async fn open(self) -> Result<Box<dyn AnySink>, String> {
        // arn:aws:sns:REGION:ACCOUNT:NAME
        let region = self.region.or_else(|| part(&self.arn.0, ':', 3));
        let region = region.or_else(environment);
        let region = region.ok_or("`arn` contains no region; set `region`")?;
        let config = config(region, self.endpoint).await;
        let arn = named(self.arn, self.dots);
        Ok(Box::new(
            Sns::new(aws_sdk_sns::Client::new(&config), arn)
                .always_send_topic(self.always_send_topic),
        ))
    }
}

impl Queue {
    pub(super) async fn open(self) -> Result<Box<dyn AnySink>, String> {
        let client = sqs_client(&self.url.0, self.region, self.endpoint).await?;
        let url = named(self.url, self.dots);
        Ok(Box::new(
            Sqs::new(client, url).always_send_topic(self.always_send_topic),
        ))
    }
}

/// Creates a client for the queue at this URL.
pub(crate) async fn sqs_client(
    url: &str,
    region: Option<String>,
    endpoint: Option<String>,
) -> Result<aws_sdk_sqs::Client, String> {
    // https://sqs.REGION.amazonaws.com/ACCOUNT/NAME
    let is_aws = url.starts_with("https://sqs.");
    let found = part(url, '.', 1).filter(|_| is_aws);
    let region = region.or(found);
    let region = region.or_else(environment);
    let region = region.ok_or("`url` contains no region; set `region`")?;
    // For a queue outside AWS, the endpoint is the origin of the queue's URL.
    let own = (!url.contains(".amazonaws.com")).then(|| origin(url));
    let config = config(region, endpoint.or(own)).await;
    Ok(aws_sdk_sqs::Client::new(&config))
}

/// The scheme, host and port of a URL, such as `https://queues.example:9324`.
fn origin(url: &str) -> String {
    let host = url.find("://").map_or(0, |at| at + 3);
    let end = url[host..].find('/').map_or(url.len(), |at| host + at);
    url[..end].to_owned()
}

fn part(text: &str, separator: char, n: usize) -> Option<String> {
    let part = text.split(separator).nth(n);
    part.filter(|part| !part.is_empty()).map(str::to_owned)
}

/// The region from the standard AWS environment variable.
fn environment() -> Option<String> {
    std::env::var("AWS_REGION").ok()
}

fn named(template: Template, dots: Option<String>) -> impl Fn(&str) -> String + Send + Sync {
    move |topic| match &dots {
        Some(dots) => template.of(&topic.replace('.', dots)),
        None => template.of(topic),
    }
}

async fn config(region: String, endpoint: Option<String>) -> SdkConfig {
    let tls = Provider::Rustls(CryptoMode::Ring);
    let mut config = aws_config::defaults(BehaviorVersion::latest())
        .http_client(Builder::new().tls_provider(tls).build_https())
        .region(Region::new(region));
    if let Some(endpoint) = endpoint {
        config = config.endpoint_url(endpoint);
    }
    config.load().await
}
