//! Seeded random numbers.

/// A linear congruential generator.
#[derive(Clone)]
pub(crate) struct Random(u64);

impl Random {
    /// Returns the generator and the number of cases.
    pub(crate) fn seeded() -> (Self, usize) {
        let seed =
            std::env::var("OUTBOX_TEST_SEED").map_or(1, |seed| seed.parse().expect("a number"));
        println!("OUTBOX_TEST_SEED={seed}");
        (
            Self(seed),
            if std::env::var_os("OUTBOX_TEST_FULL").is_some() {
                5000
            } else {
                300
            },
        )
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }
}
