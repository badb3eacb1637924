//! Decides how many rows a claim asks for.
//!
//! A claimed row is hidden from other relays, and loses an attempt if the process crashes. A claim therefore takes the smallest of:
//!
//! 1. the rows that can start soon: one call for each free slot, and more if the handler has just been fast;
//! 2. the rows that the handler's own limits allow;
//! 3. the route's part of the relay's free capacity;
//! 4. the rows that fit one statement, and the budget in bytes.
//!
//! [`claim_size`] decides for a topic without an order, and the test below it has examples. A claim from lanes has its own form of
//! the first rule ([`SlotRule::Ordered`]), shares the second, and has the rest in `ordered/sizes/claim_size.rs`.

use super::{capacity::Capacity, speed::Speed};
use crate::row::lane::LANES;

/// The most rows in one claim. In benchmarks, larger claims were not faster.
pub(crate) const CLAIM_BATCH: usize = 1_000;

/// The smallest part of the free capacity that a route gets when several routes are due. A smaller claim would not be worth its round
/// trip.
pub(crate) const SMALLEST_PART: usize = 16;

/// Everything that the size of a claim from one route depends on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RouteClaim {
    pub(crate) handler: HandlerLoad,
    pub(crate) capacity: Capacity,
    /// How many of this handler's rows would fill the relay.
    pub(crate) prefetch: usize,
    /// The handler's rows in flight.
    pub(crate) in_flight: usize,
    /// The routes that still have to claim in this round, including this one.
    pub(crate) due_routes: usize,
    /// The routes that one statement claims from. Routes without a known backlog share one.
    pub(crate) routes_in_statement: usize,
    /// The statements that claim from the route at once. A large backlog gets two.
    pub(crate) statements: usize,
    /// The most rows in one statement. It drops below [`CLAIM_BATCH`] after a timeout.
    pub(crate) max_rows: usize,
    /// How many rows are expected to fit the bytes that are reserved for the statement.
    pub(crate) rows_in_budget: usize,
}

/// One handler, and the slots that its calls need, at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HandlerLoad {
    /// The most rows that its concurrency, its rate, an outage or a step back allows. It is also 0 while its bytes are used up.
    pub(crate) limit: usize,
    /// The most rows in one call.
    pub(crate) batch: usize,
    /// Its claimed rows that have not started.
    pub(crate) waiting: usize,
    pub(crate) speed: Speed,
    /// How many more calls the relay's concurrency and the handler's own allow.
    pub(crate) idle_slots: usize,
    /// The relay's idle slots that no claimed row is about to take.
    pub(crate) free_slots: usize,
    /// It has found no free slot before, and another call has ended since. Without this, a busy handler could keep all slots forever.
    pub(crate) is_owed_a_call: bool,
    pub(crate) rule: SlotRule,
}

/// How the slots limit a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotRule {
    Unordered,
    /// A claim from lanes also returns rows that have to wait for their key, so it takes up to twice the relay's concurrency.
    Ordered {
        concurrency: usize,
    },
    /// The application has set the prefetch, so rows may wait for slots.
    Unlimited,
    /// Other outboxes have all slots, but this one gets a call in its turn.
    OneCall,
}

/// Returns the most rows that one statement claims from the route.
pub(crate) fn claim_size(claim: &RouteClaim) -> usize {
    let RouteClaim {
        handler,
        capacity,
        prefetch,
        ..
    } = *claim;
    let mut wanted = handler.wanted();
    if handler.rule != SlotRule::Unlimited {
        // The routes of one statement compete for the same free slots.
        wanted = wanted
            .div_ceil(claim.routes_in_statement)
            .max(handler.batch)
            .min(wanted);
    }
    let free = capacity
        .free(prefetch)
        .max(capacity.reserve(prefetch, claim.in_flight));
    let part = (free / claim.due_routes).max(SMALLEST_PART).min(free);
    (wanted.min(part) / claim.statements)
        .min(claim.max_rows / claim.routes_in_statement)
        .min(claim.rows_in_budget)
}

impl HandlerLoad {
    /// The rows that can start soon, within the handler's limits. While this is 0, the relay sends no claim.
    pub(crate) fn wanted(&self) -> usize {
        self.starting_soon().min(self.limit)
    }

    pub(crate) fn starting_soon(&self) -> usize {
        let calls = match self.rule {
            SlotRule::Unlimited => usize::MAX,
            SlotRule::OneCall => 1,
            SlotRule::Unordered => {
                let idle = self
                    .idle_slots
                    .saturating_sub(self.waiting.div_ceil(self.batch));
                let free = idle.min(self.free_slots);
                let extra = match self.extra_rows(free > 0) {
                    // Topping up after every call would take many small claims.
                    extra if self.waiting <= extra / 2 => extra - self.waiting,
                    _ => 0,
                };
                (free + extra / self.batch).max(usize::from(self.is_owed_a_call))
            }
            // The prefetch of each lane limits the rows of a fast handler.
            SlotRule::Ordered { .. } if self.extra_rows(self.free_slots > 0) > 0 => usize::MAX,
            SlotRule::Ordered { concurrency } if self.free_slots > 0 || self.is_owed_a_call => {
                (2 * concurrency).max(LANES)
            }
            SlotRule::Ordered { .. } => 0,
        };
        calls.saturating_mul(self.batch)
    }

    /// How many rows may wait for a slot. If one is free, the claims are too small for the handler, so the number doubles.
    fn extra_rows(&self, has_free_slot: bool) -> usize {
        if has_free_slot {
            2 * self.speed.rows
        } else if self.speed.is_current {
            self.speed.rows
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An idle relay with default settings, and one handler without limits.
    const IDLE: RouteClaim = RouteClaim {
        handler: HandlerLoad {
            limit: usize::MAX,
            batch: 1,
            waiting: 0,
            speed: Speed {
                rows: 0,
                is_current: true,
            },
            idle_slots: 64,
            free_slots: 64,
            is_owed_a_call: false,
            rule: SlotRule::Unordered,
        },
        capacity: Capacity { size: 256, used: 0 },
        prefetch: 256,
        in_flight: 0,
        due_routes: 1,
        routes_in_statement: 1,
        statements: 1,
        max_rows: CLAIM_BATCH,
        rows_in_budget: usize::MAX,
    };

    /// Every slot has a call.
    fn busy(claim: &mut RouteClaim) {
        running(claim, 64);
    }

    fn running(claim: &mut RouteClaim, calls: usize) {
        claim.handler.idle_slots -= calls;
        claim.handler.free_slots -= calls;
        claim.in_flight += calls;
        claim.capacity.used += calls as u64 * claim.capacity.weight(claim.prefetch);
    }

    /// The handler has just finished this many rows in 200 ms.
    fn fast(claim: &mut RouteClaim, rows: usize) {
        claim.handler.speed.rows = rows;
        claim.prefetch = claim.handler.speed.prefetch(256);
    }

    type Example = (&'static str, fn(&mut RouteClaim), usize);

    #[rustfmt::skip]
    const EXAMPLES: &[Example] = &[
        ("an idle relay takes one row for each slot",    |_| {},                                            64),
        ("running calls keep their slots",               |c| running(c, 60),                                4),
        ("a slow handler takes nothing without a slot",  busy,                                              0),
        ("unless it is owed a call",                     |c| { busy(c); c.handler.is_owed_a_call = true },  1),
        ("a fast handler takes what it has just done",   |c| { fast(c, 100); busy(c) },                     100),
        ("and twice that, beside its free slots",        |c| fast(c, 50),                                   164),
        ("it waits while over half of that is waiting",  |c| { fast(c, 100); busy(c); c.handler.waiting = 51 }, 0),
        ("no claim exceeds the prefetch",                |c| fast(c, 600),                                  600),
        ("nor one statement",                            |c| fast(c, 4_000),                                1_000),
        ("two statements divide a backlog",              |c| { fast(c, 1_200); c.statements = 2 },          600),
        ("a timeout has halved the statement",           |c| { fast(c, 4_000); c.max_rows = 500 },          500),
        ("each slot takes a batch, up to the prefetch",  |c| c.handler.batch = 10,                          256),
        ("a handler's own limit",                        |c| c.handler.limit = 8,                           8),
        ("eight due routes divide the capacity",         |c| c.due_routes = 8,                              32),
        ("a hundred of them get the smallest part",      |c| c.due_routes = 100,                            16),
        ("routes in one statement divide the slots",     |c| { c.due_routes = 2; c.routes_in_statement = 2 }, 32),
        ("a set prefetch ignores the slots",             |c| { busy(c); c.handler.rule = SlotRule::Unlimited }, 192),
        ("large payloads",                               |c| c.rows_in_budget = 16,                         16),
    ];

    #[test]
    fn each_example_gets_its_size() {
        for (name, change, expected) in EXAMPLES {
            let mut claim = IDLE;
            change(&mut claim);
            assert_eq!(claim_size(&claim), *expected, "{name}");
        }
    }
}
