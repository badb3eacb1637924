//! Clients for a local server that emulates SNS and SQS. A real service would load its settings with the `aws-config` crate.

macro_rules! client {
    ($name:ident, $sdk:ident) => {
        #[doc = concat!("Creates a client of `", stringify!($sdk), "`.")]
        #[must_use]
        pub fn $name(endpoint: &str) -> $sdk::Client {
            use $sdk::config::{BehaviorVersion, Credentials, Region};

            let config = $sdk::Config::builder()
                .behavior_version(BehaviorVersion::latest())
                .region(Region::new("eu-central-1"))
                .credentials_provider(Credentials::new("test", "test", None, None, "static"))
                .endpoint_url(endpoint)
                .http_client(aws_smithy_http_client::Builder::new().build_http());
            $sdk::Client::from_conf(config.build())
        }
    };
}

client!(sns, aws_sdk_sns);
client!(sqs, aws_sdk_sqs);
