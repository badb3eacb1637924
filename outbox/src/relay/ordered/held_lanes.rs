//! What both the claims and the rest of a round work with: the connection, the lanes, their readers and their blocked keys.

use std::{collections::HashSet, time::Duration};

use super::{
    blocked::BlockedKeys,
    deliver::keys::TopicState,
    holds::Holds,
    readers::{Readers, TopicReaders},
};
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, with_session},
        scheduler::backoff::Backoffs,
        state::{admission::Admission, context::RunContext},
        status::health::Operation,
    },
    store::{Fault, Limits},
};

/// How long a statement waits for a row lock. All ordered topics wait with it.
const LOCK_TIMEOUT: Duration = Duration::from_millis(250);

pub(super) struct HeldLanes<'r> {
    run: &'r RunContext,
    pub(super) connection: Connection,
    pub(super) holds: Holds<'r>,
    pub(super) readers: TopicReaders<'r>,
    pub(super) blocked: BlockedKeys<'r>,
    /// The topics whose own statements have failed in the last round that reached them.
    pub(super) failures: Backoffs<usize>,
}

impl<'r> HeldLanes<'r> {
    pub(super) fn new(
        run: &'r RunContext,
        admission: &'r Admission,
        states: &'r [TopicState],
    ) -> Self {
        let timeout = run.setup.config.store_timeout;
        let mut limits = Limits::from(timeout);
        // A drain would not come back to a locked row.
        if run.mode == Mode::Serve {
            limits.lock = LOCK_TIMEOUT.min(timeout / 4);
        }
        Self {
            run,
            connection: run.connection(limits).reporting_moves(),
            holds: Holds::new(run, &admission.in_flight, &admission.peers),
            readers: TopicReaders::new(&run.setup, run.mode),
            blocked: BlockedKeys::new(&run.setup, &admission.in_flight, states),
            failures: Backoffs::default(),
        }
    }

    /// Renews the holds if that is due. Any loop of statements must call this, because it can take longer than a hold lasts.
    pub(super) async fn renew(&mut self) -> Result<(), Error> {
        self.holds.renew(&mut self.connection).await
    }

    /// Checks whether these topics have gained their first subscribers or lost their last one.
    pub(super) async fn check_subscribers(&mut self, topics: &[usize]) -> Result<(), Error> {
        if topics.is_empty() {
            return Ok(());
        }
        let run = self.run;
        let mut with_subscribers = self.topics_with_subscribers().await?;
        let has_lost_subscribers = |topic: &usize| {
            let name = run.setup.ordered[*topic].queue.topic;
            let mut own = run.setup.subscribed.names_for(name);
            (self.readers.of(*topic) != Readers::One || own.any(|name| !name.is_empty()))
                && !with_subscribers.contains(name)
        };
        if topics.iter().any(has_lost_subscribers) {
            run.registration.lost_subscribers();
            run.check_registration(&mut self.connection).await?;
            with_subscribers = self.topics_with_subscribers().await?;
        }
        for &topic in topics {
            let has_subscribers =
                with_subscribers.contains(self.run.setup.ordered[topic].queue.topic);
            if self
                .readers
                .update(&mut self.connection, topic, has_subscribers)
                .await?
            {
                // Release the rows that the relay claimed as the only handler, so that they can be fanned out.
                self.holds.restart(topic);
            }
        }
        Ok(())
    }

    async fn topics_with_subscribers(&mut self) -> Result<HashSet<String>, Error> {
        let listed = with_session!(self.connection, "listing subscribers", |session| session
            .subscribers())?;
        Ok(listed
            .into_iter()
            .map(|subscriber| subscriber.topic)
            .collect())
    }

    /// Reports the failure of a topic's statement. Returns the error if the whole task has to recover from it.
    pub(super) fn confine(
        &self,
        topic: usize,
        error: Error,
        is_repeated: bool,
    ) -> Result<Fault, Error> {
        let fault = self.connection.fault(&error);
        if self.run.mode == Mode::Drain && fault == Fault::Refused {
            self.run.fail_at_the_end(error);
            return Ok(fault);
        }
        if self.run.mode == Mode::Drain || self.connection.affects_all(&error) {
            return Err(error);
        }
        // Relays and operators lock lanes briefly all the time.
        if fault != Fault::Locked || is_repeated {
            let name = self.run.setup.ordered[topic].name;
            let operation = match self.readers.of(topic) {
                Readers::Several => Operation::FanningOutTopic(name),
                _ => Operation::ClaimingTopic(name),
            };
            self.run.setup.health_state.note(operation, Err(error));
        }
        Ok(fault)
    }
}
