//! Checks that a payload is not nested too deeply for the relay or for the database.

use crate::{
    Error, Invalid, Message, Outbox,
    decode::{self, DEEPEST},
    error::Kind,
    store::{self, Depth, DepthLimit, Envelope, On},
};

impl Depth {
    /// The depth of a payload of `M`. Parts that `M` ignores or reads as a `RawValue` may have any depth.
    pub(super) fn of<M: Message>(payload: &str, levels: usize) -> Self {
        Self {
            levels,
            is_readable: levels <= DEEPEST || decode::reads::<M>(payload),
        }
    }

    /// The depth of a payload whose message type is unknown.
    pub(super) fn of_any(levels: usize) -> Self {
        Self {
            levels,
            is_readable: levels <= DEEPEST,
        }
    }

    /// Checks the depth against the limits of the relay and the database. If it exceeds both, the error names the lower limit.
    pub(crate) fn check(self, database: Option<DepthLimit>) -> Result<(), String> {
        let database = database.filter(|(_, limit)| self.levels > *limit);
        let relay = (!self.is_readable).then_some(("a relay", DEEPEST));
        let limits = database.into_iter().chain(relay);
        match limits.min_by_key(|(_, limit)| *limit) {
            None => Ok(()),
            Some((reader, limit)) => Err(format!(
                "is nested {} levels deep, and {reader} reads {limit} at most; encode the inner part as a string, or \
                 publish it as a separate message",
                self.levels
            )),
        }
    }
}

/// Rejects payloads that are nested too deeply, before any of them is written.
pub(super) async fn check(
    outbox: &Outbox,
    on: &mut On<'_>,
    envelopes: &[Envelope],
) -> Result<(), Error> {
    let levels = envelopes.iter().map(|envelope| envelope.depth.levels);
    let database = store::depth_exceeded(outbox.prepared(), on, levels.max().unwrap_or(0)).await?;
    for envelope in envelopes {
        envelope.depth.check(database).map_err(|reason| {
            Error::new(Kind::Invalid {
                topic: envelope.topic,
                invalid: Invalid::new("", format!("its payload {reason}")),
            })
        })?;
    }
    Ok(())
}
