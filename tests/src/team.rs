//! Several subscribers to one topic, each with a record of the messages that it received.

use std::collections::BTreeMap;

use outbox::{Delivery, HandlerError, State};

use crate::{
    Recorder,
    recorder::{TASK, Task},
};

/// The behaviour of each subscriber, and the messages that it received.
#[derive(Debug, Clone, outbox::FromRef)]
pub struct Team {
    /// The subscriber `mailer`.
    pub mailer: Mailer,
    /// The subscriber `search`.
    pub search: Search,
    /// The handler without a name.
    pub plain: Recorder,
}

/// The state of `mailer`.
#[derive(Debug, Clone)]
pub struct Mailer(pub Recorder);

/// The state of `search`.
#[derive(Debug, Clone)]
pub struct Search(pub Recorder);

impl Team {
    /// Subscribers whose handlers all succeed.
    #[must_use]
    pub fn succeeding() -> Self {
        Self {
            mailer: Mailer(Recorder::succeeding()),
            search: Search(Recorder::succeeding()),
            plain: Recorder::succeeding(),
        }
    }

    /// How often each message was started, by name, at each subscriber.
    #[must_use]
    pub fn starts(&self) -> [BTreeMap<String, usize>; 3] {
        [&self.mailer.0, &self.search.0, &self.plain].map(|recorder| {
            let mut starts = BTreeMap::new();
            for call in recorder.calls() {
                *starts.entry(call.name).or_default() += 1;
            }
            starts
        })
    }
}

/// The expected counts if each of these messages was started once.
#[must_use]
pub fn once(names: &[&str]) -> BTreeMap<String, usize> {
    names.iter().map(|name| ((*name).to_owned(), 1)).collect()
}

#[outbox::handler(subscriber = "mailer")]
async fn mail(
    task: Task,
    State(Mailer(recorder)): State<Mailer>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    assert_eq!(delivery.topic(), TASK);
    recorder.run(task.name, task.number, delivery).await
}

#[outbox::handler(subscriber = "search")]
async fn index(
    task: Task,
    State(Search(recorder)): State<Search>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

#[outbox::handler]
async fn plain(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

/// All three.
pub static ALL: outbox::Router<Team> = outbox::router![mail, index, plain; requires Task];
/// `mailer` alone.
pub static MAILER: outbox::Router<Team> = outbox::router![mail];
/// `search` alone.
pub static SEARCH: outbox::Router<Team> = outbox::router![index];
/// The handler without a name alone.
pub static PLAIN: outbox::Router<Team> = outbox::router![plain];
