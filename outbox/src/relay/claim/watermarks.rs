//! Watermarks: where the index scans of a route begin.
//!
//! Until a vacuum, and for as long as a snapshot is held anywhere, Postgres keeps the index entries of rows that
//! were claimed or deleted, and they stand in front of those that are due. A look from the very beginning walks
//! over all of them; one that begins at a mark does not. What comes to lie behind a mark (a row whose
//! transaction was open for long, that another relay gave back, or that it leased for less time than this one
//! does) is found by the next look at the whole.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use crate::store::{Claimed, DbTime, Probe, Watermark};

/// How far a mark stays behind the clock while there is no backlog: a transaction may stay open for this long
/// after it has published, and its message is not late.
const MARGIN: Duration = Duration::from_secs(1);

/// A look at the whole that takes long, since it walks over so much, may take this part of the time.
const TIME_SHARE: u32 = 10;

/// For so long at most a relay leaves it to the others to look at the whole of a crowded route.
const LEFT_TO_OTHERS: Duration = Duration::from_secs(20);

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
    /// Routes that keep their marks until that time, or until their backlog is over.
    crowded: HashMap<usize, Instant>,
    /// The next look is at the whole of all other routes.
    is_rewound: bool,
}

impl Watermarks {
    pub(in crate::relay) fn new(routes: usize, lease: Duration) -> Self {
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

    /// Several other relays work off a backlog of this route. If each of fifty looked at its whole every second, the database would do
    /// little else. `chance`, from 0 to 1, spreads their looks.
    pub(super) fn leave_to_others(&mut self, route: usize, chance: f64) {
        let until = Instant::now() + LEFT_TO_OTHERS.mul_f64(chance);
        self.crowded.entry(route).or_insert(until);
    }

    /// The next look is at the whole, but for crowded routes.
    pub(super) fn rewind(&mut self) {
        self.crowded.retain(|_, until| *until > Instant::now());
        for (route, mark) in self.of.iter_mut().enumerate() {
            if !self.crowded.contains_key(&route) {
                *mark = Watermark::default();
            }
        }
        self.is_rewound = !self.crowded.is_empty();
        self.reset_requested = false;
    }

    /// The same, but if looks at the whole have just taken their part of the time, not yet.
    pub(in crate::relay) fn request_reset(&mut self) {
        self.reset_requested = true;
        if self.full_scan_in(Duration::ZERO).is_zero() {
            self.rewind();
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
        if std::mem::take(&mut self.is_rewound)
            || self.of.iter().all(|mark| *mark == Watermark::default())
        {
            (self.full_scan_at, self.full_scan_took) = (Instant::now(), took);
        }
        let behind_now = Some(behind(probe.now));
        let all_ended = Some(behind(probe.now.plus(self.lease)));
        let due: HashSet<_> = probe.due.iter().map(|(route, _)| *route).collect();
        let crowded = self.crowded.len();
        self.crowded.retain(|route, _| due.contains(route));
        self.reset_requested |= self.crowded.len() < crowded;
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Which of two routes keep their marks after a probe in which these were due.
    fn kept(marks: &mut Watermarks, due: &[usize]) -> [bool; 2] {
        let mut probe = Probe::default();
        probe.due = due.iter().map(|route| (*route, probe.now)).collect();
        marks.probed(&probe, Duration::ZERO, false);
        marks.rewind();
        [0, 1].map(|route| marks.of(route) != Watermark::default())
    }

    #[test]
    fn a_crowded_route_keeps_its_mark_for_a_time_of_its_backlog() {
        let mut marks = Watermarks::new(2, Duration::from_secs(30));
        marks.leave_to_others(0, 1.0);
        assert_eq!(kept(&mut marks, &[0, 1]), [true, false]);
        assert_eq!(kept(&mut marks, &[1]), [false, false], "no backlog");
        marks.leave_to_others(0, 0.0);
        marks.leave_to_others(0, 1.0);
        assert_eq!(
            kept(&mut marks, &[0, 1]),
            [false, false],
            "its time is over"
        );
    }
}
