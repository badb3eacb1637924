//! A deterministic simulation of real relays, on the store in memory.
//!
//! A seed draws the settings, the topics, the messages and the faults. Each relay has its own runtime with a paused clock, and the
//! runtimes advance in steps. A crash drops a runtime, and a freeze leaves it out of some steps.
//!
//! `OUTBOX_TEST_SEED` sets the first seed, and `OUTBOX_TEST_MINUTES` how long further seeds are tried. A failure names its seed.

mod against_databases;
mod capacity;
mod checker;
mod deploys;
mod failing_dependencies;
mod fleet;
mod groups;
mod handlers;
mod in_process;
mod ordinary_day;
mod process;
mod races;
mod scenario;
#[expect(
    unused_imports,
    reason = "rustc lints the imports of `reads!` in the crate that defines it"
)]
mod service;
mod timing;

use std::{
    cell::Cell,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Duration,
};

thread_local! {
    /// The state of splitmix64. While it is set, the relay's jitter comes from it too.
    static RANDOM: Cell<Option<u64>> = const { Cell::new(None) };
}

/// A number in 0..1, if this thread runs a simulation.
pub(super) fn seeded_random() -> Option<f64> {
    let mut bits = RANDOM.get()?.wrapping_add(0x9e37_79b9_7f4a_7c15);
    RANDOM.set(Some(bits));
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    Some(((bits ^ (bits >> 31)) >> 11) as f64 / (1_u64 << 53) as f64)
}

fn below(limit: usize) -> usize {
    (seeded_random().expect("the thread has a seed") * limit as f64) as usize
}

fn one_in(n: usize) -> bool {
    below(n) == 0
}

fn pick<T: Copy>(choices: &[T]) -> T {
    choices[below(choices.len())]
}

const fn millis(n: usize) -> Duration {
    Duration::from_millis(n as u64)
}

fn variable(name: &str) -> Option<u64> {
    Some(
        std::env::var(name)
            .ok()?
            .parse()
            .expect("the variable is a number"),
    )
}

fn first_seed() -> u64 {
    variable("OUTBOX_TEST_SEED").unwrap_or(1)
}

/// Runs at least this many seeds on all processors, each on a thread that is named after it.
fn run_seeds(least: u64, run: fn(u64)) {
    let began = std::time::Instant::now();
    let minutes = variable("OUTBOX_TEST_MINUTES").unwrap_or(0);
    let next = AtomicU64::new(0);
    let work = || {
        while let n = next.fetch_add(1, Ordering::Relaxed)
            && (n < least || began.elapsed().as_secs() < 60 * minutes)
        {
            let seed = first_seed() + n;
            let thread = thread::Builder::new().name(format!("OUTBOX_TEST_SEED={seed}"));
            assert!(
                thread
                    .spawn(move || run(seed))
                    .expect("a thread")
                    .join()
                    .is_ok()
            );
        }
    };
    thread::scope(|threads| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            threads.spawn(work);
        }
    });
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn relays_keep_their_guarantees() {
    run_seeds(12, |seed| drop(scenario::run(seed)));
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn relays_keep_delivering_through_deploys() {
    run_seeds(100, deploys::run);
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn relays_keep_good_messages_moving_on_an_ordinary_day() {
    run_seeds(6, ordinary_day::with_all_troubles);
}

#[test]
fn relays_keep_good_messages_alive_beside_broken_replicas() {
    run_seeds(2, ordinary_day::with_broken_replicas);
}

#[test]
fn relays_keep_the_order_of_a_group() {
    run_seeds(30, groups::run);
}

#[test]
fn a_seed_repeats_its_run_exactly() {
    let seed = first_seed();
    let other = thread::spawn(move || scenario::run(seed));
    assert!(
        scenario::run(seed) == other.join().expect("the run passes"),
        "the calls differ for seed {seed}"
    );
}
