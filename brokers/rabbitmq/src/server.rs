//! Opens the connections of the sink and the source.

use std::{sync::Arc, time::Duration};

use lapin::{Connection, ConnectionProperties, Error, ErrorKind, uri::AMQPUri};

/// Timeout for connecting. A server that is starting may accept a connection and never respond on it.
const TO_CONNECT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Server {
    address: Arc<str>,
    #[cfg(feature = "tls-rustls")]
    pub(crate) tls: Option<Arc<rustls::ClientConfig>>,
}

impl Server {
    pub(crate) fn new(address: String) -> Self {
        Self {
            address: address.into(),
            #[cfg(feature = "tls-rustls")]
            tls: None,
        }
    }

    pub(crate) fn uri(&self) -> Result<AMQPUri, &'static str> {
        // The parser's error can quote the address, including its password.
        self.address
            .parse()
            .map_err(|_| "the address is not a valid AMQP URL")
    }

    pub(crate) async fn connect(&self, uri: AMQPUri) -> Result<Connection, Error> {
        #[cfg(feature = "tls-rustls")]
        if let (Some(tls), lapin::uri::AMQPScheme::AMQPS) = (&self.tls, &uri.scheme) {
            return connect_with(uri, Arc::clone(tls).into()).await;
        }
        Connection::connect_uri(uri, ConnectionProperties::default()).await
    }
}

/// Limits the time of an attempt to connect, and describes its failure.
pub(crate) async fn connecting<T>(
    attempt: impl Future<Output = Result<T, Error>>,
) -> Result<T, String> {
    let ended = tokio::time::timeout(TO_CONNECT, attempt).await;
    let ended = ended.map_err(|_| "the connection to RabbitMQ timed out")?;
    ended.map_err(|error| match error.kind() {
        ErrorKind::IOError(_) => format!("RabbitMQ is unreachable: {error}"),
        _ => error.to_string(),
    })
}

/// lapin's own TLS settings can add a CA, but cannot stop trusting those of the system.
#[cfg(feature = "tls-rustls")]
async fn connect_with(uri: AMQPUri, tls: lapin::tcp::RustlsConnector) -> Result<Connection, Error> {
    Connection::connector(
        uri,
        lapin::runtime::default_runtime()?,
        async move |uri, runtime| {
            let address = runtime.to_socket_addrs((uri.authority.host.clone(), uri.authority.port));
            let stream = lapin::tcp::AsyncTcpStream::connect(&runtime, address).await?;
            Ok(stream.into_rustls(&tls, &uri.authority.host).await?)
        },
        ConnectionProperties::default(),
    )
    .await
}
