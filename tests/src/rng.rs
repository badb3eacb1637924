//! Reproducible randomness.

/// The seed of every run that is not given another one.
const DEFAULT_SEED: u64 = 1;

/// The seed for a random search: `OUTBOX_TEST_SEED`, or a fixed default. It is printed, so a failing test shows it.
///
/// # Panics
///
/// If the variable is not a number.
#[must_use]
pub fn seed() -> u64 {
    let seed = match std::env::var("OUTBOX_TEST_SEED") {
        Ok(seed) => seed
            .parse()
            .expect("OUTBOX_TEST_SEED must be an unsigned 64-bit number"),
        Err(_) => DEFAULT_SEED,
    };
    println!("OUTBOX_TEST_SEED={seed}");
    seed
}

/// A stream of random numbers that is determined by its seed (splitmix64).
#[derive(Debug)]
pub struct Rng(u64);

impl Rng {
    /// A stream that starts from [`seed`].
    #[must_use]
    pub fn from_env() -> Self {
        Self(seed())
    }

    /// Creates an independent generator, for a task that runs concurrently with others.
    #[must_use]
    pub fn split(&mut self) -> Self {
        Self(self.next())
    }

    /// A number from `least` to `most`, both included.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.next() % (most - least + 1)
    }

    /// Returns true once in `n` calls, on average.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.between(1, n) == 1
    }

    /// An index below `length`.
    ///
    /// # Panics
    ///
    /// If `length` is zero.
    pub fn index(&mut self, length: usize) -> usize {
        assert!(length > 0, "nothing to choose from");
        let most = u64::try_from(length - 1).expect("a small number");
        usize::try_from(self.between(0, most)).expect("a small number")
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
