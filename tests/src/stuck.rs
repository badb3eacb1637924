//! The tests that every sink passes beside a destination that is stuck or slow, and with unusual keys.

use std::{
    fmt,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures_util::future::BoxFuture;
use outbox::{
    HandlerError, Relay,
    relay::RelayHandle,
    sink::{Forwards, Outgoing, Sink},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::mpsc,
};

use crate::{
    Db, Gate, Recorder,
    broker::Broker,
    eventually,
    forwarding::{ends, forwarded},
    recorder::{OTHER_TASK, OrderedTask, OtherTask, TASK, run_task},
    scaled,
    wait::{LONG, millis, secs},
};

/// How long a slow destination takes to answer.
pub const SLOW_ANSWER: Duration = secs(5);

/// A call that lasts this long is waiting for its destination.
const HANGS: Duration = secs(2);

/// The messages of each stuck topic. Four topics would fill the relay.
const BACKLOG: usize = 70;

#[derive(Clone, outbox::FromRef)]
struct App {
    tested: Watched,
    healthy: Broker,
    recorder: Recorder,
}

static TEN_TOPICS: outbox::Router<App> = outbox::router![
    "lab.stuck-0" => Watched, "lab.stuck-1" => Watched, "lab.stuck-2" => Watched, "lab.stuck-3" => Watched, "lab.stuck-4" => Watched,
    "lab.stuck-5" => Watched, "lab.stuck-6" => Watched, "lab.stuck-7" => Watched, "lab.stuck-8" => Watched, "lab.stuck-9" => Watched,
    OtherTask => Broker, run_task,
];

static IN_ORDER: outbox::Router<Watched> = outbox::router![OrderedTask => Watched];

/// The first `count` topics that these tests forward to the tested sink.
pub fn topics(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("lab.stuck-{number}"))
}

/// Freezes the destination of ten topics, beside a healthy topic and a handler. After one timeout, the ten topics must leave a quarter of the
/// relay to the others. No message may use an attempt meanwhile, and all must arrive after `thaw`.
///
/// `timeout` is the sink's own. Only the jobs wait that long; otherwise the relay cancels the calls earlier.
///
/// # Panics
///
/// If the sink fails the test.
pub async fn frozen(
    db: &Db,
    sink: impl Sink,
    timeout: Duration,
    freeze: impl AsyncFnOnce(),
    thaw: impl AsyncFnOnce(&RelayHandle),
) {
    let is_full = scaled(0, 1) == 1;
    let (timeout, of_relay) = if is_full {
        (timeout, secs(300))
    } else {
        (secs(4), secs(4))
    };
    let app = App::of(sink);
    let relay = crate::relay!(db, TEN_TOPICS, app; handler_timeout(of_relay));
    let relay = relay.spawn();
    publish(db, 10, 1).await;
    forwarded(db).await;

    freeze().await;
    app.tested.forget_ended_calls();
    publish(db, 10, BACKLOG).await;
    let (rounds, longest) = app.tested.watch(db, &[TASK, OTHER_TASK], timeout).await;
    assert!(!is_full || longest < timeout / 2, "waited {longest:?}");
    assert_eq!(db.count("attempts > 0 AND state <> 'processing'").await, 0);
    assert_eq!(relay.counts().failed, 0);
    // A call can time out just after the thaw, while others get their answers. That uses an attempt.
    thaw(&relay).await;
    ends(db, relay, 10 * (1 + BACKLOG) + 2 * rounds, 0).await;
}

/// Like [`frozen`], with more topics than the relay has slots.
///
/// # Panics
///
/// If the sink fails the test.
pub async fn frozen_with_many_topics(
    db: &Db,
    sink: impl Sink,
    freeze: impl AsyncFnOnce(),
    thaw: impl AsyncFnOnce(&RelayHandle),
) {
    const TOPICS: usize = 200;
    let (tested, timeout) = (Watched::new(sink), secs(4));
    let healthy = Forwards::new().topic(OTHER_TASK, [1], Watched::new(Broker::willing(1)));
    let forwards = topics(TOPICS).fold(healthy, |forwards, topic| {
        forwards?.topic(&topic, [1], tested.clone())
    });
    let forwards = forwards.expect("valid topics");
    let relay = crate::each!(db, pool => Relay::forwarding("lab", pool, forwards));
    let relay = relay.max_attempts(1).handler_timeout(timeout).build();
    let relay = relay.await.expect("a relay").spawn();

    freeze().await;
    publish(db, TOPICS, 3).await;
    let (rounds, _) = tested.watch(db, &[OTHER_TASK], timeout).await;
    thaw(&relay).await;
    ends(db, relay, 3 * TOPICS + rounds, 0).await;
}

/// Sends ten topics to a destination that answers after [`SLOW_ANSWER`], once `slow_down` has run. Each message must be sent once.
///
/// # Panics
///
/// If the sink fails the test.
pub async fn slow(db: &Db, sink: impl Sink, slow_down: impl FnOnce()) {
    const ROUNDS: usize = 6;
    let app = App::of(sink);
    let relay = crate::relay!(db, TEN_TOPICS, app; max_attempts(1)).spawn();
    publish(db, 10, 1).await;
    forwarded(db).await;

    slow_down();
    for _ in 0..ROUNDS {
        publish(db, 10, 1).await;
        // Lets each round have its own calls.
        tokio::time::sleep(millis(200)).await;
    }
    let messages = 10 * (1 + ROUNDS);
    ends(db, relay, messages, 0).await;
    let sent = app.tested.calls().into_iter().map(|call| call.messages);
    assert_eq!(sent.sum::<usize>(), messages);
}

/// Keys that a header, an attribute or a partitioner may treat specially.
#[must_use]
pub fn unusual_keys() -> Vec<String> {
    let short = ["", " ", " a ", "Zoë", "a\r\nb", "%0A", "\u{1}", "\u{ffff}"];
    let short = short.into_iter().map(str::to_owned);
    short.chain(["k".repeat(1_024)]).collect()
}

/// Sends `rounds` ordered messages for each of the [`unusual_keys`]. All must arrive.
///
/// # Panics
///
/// If the sink fails the test.
pub async fn send_unusual_keys(db: &Db, sink: impl Sink, rounds: i64) {
    let of_key = |name: String| {
        (1..=rounds).map(move |number| OrderedTask {
            name: name.clone(),
            number,
        })
    };
    let tasks = Vec::from_iter(unusual_keys().into_iter().flat_map(of_key));
    db.publish_all(&tasks).await;
    let relay = crate::relay!(db, IN_ORDER, Watched::new(sink); max_attempts(1));
    ends(db, relay.spawn(), tasks.len(), 0).await;
}

async fn publish(db: &Db, topic_count: usize, messages: usize) {
    for topic in topics(topic_count) {
        db.insert_tasks(&topic, messages).await;
    }
}

impl App {
    fn of(sink: impl Sink) -> Self {
        Self {
            tested: Watched::new(sink),
            healthy: Broker::willing(1),
            recorder: Recorder::succeeding(),
        }
    }
}

/// Any sink, with a record of its calls.
#[derive(Clone)]
struct Watched {
    sink: Arc<dyn AnySink>,
    calls: Arc<Mutex<Vec<Call>>>,
}

#[derive(Debug, Clone, Copy)]
struct Call {
    began: Instant,
    ended: Option<Instant>,
    messages: usize,
}

impl Call {
    fn hangs(&self) -> bool {
        self.ended.unwrap_or_else(Instant::now) - self.began >= HANGS
    }

    fn runs_at(&self, time: Instant) -> bool {
        self.began <= time && self.ended.is_none_or(|ended| time < ended)
    }
}

impl Watched {
    fn new(sink: impl Sink) -> Self {
        Self {
            sink: Arc::new(sink),
            calls: Arc::default(),
        }
    }

    fn calls(&self) -> Vec<Call> {
        self.calls.lock().expect("not poisoned").clone()
    }

    /// Keeps a slow start from counting as the first timeout.
    fn forget_ended_calls(&self) {
        for call in self.calls.lock().expect("not poisoned").iter_mut() {
            call.began = call.ended.unwrap_or(call.began);
        }
    }

    /// Waits for the first timeout, and publishes to the `healthy` topics during two more. Asserts that the calls that hang meanwhile take
    /// about three quarters of the relay's 64 slots and 256 rows at most. Returns the number of rounds, and the longest that one took.
    async fn watch(&self, db: &Db, healthy: &[&str], timeout: Duration) -> (usize, Duration) {
        let first_timeout = async || {
            let hung = self.calls().into_iter().filter(Call::hangs);
            hung.filter_map(|call| call.ended).min()
        };
        let first = eventually(LONG + timeout, first_timeout, Option::is_some).await;
        let first = first.expect("a timeout");
        // A message that waits for its turn after the first timeout is a part of the one delay that is allowed.
        tokio::time::sleep(HANGS).await;
        let (mut rounds, mut longest) = (0, Duration::ZERO);
        while first.elapsed() < 2 * timeout + HANGS {
            let published = Instant::now();
            for topic in healthy {
                db.insert_tasks(topic, 1).await;
            }
            let left = || db.count("topic NOT LIKE 'lab.stuck-%'");
            eventually(LONG + timeout, left, |left| *left == 0).await;
            (rounds, longest) = (rounds + 1, longest.max(published.elapsed()));
            tokio::time::sleep(millis(250)).await;
        }
        let mut later = self.calls();
        later.retain(|call| call.began >= first);
        assert!(!later.is_empty(), "the stuck topics have made no trial");
        later.retain(Call::hangs);
        for call in &later {
            let running = later.iter().filter(|other| other.runs_at(call.began));
            let sizes = Vec::from_iter(running.map(|other| other.messages));
            let rows: usize = sizes.iter().sum();
            assert!(sizes.len() <= 49 && rows <= 192, "calls of {sizes:?}");
        }
        (rounds, longest)
    }
}

impl Sink for Watched {
    /// The same for all clones, and different for two sinks.
    fn name(&self) -> String {
        format!("{:p}", self.calls)
    }

    fn batch(&self) -> usize {
        self.sink.largest_batch()
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        self.sink.check_topic(topic).await
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        /// Records the end of a call, even if the relay cancels it.
        struct Running<'w>(&'w Watched, usize);

        impl Drop for Running<'_> {
            fn drop(&mut self) {
                self.0.calls.lock().expect("not poisoned")[self.1].ended = Some(Instant::now());
            }
        }

        let _running = {
            let mut calls = self.calls.lock().expect("not poisoned");
            calls.push(Call {
                began: Instant::now(),
                ended: None,
                messages: messages.len(),
            });
            Running(self, calls.len() - 1)
        };
        self.sink.send(messages).await;
    }
}

impl fmt::Debug for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watched").field(&self.calls()).finish()
    }
}

/// A [`Sink`] without its type.
trait AnySink: Send + Sync {
    fn largest_batch(&self) -> usize;
    fn check_topic<'s>(&'s self, topic: &'s str) -> BoxFuture<'s, Result<(), HandlerError>>;
    fn send(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, ()>;
}

impl<K: Sink> AnySink for K {
    fn largest_batch(&self) -> usize {
        self.batch()
    }

    fn check_topic<'s>(&'s self, topic: &'s str) -> BoxFuture<'s, Result<(), HandlerError>> {
        Box::pin(self.check(topic))
    }

    fn send(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, ()> {
        Box::pin(self.deliver(messages))
    }
}

/// Starts a proxy of a loopback port. Returns its own port, and a gate: once that is open, each answer arrives after [`SLOW_ANSWER`].
///
/// [`Proxy::delay`](crate::Proxy::delay) reads nothing while it waits, so answers that follow each other would be delayed further.
///
/// # Panics
///
/// If no port is free.
pub async fn slow_proxy(server: u16) -> (u16, Gate) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let is_slow = Gate::closed();
    let gate = is_slow.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(pass_slowly(client, server, is_slow.clone()));
        }
    });
    (port, gate)
}

async fn pass_slowly(mut client: TcpStream, server: u16, is_slow: Gate) -> std::io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", server)).await?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let (answers, mut in_transit) = mpsc::unbounded_channel();
    let receive = async {
        let mut buffer = vec![0; 16 * 1024];
        while let read @ 1.. = from_server.read(&mut buffer).await? {
            let due = tokio::time::Instant::now() + SLOW_ANSWER * is_slow.is_open().into();
            let _ = answers.send((due, buffer[..read].to_vec()));
        }
        Ok(())
    };
    let pass_on = async {
        while let Some((due, answer)) = in_transit.recv().await {
            tokio::time::sleep_until(due).await;
            to_client.write_all(&answer).await?;
        }
        Ok(())
    };
    tokio::select! {
        copied = tokio::io::copy(&mut from_client, &mut to_server) => copied.map(drop),
        ended = receive => ended,
        ended = pass_on => ended,
    }
}
