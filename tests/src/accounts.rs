//! Ordered messages, and a `Judge` that checks their order.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::future::join_all;
use outbox::{
    Delivery, HandlerError, Message as _, State,
    handle::{Batch, Item},
    operator::Standing,
};

use crate::{
    Db, Gate,
    broker::{Broker, Forwarding},
    each,
};

/// A change of an account: its number counts up from 1.
#[outbox::message(topic = "lab.account", ordered)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountChanged {
    /// The account that changed.
    #[outbox(key)]
    pub account: String,
    /// The sequence number of the change.
    pub number: u32,
}

/// An account change in a topic where a dead letter does not block its key.
#[outbox::message(topic = "lab.passing", ordered(pass))]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Passing {
    /// The account that changed.
    #[outbox(key)]
    pub account: String,
    /// The sequence number of the change.
    pub number: u32,
}

/// The names of ten accounts.
pub const ACCOUNTS_10: [&str; 10] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];

/// Decides the result of a call from the account, the change number and the attempt.
type Behaviour = dyn Fn(&str, u32, u32) -> Result<(), HandlerError> + Send + Sync;

/// Records each call, and checks that calls arrive in order.
#[derive(Clone)]
pub struct Judge(Arc<Inner>);

struct Inner {
    behaviour: Box<Behaviour>,
    pause: Duration,
    gate: Option<Gate>,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    /// The handled change numbers of each account, in order of completion.
    done: BTreeMap<String, Vec<u32>>,
    running: HashMap<String, u32>,
    /// The most recently started change number of each account.
    last: HashMap<String, u32>,
    violations: Vec<String>,
    /// The size of each batch.
    calls: Vec<usize>,
}

impl Judge {
    /// Each call pauses, and then returns the result of `behaviour`.
    pub fn new(
        pause: Duration,
        behaviour: impl Fn(&str, u32, u32) -> Result<(), HandlerError> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Inner {
            behaviour: Box::new(behaviour),
            pause,
            gate: None,
            seen: Mutex::default(),
        }))
    }

    /// Holds each call until the gate is open, and lets it succeed after a pause.
    #[must_use]
    pub fn gated(gate: &Gate, pause: Duration) -> Self {
        Self(Arc::new(Inner {
            behaviour: Box::new(|_, _, _| Ok(())),
            pause,
            gate: Some(gate.clone()),
            seen: Mutex::default(),
        }))
    }

    /// Lets each call succeed.
    #[must_use]
    pub fn content() -> Self {
        Self::new(Duration::ZERO, |_, _, _| Ok(()))
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.seen.lock().expect("not poisoned")
    }

    /// The change numbers of each account, in the order in which they were handled.
    #[must_use]
    pub fn done(&self) -> BTreeMap<String, Vec<u32>> {
        self.seen().done.clone()
    }

    /// The number of changes handled.
    #[must_use]
    pub fn count(&self) -> usize {
        self.seen().done.values().map(Vec::len).sum()
    }

    /// The order violations seen so far.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        self.seen().violations.clone()
    }

    /// The number of changes in each batch call.
    #[must_use]
    pub fn calls(&self) -> Vec<usize> {
        self.seen().calls.clone()
    }

    /// Whether a change of this account is being handled.
    #[must_use]
    pub fn is_running(&self, account: &str) -> bool {
        self.seen().running.contains_key(account)
    }

    pub(crate) async fn call(
        &self,
        account: &str,
        number: u32,
        attempt: u32,
    ) -> Result<(), HandlerError> {
        {
            let mut seen = self.seen();
            if let Some(other) = seen.running.insert(account.to_owned(), number) {
                let text = format!("{account}: {number} started while {other} ran");
                seen.violations.push(text);
            }
            // After a failure, a crash or a lost lease, the most recent changes may be redelivered, in order.
            let last = seen.last.insert(account.to_owned(), number);
            if last.is_some_and(|last| number > last + 1) {
                let text = format!("{account}: {number} came after {last:?}");
                seen.violations.push(text);
            }
        }
        let _running = Call {
            judge: self,
            account,
        };
        if let Some(gate) = &self.0.gate {
            gate.pass().await;
        }
        if !self.0.pause.is_zero() {
            tokio::time::sleep(self.0.pause).await;
        }
        let result = (self.0.behaviour)(account, number, attempt);
        if result.is_ok() {
            let mut seen = self.seen();
            seen.done
                .entry(account.to_owned())
                .or_default()
                .push(number);
        }
        result
    }

    /// A broker that receives the changes, and responds according to the judge's behaviour.
    #[must_use]
    pub fn broker(&self, batch: usize) -> Broker {
        let judge = self.clone();
        Broker::new(batch, move |messages| {
            let judge = judge.clone();
            async move {
                join_all(messages.into_iter().map(async |message| {
                    let change: AccountChanged =
                        serde_json::from_str(message.payload()).expect("a change");
                    let answer = judge.call(&change.account, change.number, message.attempt());
                    match answer.await {
                        Ok(()) => message.ack(),
                        Err(error) => message.fail(error),
                    }
                }))
                .await;
            }
        })
    }
}

/// Tracks a call until it returns or is dropped.
struct Call<'j> {
    judge: &'j Judge,
    account: &'j str,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.judge.seen().running.remove(self.account);
    }
}

/// Passes each change to the judge.
#[outbox::handler]
pub async fn follow(
    change: AccountChanged,
    State(judge): State<Judge>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    judge
        .call(&change.account, change.number, delivery.attempt())
        .await
}

/// Passes batches to the judge, with changes of up to five accounts each.
#[outbox::handler(batch = 5)]
pub async fn follow_together(
    changes: Batch<AccountChanged>,
    State(judge): State<Judge>,
) -> Vec<Result<(), HandlerError>> {
    judge.seen().calls.push(changes.len());
    let judged = changes.iter().map(|Item { message, delivery }| {
        judge.call(&message.account, message.number, delivery.attempt())
    });
    join_all(judged).await
}

/// Passes each change to the judge, for the topic where dead letters do not block their key.
#[outbox::handler]
pub async fn follow_passing(
    change: Passing,
    State(judge): State<Judge>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    judge
        .call(&change.account, change.number, delivery.attempt())
        .await
}

/// Handles both topics.
pub static ACCOUNTS: outbox::Router<Judge> = outbox::router![follow, follow_passing];

/// Handles changes of several accounts together.
pub static ACCOUNTS_TOGETHER: outbox::Router<Judge> = outbox::router![follow_together];

/// Forwards the changes.
pub static ACCOUNTS_LEAVE: outbox::Router<Forwarding> = outbox::router![AccountChanged => Broker];

/// The number of changes in flight.
pub async fn in_hand(db: &Db) -> u64 {
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("statistics");
    stats.routes.iter().map(|route| route.processing).sum()
}

/// How many times each in-flight change of an account has been claimed.
pub async fn attempts_in_hand(db: &Db, account: &str) -> Vec<u32> {
    let found =
        each!(db, pool => db.outbox().find_by_key(pool, AccountChanged::TOPIC, account).await);
    let messages = found.expect("looks").messages.into_iter();
    let running = messages.filter(|story| matches!(story.standing, Standing::Running { .. }));
    running.map(|story| story.attempts).collect()
}

/// Publishes changes `from..=to` of each of these accounts, interleaving the accounts.
pub async fn change(db: &Db, accounts: &[&str], numbers: std::ops::RangeInclusive<u32>) {
    let changes: Vec<_> = numbers
        .flat_map(|number| {
            accounts.iter().map(move |account| AccountChanged {
                account: (*account).to_owned(),
                number,
            })
        })
        .collect();
    db.publish_all(&changes).await;
}

/// Blocks the keys `1` to `keys` of `lab.account` by SQL, each with two messages behind its first one. The first message of an even
/// key is a dead letter, and that of an odd key is in backoff. A key's number takes the place of its hash.
pub async fn block_keys(db: &Db, keys: usize) {
    let hour = Duration::from_hours(1);
    let failed = format!(
        r#"CASE number % 2 WHEN 0 THEN 'dead' ELSE 'pending' END, 1, '[{{"attempt":1,"at":1700000000000,"text":"refused"}}]', {}, {}"#,
        db.ago(hour),
        db.ahead(hour)
    );
    let behind = format!("'pending', 0, '[]', {}, NULL", db.ago(hour / 2));
    for values in [&behind, &failed, &behind] {
        db.execute(&format!(
            "INSERT INTO outbox (topic, \"key\", payload, lane, blocked_key, state, attempts, errors, available_at, retry_at) \
             SELECT 'lab.account', {}, '{{}}', number % 16 + 1, number, {values} FROM {}",
            db.as_text("number"),
            db.numbers(keys)
        ))
        .await;
    }
}
