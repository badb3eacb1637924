//! Finds the messages of a key, or a sample of a topic's messages. Keys are not indexed, so this scans the topic's rows.

use uuid::Uuid;

use crate::{
    Error,
    error::Context as _,
    lane::{LANES, LaneKey, lane},
    store::{Admin, Cursor, Look, MessageVersion, Phase},
    subscriber::is_of_topic,
};

const LOOKING: &str = "searching for messages";

/// The sample size for each state, when no key is given.
const FEW: u32 = 10;

/// Maximum number of rows that one statement scans.
const CHUNK: u32 = 20_000;

/// A search through a topic's routes, lanes and key queues, one at a time.
pub(super) struct Search<'a> {
    store: &'a Admin,
    key: Option<&'a str>,
    /// The parts of the table that remain to be searched; the next one is last.
    left: Vec<(String, MessageVersion, Phase)>,
    after: Option<Cursor>,
    pub(super) looked_at: u64,
}

impl<'a> Search<'a> {
    /// Prepares a search of the rows in these phases, in the given order.
    pub(super) async fn new(
        store: &'a Admin,
        topic: &str,
        key: Option<&'a str>,
        phases: &[Phase],
    ) -> Result<Self, Error> {
        let counts = store.stats(Some(1)).await.context(LOOKING)?;
        let found = counts
            .into_iter()
            .filter(|count| is_of_topic(topic, &count.topic))
            .map(|count| (count.topic, count.version));
        // The plain topic sorts last, so it is searched before its subscribers.
        let mut found: Vec<_> = found.collect();
        found.sort_by(|one, other| other.cmp(one));
        found.dedup();
        let mut left = Vec::new();
        for &phase in phases.iter().rev() {
            for (topic, version) in &found {
                let mut places = vec![topic.clone()];
                if key.is_some() {
                    let of_key = LaneKey::of(key);
                    places.extend([lane(topic, of_key.lane()), of_key.line(topic)]);
                } else {
                    places.extend((0..LANES).map(|number| lane(topic, number)));
                }
                left.extend(places.into_iter().map(|place| (place, *version, phase)));
            }
        }
        Ok(Self {
            store,
            key,
            left,
            after: None,
            looked_at: 0,
        })
    }

    pub(super) fn is_over(&self) -> bool {
        self.left.is_empty()
    }

    /// Scans the next chunk of rows. Returns `None` when the search is complete.
    pub(super) async fn next(&mut self) -> Result<Option<(Phase, Vec<Uuid>)>, Error> {
        let Some(&(ref place, version, phase)) = self.left.last() else {
            return Ok(None);
        };
        let look = Look {
            place,
            version,
            phase,
            key: self.key,
            after: self.after,
            limit: if self.key.is_some() { CHUNK } else { FEW },
        };
        let looked = self.store.look(&look).await.context(LOOKING)?;
        self.looked_at += looked.rows;
        self.after = looked.last;
        if self.key.is_none() || looked.rows < u64::from(CHUNK) {
            self.left.pop();
            self.after = None;
        }
        Ok(Some((phase, looked.found)))
    }
}
