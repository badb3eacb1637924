//! The HTTP client for AWS. The SDK's own client cannot present a client certificate. Like that client, reqwest follows `HTTPS_PROXY`,
//! `HTTP_PROXY` and `NO_PROXY`.

use std::collections::HashMap;

use aws_smithy_runtime_api::client::{
    http::{
        HttpConnector, HttpConnectorFuture, HttpConnectorSettings, SharedHttpClient,
        SharedHttpConnector, http_client_fn,
    },
    orchestrator::{HttpRequest, HttpResponse},
    result::ConnectorError,
};
use parking_lot::Mutex;
use reqwest::{Client, redirect::Policy};
use rustls::ClientConfig;

use crate::relay::tls::root_cause;

/// The SDK asks for a connector for each request, and its credential providers have timeouts of their own.
pub(super) fn client(tls: ClientConfig) -> SharedHttpClient {
    let connectors = Mutex::new(HashMap::new());
    http_client_fn(move |settings, _| {
        let mut connectors = connectors.lock();
        let connector = connectors.entry((settings.connect_timeout(), settings.read_timeout()));
        connector
            .or_insert_with(|| SharedHttpConnector::new(Connector::new(&tls, settings)))
            .clone()
    })
}

#[derive(Debug)]
struct Connector(Result<Client, String>);

impl Connector {
    fn new(tls: &ClientConfig, settings: &HttpConnectorSettings) -> Self {
        let mut client = Client::builder()
            .tls_backend_preconfigured(tls.clone())
            .redirect(Policy::none());
        if let Some(timeout) = settings.connect_timeout() {
            client = client.connect_timeout(timeout);
        }
        if let Some(timeout) = settings.read_timeout() {
            client = client.read_timeout(timeout);
        }
        Self(client.build().map_err(root_cause))
    }
}

impl HttpConnector for Connector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let client = self.0.clone();
        HttpConnectorFuture::new(async move { send(client.map_err(invalid)?, request).await })
    }
}

async fn send(client: Client, request: HttpRequest) -> Result<HttpResponse, ConnectorError> {
    let body = request.body().bytes().map(<[u8]>::to_vec);
    let body = body.ok_or_else(|| invalid("streaming requests are not supported"))?;
    let request = request.try_into_http1x().map_err(invalid)?.map(|_| body);
    let response = client
        .execute(request.try_into().map_err(failed)?)
        .await
        .map_err(failed)?;
    let status = response.status();
    let headers = response.headers().clone();
    let mut response = HttpResponse::new(
        status.into(),
        response.bytes().await.map_err(failed)?.into(),
    );
    *response.headers_mut() = headers.try_into().map_err(invalid)?;
    Ok(response)
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> ConnectorError {
    ConnectorError::other(error.into(), None)
}

/// The SDK retries both kinds of error.
fn failed(error: reqwest::Error) -> ConnectorError {
    if error.is_timeout() {
        ConnectorError::timeout(root_cause(error).into())
    } else {
        ConnectorError::io(root_cause(error).into())
    }
}
