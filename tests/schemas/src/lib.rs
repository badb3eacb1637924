//! Tests of schema files and service files, in a package whose messages have schemas. They are in `tests/`.

/// Compiles the programs of the manual's page that needs schemas switched on.
#[cfg(doctest)]
#[doc = include_str!("../../../outbox/docs/publish/contracts.md")]
mod contracts {}

/// A message with a step, which `tests/steps` uses from a package that has none of its files. Version 1 had `kilograms: u16`.
#[outbox::message(
    topic = "parcels.weighed",
    version = 2,
    step(from = 1, convert("kilograms", to_grams), rename("kilograms", "grams"))
)]
#[derive(Debug, PartialEq)]
pub struct ParcelWeighed {
    /// The weight.
    pub grams: u32,
}

fn to_grams(kilograms: u16) -> u32 {
    u32::from(kilograms) * 1000
}
