//! A proxy on loopback that adds the delay of a network, so that a round trip has its usual price.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    time::sleep,
};

use crate::Result;

/// In each direction. Tokio's timer rounds up, which can add as much again.
const DELAY: Duration = Duration::from_millis(1);

/// Starts a proxy for the server of this URL, and returns the URL that leads through it.
pub(crate) async fn start(url: &str) -> Result<String> {
    let server = url
        .rsplit_once('@')
        .and_then(|(_, rest)| rest.split_once('/'));
    let (server, _) = server.ok_or("the proxy needs a URL with a user, a host and a port")?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let proxied = url.replace(server, &listener.local_addr()?.to_string());
    let server = server.to_owned();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, server.clone()));
        }
    });
    Ok(proxied)
}

async fn serve(mut client: TcpStream, server: String) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    tokio::select! {
        ended = copy(from_client, to_server) => ended,
        ended = copy(from_server, to_client) => ended,
    }
}

async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(1 << 20);
    while from.read_buf(&mut bytes).await? > 0 {
        sleep(DELAY).await;
        to.write_all(&bytes).await?;
        bytes.clear();
    }
    Ok(())
}
