//! Opens the connections of the sink and the source.

use std::sync::Arc;

use lapin::{Connection, ConnectionProperties, Error, uri::AMQPUri};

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
