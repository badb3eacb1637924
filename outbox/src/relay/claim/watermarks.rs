//! Watermarks: where the index scans of a route begin.
//!
//! Until a vacuum, and for as long as a snapshot is held anywhere, Postgres keeps the index entries of rows that
//! were claimed or deleted, and they stand in front of those that are due. A look from the very beginning walks
//! over all of them; one that begins at a mark does not. What comes to lie behind a mark (a row whose
//! transaction was open for long, that another relay gave back, or that it leased for less time than this one
//! does) is found by the next look at the whole.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use crate::store::{Claimed, DbTime, Probe, Watermark};

/// How far a mark stays behind the clock while there is no backlog: a transaction may stay open for this long
/// after it has published, and its message is not late.
const MARGIN: Duration = Duration::from_secs(1);

/// A look at the whole that takes long, since it walks over so much, may take this part of the time.
const TIME_SHARE: u32 = 10;

/// One mark per route.
#[derive(Debug)]
pub(in crate::relay) struct Watermarks {
    of: Vec<Watermark>,
    /// How long this relay's leases last. A lease that another one begins from now on hardly ends before those.
    lease: Duration,
    full_scan_at: Instant,
    full_scan_took: Duration,
    /// There was reason to look at the whole since then.
    reset_requested: bool,
}

impl Watermarks {
    pub(in crate::relay) fn new(routes: usize, lease: Duration) -> Self {
        Self {
            of: vec![Watermark::default(); routes],
            lease,
            full_scan_at: Instant::now(),
            full_scan_took: Duration::ZERO,
            reset_requested: false,
        }
    }

    pub(in crate::relay) fn all(&self) -> &[Watermark] {
        &self.of
    }

    pub(in crate::relay) fn of(&self, route: usize) -> Watermark {
        self.of[route]
    }

    /// The next look has to be at the whole.
    pub(in crate::relay) fn reset(&mut self) {
        self.of.fill(Watermark::default());
        self.reset_requested = false;
    }

    /// The same, but if looks at the whole have just taken their part of the time, not yet.
    pub(in crate::relay) fn request_reset(&mut self) {
        self.reset_requested = true;
        if self.full_scan_in(Duration::ZERO).is_zero() {
            self.reset();
        }
    }

    /// How long until a look at the whole is due again, if there has to be one each interval.
    pub(in crate::relay) fn full_scan_in(&self, interval: Duration) -> Duration {
        let interval = match self.reset_requested {
            true => interval.min(MARGIN),
            false => interval,
        };
        let interval = interval.max(self.full_scan_took * TIME_SHARE);
        interval.saturating_sub(self.full_scan_at.elapsed())
    }

    /// What a probe that began at the marks has found; where there is a cutoff, it was asked no further.
    pub(in crate::relay) fn probed(&mut self, probe: &Probe, took: Duration, cutoff: bool) {
        if self.of.iter().all(|mark| *mark == Watermark::default()) {
            (self.full_scan_at, self.full_scan_took) = (Instant::now(), took);
        }
        let behind_now = Some(behind(probe.now));
        let all_ended = Some(behind(probe.now.plus(self.lease)));
        let due: HashSet<_> = probe.due.iter().map(|(route, _)| *route).collect();
        for (route, mark) in self.of.iter_mut().enumerate() {
            mark.due = behind_now;
            // Where a row is due, it was asked for ended leases alone, too.
            let asked = if cutoff || due.contains(&route) {
                behind_now
            } else {
                all_ended
            };
            mark.lease = mark.lease.max(asked);
        }
        for (route, due_at) in &probe.due {
            self.of[*route].due = Some(*due_at);
        }
        for (route, ends_at) in &probe.leased {
            let mark = &mut self.of[*route];
            mark.lease = mark.lease.min(Some(*ends_at));
        }
        for route in &probe.paused {
            self.of[*route] = Watermark::default();
        }
    }

    /// What a claim that began at the mark has brought, in the order of due times. If there is more, it goes on
    /// where that ends.
    pub(in crate::relay) fn claimed(&mut self, route: usize, rows: &[Claimed], more: bool) {
        if let Some(last) = rows.last() {
            self.of[route].due = Some(match more {
                true => last.due_at,
                false => last.due_at.min(behind(last.claimed_at)),
            });
        }
    }
}

fn behind(now: DbTime) -> DbTime {
    now.minus(MARGIN)
}
