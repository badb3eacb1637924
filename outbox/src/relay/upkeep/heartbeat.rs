//! Records in the register of live relays that this relay is running, and which topics it serves.

use std::time::{Duration, Instant};

use crate::{
    Error,
    relay::{
        Mode, Run,
        connection::{Connection, with_session},
        service_file::ServiceFile,
    },
    store::{ALIVE, Registration},
};

/// The time between heartbeats. A relay counts as alive for three of these intervals.
const INTERVAL: Duration = Duration::from_secs(ALIVE.as_secs() / 3);

/// A relay that has sent no heartbeat for this long is deleted from the register.
const FORGET_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

pub(crate) struct Heartbeat {
    /// When the next heartbeat is due. `None` in a drain, which sends no heartbeats.
    due_at: Option<Instant>,
    /// Set for one heartbeat after a failure, so that a service file that the server refuses can't keep the relay out of the register.
    omits_service_file: bool,
}

impl Heartbeat {
    pub(crate) fn of(run: &Run) -> Self {
        Self {
            due_at: (run.mode == Mode::Serve).then(Instant::now),
            omits_service_file: false,
        }
    }

    /// Returns whether a heartbeat is due. If so, assumes that the caller sends it, and schedules the next one.
    pub(crate) fn is_due(&mut self) -> bool {
        let now = Instant::now();
        let due = self.due_at.is_some_and(|due_at| due_at <= now);
        if due {
            self.due_at = Some(now + INTERVAL);
        }
        due
    }

    pub(crate) async fn send(
        &mut self,
        run: &Run,
        connection: &mut Connection,
    ) -> Result<(), Error> {
        let (id, routes) = (run.id, run.setup.all_routes());
        let mut unavailable = run.setup.health_state.unavailable();
        unavailable.extend(run.setup.environment.leaves(&routes));
        let ordered: Vec<_> = run.setup.ordered().map(|ordered| ordered.queue).collect();
        let untyped = run.setup.served.iter().filter(|served| !served.is_typed);
        let untyped = untyped.map(|served| served.route.queue).collect();
        let service_file = run.setup.config.service_file.as_ref();
        let served = Registration {
            name: run.setup.name.as_deref(),
            routes: &routes,
            ordered: &ordered,
            untyped: &untyped,
            unavailable: &unavailable,
            service_file: service_file
                .filter(|_| !self.omits_service_file)
                .map(ServiceFile::text),
        };
        let sent = with_session!(*connection, "registering the relay", |session| session
            .heartbeat(id, &served, FORGET_AFTER));
        self.omits_service_file = sent.is_err() && !self.omits_service_file;
        sent
    }

    /// Removes the relay from the register when it stops.
    pub(crate) async fn end(self, run: &Run, connection: &mut Connection) {
        if self.due_at.is_some() {
            let id = run.id;
            // If this fails, the entry expires on its own.
            let _ = with_session!(*connection, "unregistering the relay", |session| session
                .unregister(id));
        }
    }
}
