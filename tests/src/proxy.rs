//! A proxy between a client and its server that injects network faults.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU16, AtomicUsize, Ordering},
    },
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::watch,
    task::JoinHandle,
};

/// Listens on a free port and forwards traffic until a fault is injected.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    state: Arc<State>,
    accepting: JoinHandle<()>,
}

#[derive(Debug)]
struct State {
    /// Connections up to this number are swallowed or cut.
    faults: watch::Sender<Faults>,
    accepted: AtomicUsize,
    open: AtomicUsize,
    requests: AtomicUsize,
    /// The server's port.
    port: AtomicU16,
}

/// The faults that apply to each connection. Connections are numbered from 1.
#[derive(Debug, Clone, Copy, Default)]
struct Faults {
    /// Connections up to this number silently stop passing traffic.
    swallowed: usize,
    /// Connections up to this number stop passing responses.
    muted: usize,
    /// Connections up to this number are closed.
    cut: usize,
    /// Connections up to this number are reset, which discards data in transit.
    reset: usize,
    /// New connections are closed at once.
    refusing: bool,
    /// The latency added to all traffic.
    delay: Duration,
}

impl Proxy {
    /// A proxy of the server at this address.
    ///
    /// # Panics
    ///
    /// If no port is free.
    pub async fn to(server: impl Into<String>, port: u16) -> Self {
        Self::at("127.0.0.1", server, port).await
    }

    /// A proxy that listens on this address of the machine, such as `::1`.
    ///
    /// # Panics
    ///
    /// If no port is free there.
    pub async fn at(host: &str, server: impl Into<String>, port: u16) -> Self {
        let listener = TcpListener::bind((host, 0)).await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let state = Arc::new(State {
            faults: watch::channel(Faults::default()).0,
            accepted: AtomicUsize::new(0),
            open: AtomicUsize::new(0),
            requests: AtomicUsize::new(0),
            port: AtomicU16::new(port),
        });
        let accepting = tokio::spawn(accept(listener, server.into(), Arc::clone(&state)));
        Self {
            address,
            state,
            accepting,
        }
    }

    /// The port on which the proxy listens. The host is 127.0.0.1 by default.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// How many connections it has accepted so far.
    #[must_use]
    pub fn accepted(&self) -> usize {
        self.state.accepted.load(Ordering::SeqCst)
    }

    /// How many times the clients have sent data. A statement takes at least one request, and one for each 16 KiB.
    #[must_use]
    pub fn requests(&self) -> usize {
        self.state.requests.load(Ordering::SeqCst)
    }

    /// How many connections are open now.
    #[must_use]
    pub fn open(&self) -> usize {
        self.state.open.load(Ordering::SeqCst)
    }

    /// Stops all traffic on existing connections, in both directions, but leaves them open.
    pub fn swallow(&self) {
        let up_to = self.accepted();
        self.state
            .faults
            .send_modify(|faults| faults.swallowed = up_to);
    }

    /// Stops all traffic, including on new connections, as if the server's process were suspended.
    pub fn silence(&self) {
        self.state
            .faults
            .send_modify(|faults| faults.swallowed = usize::MAX);
    }

    /// Delays all further traffic by `delay`, in both directions.
    pub fn delay(&self, delay: Duration) {
        self.state.faults.send_modify(|faults| faults.delay = delay);
    }

    /// Drops the server's responses on existing connections. The server still receives requests.
    pub fn mute(&self) {
        let up_to = self.accepted();
        self.state.faults.send_modify(|faults| faults.muted = up_to);
    }

    /// Closes the connections whose traffic has been stopped.
    pub fn close_swallowed(&self) {
        self.state
            .faults
            .send_modify(|faults| faults.cut = faults.cut.max(faults.swallowed));
    }

    /// Closes the existing connections.
    pub fn cut(&self) {
        let up_to = self.accepted();
        self.state.faults.send_modify(|faults| faults.cut = up_to);
    }

    /// Resets the existing connections, like a router that has lost their state.
    pub fn reset(&self) {
        let up_to = self.accepted();
        self.state.faults.send_modify(|faults| faults.reset = up_to);
    }

    /// Closes the existing connections, and each new one, until [`admit`](Self::admit).
    pub fn refuse(&self) {
        self.refuse_new();
        self.cut();
    }

    /// Closes each new connection until [`admit`](Self::admit), and leaves the existing ones open.
    pub fn refuse_new(&self) {
        self.state
            .faults
            .send_modify(|faults| faults.refusing = true);
    }

    /// Closes the existing connections, and directs new ones to the server at this port.
    pub fn move_to(&self, port: u16) {
        self.redirect(port);
        self.cut();
    }

    /// Directs new connections to the server at this port, and leaves the existing ones open.
    pub fn redirect(&self, port: u16) {
        self.state.port.store(port, Ordering::SeqCst);
    }

    /// Lets new connections through again.
    pub fn admit(&self) {
        self.state
            .faults
            .send_modify(|faults| faults.refusing = false);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
        self.state
            .faults
            .send_modify(|faults| faults.cut = usize::MAX);
    }
}

async fn accept(listener: TcpListener, host: String, state: Arc<State>) {
    while let Ok((client, _)) = listener.accept().await {
        let number = state.accepted.fetch_add(1, Ordering::SeqCst) + 1;
        if state.faults.borrow().refusing {
            continue;
        }
        let server = (host.clone(), state.port.load(Ordering::SeqCst));
        let faults = state.faults.subscribe();
        let state = Arc::clone(&state);
        tokio::spawn(async move {
            state.open.fetch_add(1, Ordering::SeqCst);
            // Either side may end the connection. The other side then sees its own connection close.
            let _ = connection(client, server, faults, number, &state.requests).await;
            state.open.fetch_sub(1, Ordering::SeqCst);
        });
    }
}

async fn connection(
    mut client: TcpStream,
    server: (String, u16),
    mut faults: watch::Receiver<Faults>,
    number: usize,
    requests: &AtomicUsize,
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    let up = pump(
        from_client,
        to_server,
        faults.clone(),
        Some(requests),
        |faults: &Faults| faults.swallowed < number,
    );
    let down = pump(
        from_server,
        to_client,
        faults.clone(),
        None,
        |faults: &Faults| faults.swallowed.max(faults.muted) < number,
    );
    tokio::select! {
        done = up => return done,
        done = down => return done,
        () = until(&mut faults, |faults| faults.cut.max(faults.reset) >= number) => {}
    }
    if faults.borrow().reset >= number {
        client.set_zero_linger()?;
        server.set_zero_linger()?;
    }
    Ok(())
}

/// Forwards bytes while the faults allow it. A swallowed connection is not read any further.
async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mut faults: watch::Receiver<Faults>,
    reads: Option<&AtomicUsize>,
    passing: impl Fn(&Faults) -> bool,
) -> io::Result<()> {
    let mut buffer = vec![0; 16 * 1024];
    loop {
        let read = tokio::select! {
            read = from.read(&mut buffer) => read?,
            () = until(&mut faults, |faults| !passing(faults)) => std::future::pending().await,
        };
        if read == 0 {
            return Ok(());
        }
        if let Some(reads) = reads {
            reads.fetch_add(1, Ordering::SeqCst);
        }
        let delay = faults.borrow().delay;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        // Data that arrived after the fault is not forwarded, even if both are noticed at the same time.
        until(&mut faults, |faults| passing(faults)).await;
        to.write_all(&buffer[..read]).await?;
    }
}

/// Waits for a fault, without keeping the watch channel borrowed.
async fn until(faults: &mut watch::Receiver<Faults>, condition: impl Fn(&Faults) -> bool) {
    if faults.wait_for(condition).await.is_err() {
        // The proxy was dropped, and has already cut all connections.
        std::future::pending::<()>().await;
    }
}
