//! Watermarks: the positions at which the index scans of a route begin.
//!
//! Postgres keeps the index entries of claimed and deleted rows until a vacuum, and for as long as any session holds an older
//! snapshot. These dead entries sort before the due rows. A full scan has to step over all of them, but a scan that starts at a
//! watermark does not.
//!
//! A row can appear behind a watermark: its transaction was open for a long time, another relay released it, or another relay uses a
//! shorter lease than this one. The next full scan finds such rows.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use tokio::time::Instant;

use crate::store::{Claimed, DbTime, Probe, Watermark};

/// How far a watermark trails the clock while there is no backlog. A transaction can stay open for this long after a publish without
/// delaying its message.
const MARGIN: Duration = Duration::from_secs(1);

/// Limits slow full scans to about one tenth of the relay's time.
const REST: u32 = 10;

/// The longest time for which a relay leaves full scans of a crowded route to other relays.
const LEFT_TO_OTHERS: Duration = Duration::from_secs(20);

/// One watermark per route.
#[derive(Debug)]
pub(crate) struct Watermarks {
    of: Vec<Watermark>,
    /// The length of this relay's leases. A lease that another relay starts later is unlikely to end any sooner than this.
    lease: Duration,
    full_scan_at: Instant,
    full_scan_took: Duration,
    /// A full scan has been requested since the last one.
    reset_requested: bool,
    /// Routes on which other relays are working through a backlog. Each keeps its watermark until the given time, or until the backlog
    /// is gone.
    crowded: HashMap<usize, Instant>,
    /// The next probe is a full scan of every route that is not crowded.
    is_rewound: bool,
}

impl Watermarks {
    pub(crate) fn new(routes: usize, lease: Duration) -> Self {
        Self {
            of: vec![Watermark::default(); routes],
            lease,
            full_scan_at: Instant::now(),
            full_scan_took: Duration::ZERO,
            reset_requested: false,
            crowded: HashMap::new(),
            is_rewound: false,
        }
    }

    pub(crate) fn all(&self) -> &[Watermark] {
        &self.of
    }

    pub(crate) fn of(&self, route: usize) -> Watermark {
        self.of[route]
    }

    /// Makes the next scan of every route a full scan.
    pub(crate) fn reset(&mut self) {
        self.of.fill(Watermark::default());
        self.reset_requested = false;
    }

    pub(crate) fn are_reset(&self) -> bool {
        self.of.iter().all(|mark| *mark == Watermark::default())
    }

    /// Marks the route as crowded: several other relays are working through its backlog. If dozens of relays each ran a full scan
    /// every second, the database would do little else. `chance`, from 0 to 1, spreads their full scans over time.
    pub(crate) fn leave_to_others(&mut self, route: usize, chance: f64) {
        let until = Instant::now() + LEFT_TO_OTHERS.mul_f64(chance);
        self.crowded.entry(route).or_insert(until);
    }

    /// Makes the next scan a full scan, except for crowded routes.
    pub(crate) fn rewind(&mut self) {
        self.crowded.retain(|_, until| *until > Instant::now());
        for (route, mark) in self.of.iter_mut().enumerate() {
            if !self.crowded.contains_key(&route) {
                *mark = Watermark::default();
            }
        }
        self.is_rewound = !self.crowded.is_empty();
        self.reset_requested = false;
    }

    /// Requests a rewind. The rewind is deferred if full scans have recently used up their part of the time.
    pub(crate) fn request_reset(&mut self) {
        self.reset_requested = true;
        if self.full_scan_in(Duration::ZERO).is_zero() {
            self.rewind();
        }
    }

    /// Requests a rewind within about a second.
    pub(crate) fn request_reset_soon(&mut self) {
        self.reset_requested = true;
    }

    /// The time until the next full scan, given that one is needed every `interval`.
    pub(crate) fn full_scan_in(&self, interval: Duration) -> Duration {
        let interval = if self.reset_requested {
            interval.min(MARGIN)
        } else {
            interval
        };
        let interval = interval.max(self.full_scan_took * REST);
        interval.saturating_sub(self.full_scan_at.elapsed())
    }

    /// Updates the watermarks from the result of a probe. `cutoff` is true if the probe searched only up to a drain's cutoff.
    pub(crate) fn probed(&mut self, probe: &Probe, took: Duration, cutoff: bool) {
        if std::mem::take(&mut self.is_rewound) || self.are_reset() {
            self.full_scan_at = Instant::now();
            self.full_scan_took = took;
        }
        let behind_now = Some(behind(probe.now));
        let all_ended = Some(behind(probe.now.plus(self.lease)));
        let due: HashSet<_> = probe.due.iter().map(|(route, _)| *route).collect();
        let crowded = self.crowded.len();
        self.crowded.retain(|route, _| due.contains(route));
        self.reset_requested |= self.crowded.len() < crowded;
        for (route, mark) in self.of.iter_mut().enumerate() {
            mark.due = behind_now;
            // For a route with due rows, as with a cutoff, the probe searched only for leases that have already expired.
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
        for withheld in &probe.withheld {
            self.of[withheld.route] = Watermark::default();
        }
    }

    /// Advances the watermark past the rows of a claim, which are sorted by due time. If there are `more` rows, the next claim
    /// continues where this one ended.
    pub(crate) fn claimed(&mut self, route: usize, rows: &[Claimed], more: bool) {
        if let Some(last) = rows.last() {
            self.of[route].due = Some(if more {
                last.due_at
            } else {
                last.due_at.min(behind(last.claimed_at))
            });
        }
    }
}

fn behind(now: DbTime) -> DbTime {
    now.minus(MARGIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which of two routes keep their watermarks after a probe that finds the routes in `due`.
    fn kept(marks: &mut Watermarks, due: &[usize]) -> [bool; 2] {
        let mut probe = Probe::default();
        probe.due = due.iter().map(|route| (*route, probe.now)).collect();
        marks.probed(&probe, Duration::ZERO, false);
        marks.rewind();
        [0, 1].map(|route| marks.of(route) != Watermark::default())
    }

    #[test]
    fn a_crowded_route_keeps_its_watermark_until_its_backlog_or_time_ends() {
        let mut marks = Watermarks::new(2, Duration::from_secs(30));
        marks.leave_to_others(0, 1.0);
        assert_eq!(kept(&mut marks, &[0, 1]), [true, false]);
        assert_eq!(kept(&mut marks, &[1]), [false, false], "no backlog");
        marks.leave_to_others(0, 0.0);
        marks.leave_to_others(0, 1.0);
        assert_eq!(
            kept(&mut marks, &[0, 1]),
            [false, false],
            "the route's time as crowded has ended"
        );
    }
}
