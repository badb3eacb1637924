//! Starts and stops the page's server, and tries its address for a dry run.

use std::{
    io::{self, ErrorKind},
    net::Ipv4Addr,
    sync::Arc,
    time::Duration,
};

use tokio::{net::TcpListener, sync::oneshot, task::JoinHandle};

#[cfg(unix)]
use super::socket::SocketFile;
use super::{Mode, Page, proxy::Address};
use crate::{database::Database, failure::Failure, show::print};

/// How long a shutdown waits for the requests in progress.
const GRACE: Duration = Duration::from_secs(5);

/// The running page. Dropping it stops the server without waiting for requests.
pub(crate) struct Server {
    #[cfg(unix)]
    socket_file: Option<SocketFile>,
    running: oneshot::Sender<()>,
    task: JoinHandle<io::Result<()>>,
}

impl Page {
    /// Serves the page in the background, and passes a line without secrets to `announce`.
    pub(crate) async fn start(
        &self,
        database: &Database,
        announce: impl Fn(&str),
    ) -> Result<Server, Failure> {
        // Slow pages must not use up the connections that a relay needs.
        let database = database.with_separate_pool()?;
        let page = outbox_web::builder(&database.handle).outbox(database.outbox);
        let failed = |error| Failure::Failed(self.cannot_listen(&error));
        let (running, stopped) = oneshot::channel();
        let stopped = async { stopped.await.unwrap_or_default() };
        #[cfg(unix)]
        let mut socket_file = None;
        let task = match &self.mode {
            Mode::Local { port } => {
                // The journal needs a name.
                let user = || std::env::var("USER").ok().filter(|user| !user.is_empty());
                let name = database.operator.or_else(user);
                let name = name.as_deref().unwrap_or("operator");
                let page = page.local(name, *port).await.map_err(failed)?;
                print(page.url())?;
                announce(
                    "open the printed URL in a browser; anyone on this machine who has it gets full access",
                );
                tokio::spawn(page.serve(stopped))
            }
            Mode::Proxy(proxy) => {
                let routes = Arc::clone(&proxy.gate).protect(page, &proxy.prefix);
                match &proxy.address {
                    Address::Tcp(address) => {
                        let listener = TcpListener::bind(address).await.map_err(failed)?;
                        announce(&proxy.describe(&Address::Tcp(listener.local_addr()?)));
                        let server = axum::serve(listener, routes);
                        tokio::spawn(server.with_graceful_shutdown(stopped).into_future())
                    }
                    #[cfg(unix)]
                    Address::Unix(socket) => {
                        let (listener, file) = socket.bind().await.map_err(failed)?;
                        socket_file = Some(file);
                        announce(&proxy.describe(&proxy.address));
                        let server = axum::serve(listener, routes);
                        tokio::spawn(server.with_graceful_shutdown(stopped).into_future())
                    }
                }
            }
        };
        Ok(Server {
            #[cfg(unix)]
            socket_file,
            running,
            task,
        })
    }

    /// Tries the address. One that is in use gives only a warning, because it may belong to the process that is about to be replaced.
    pub(crate) async fn check(&self) -> Result<Option<String>, Failure> {
        let checked = match &self.mode {
            Mode::Local { port } => TcpListener::bind((Ipv4Addr::LOCALHOST, *port))
                .await
                .map(drop),
            Mode::Proxy(proxy) => match &proxy.address {
                Address::Tcp(address) => TcpListener::bind(address).await.map(drop),
                #[cfg(unix)]
                Address::Unix(socket) => socket.check().await,
            },
        };
        match checked {
            Ok(()) => Ok(None),
            Err(error) if error.kind() == ErrorKind::AddrInUse => Ok(Some(
                "the web page's address is in use, and must be free when the page starts"
                    .to_owned(),
            )),
            Err(error) => Err(Failure::Usage(self.cannot_listen(&error))),
        }
    }

    fn cannot_listen(&self, error: &io::Error) -> String {
        let address = match &self.mode {
            Mode::Local { port } => {
                return format!(
                    "cannot listen on port {port}: {error}; give the web page another port"
                );
            }
            Mode::Proxy(proxy) => &proxy.address,
        };
        let fix = match address {
            Address::Tcp(_) => "set `listen` in [web.proxy] to another address",
            #[cfg(unix)]
            Address::Unix(_) => {
                "set `socket` in [web.proxy] to a free path in an existing directory that only this user can write to"
            }
        };
        format!("cannot serve the web page at {address}: {error}; {fix}")
    }
}

impl Server {
    /// Stops accepting connections, and waits a limited time for the requests in progress.
    pub(crate) async fn stop(self) {
        // Removed while the listener is still open, so that a successor's socket cannot have the same inode.
        #[cfg(unix)]
        drop(self.socket_file);
        drop(self.running);
        // axum's server never returns an error.
        let _ = tokio::time::timeout(GRACE, self.task).await;
    }
}
