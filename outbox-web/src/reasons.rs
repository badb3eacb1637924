//! Dead letters grouped by topic and last error.

use outbox::{Error, operator::DeadLetters};

/// The number of dead letters for each topic and last error.
pub(crate) struct Reasons {
    /// Sorted by count, highest first.
    pub(crate) reasons: Vec<(Reason, u64)>,
    pub(crate) letters: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reason {
    pub(crate) topic: String,
    pub(crate) error: Option<String>,
}

impl Reasons {
    /// Counts the newest of the selected dead letters.
    pub(crate) async fn of(chosen: DeadLetters) -> Result<Self, Error> {
        let reasons = chosen.reasons().await?.into_iter().map(|found| {
            let reason = Reason {
                topic: found.topic,
                error: found.error,
            };
            (reason, found.count)
        });
        let mut reasons: Vec<_> = reasons.collect();
        reasons.sort_by(|(a, of_a), (b, of_b)| of_b.cmp(of_a).then_with(|| a.cmp(b)));
        Ok(Self {
            letters: reasons.iter().map(|(_, letters)| letters).sum(),
            reasons,
        })
    }

    pub(crate) fn of_topic(&self, topic: &str) -> Self {
        let reasons = self.reasons.iter();
        let reasons: Vec<_> = reasons
            .filter(|(reason, _)| crate::topics::is_handler_of(topic, &reason.topic))
            .cloned()
            .collect();
        Self {
            letters: reasons.iter().map(|(_, letters)| letters).sum(),
            reasons,
        }
    }
}
