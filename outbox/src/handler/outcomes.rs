//! The results of batch handlers: one for the whole batch, or one per message.

use super::{Decision, Failed, IntoOutcome, Outcome, error::BoxError, outcome::decide};

/// The result of one call of a batch handler.
#[derive(Debug)]
pub enum Outcomes {
    /// One outcome that applies to every message.
    OfAll(Outcome),
    /// One outcome per message, in the order of the batch.
    OfEach(Vec<Outcome>),
}

impl Outcomes {
    /// Returns one outcome per message, for a batch of `messages` messages.
    pub(crate) fn of_each(self, messages: usize) -> Vec<Outcome> {
        let failed = match self {
            Self::OfEach(outcomes) if outcomes.len() == messages => return outcomes,
            Self::OfEach(outcomes) => Failed::retry(format!(
                "the handler returned {} outcomes for {messages} messages",
                outcomes.len()
            )),
            Self::OfAll(Outcome(Err(mut failed))) => {
                if messages > 1 && failed.decision == Decision::Cancel {
                    // A single message may have caused the error, so none is dead-lettered until it fails in a batch of its own.
                    failed.decision = Decision::Retry;
                }
                failed
            }
            Self::OfAll(Outcome(Ok(()))) => {
                return (0..messages).map(|_| ().into_outcome()).collect();
            }
        };
        vec![failed; messages]
            .into_iter()
            .map(|failed| Outcome(Err(failed)))
            .collect()
    }
}

/// A type that a handler with `batch` can return: `()` or `Result<(), E>` for the whole batch, or a `Vec` with one result per
/// message.
#[diagnostic::on_unimplemented(
    message = "a handler with `batch` can't return `{Self}`",
    label = "neither one outcome for all messages nor a list with one for each",
    note = "return `()` or `Result<(), E>` for all of them, or `Vec<Result<(), E>>` with one for each, by position",
    note = "`E` is a std error, `anyhow::Error`, a boxed error, a `String` or `outbox::HandlerError`",
    note = "in place of returning `Committed`, take `outbox::handle::Batch<M>`, call `item.delivery.settle_in(&mut tx)` for each item, and commit"
)]
pub trait IntoOutcomes {
    /// Converts the return value into outcomes for the relay.
    #[doc(hidden)]
    fn into_outcomes(self) -> Outcomes;
}

#[diagnostic::do_not_recommend]
impl IntoOutcomes for () {
    fn into_outcomes(self) -> Outcomes {
        Outcomes::OfAll(self.into_outcome())
    }
}

#[diagnostic::do_not_recommend]
impl<E: Into<BoxError>> IntoOutcomes for Result<(), E> {
    fn into_outcomes(self) -> Outcomes {
        Outcomes::OfAll(self.into_outcome())
    }
}

#[diagnostic::do_not_recommend]
impl<T, E> IntoOutcomes for Vec<Result<T, E>>
where
    Result<T, E>: IntoOutcome,
{
    fn into_outcomes(self) -> Outcomes {
        Outcomes::OfEach(self.into_iter().map(IntoOutcome::into_outcome).collect())
    }
}

/// The result of a batch handler whose errors can be passed to an `on_error` function.
#[diagnostic::on_unimplemented(
    message = "`on_error` can't decide about `{Self}`",
    label = "neither `Result<(), E>` nor `Vec<Result<(), E>>`"
)]
pub trait Decided {
    /// The error type.
    type Error;

    /// Calls `on_error` for each error, and returns the outcomes.
    fn decided(self, on_error: fn(&Self::Error) -> Decision) -> Outcomes;
}

impl<E: Into<BoxError>> Decided for Result<(), E> {
    type Error = E;

    fn decided(self, on_error: fn(&E) -> Decision) -> Outcomes {
        Outcomes::OfAll(decide(self, on_error))
    }
}

impl<E: Into<BoxError>> Decided for Vec<Result<(), E>> {
    type Error = E;

    fn decided(self, on_error: fn(&E) -> Decision) -> Outcomes {
        let outcomes = self.into_iter().map(|result| decide(result, on_error));
        Outcomes::OfEach(outcomes.collect())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Decision, IntoOutcomes};
    use crate::HandlerError;

    /// Returns the decisions for a batch of three messages, and the last error text.
    fn of_three(returned: impl IntoOutcomes) -> (Vec<Option<Decision>>, String) {
        let outcomes = returned.into_outcomes().of_each(3);
        let failed = outcomes.into_iter().map(|outcome| outcome.0.err());
        let failed: Vec<_> = failed.collect();
        let text = failed.iter().flatten().last();
        let text = text.map_or_else(String::new, |failed| failed.text.clone());
        let decisions = failed
            .iter()
            .map(|failed| failed.as_ref().map(|failure| failure.decision));
        (decisions.collect(), text)
    }

    #[test]
    fn single_result_applies_to_every_message() {
        assert_eq!(of_three(()).0, [None; 3]);
        let minute = Duration::from_mins(1);
        let busy = Err(HandlerError::retry_after(minute, "busy"));
        let after = Some(Decision::RetryAfter(minute));
        assert_eq!(of_three(busy), (vec![after; 3], "busy".to_owned()));
    }

    #[test]
    fn dead_letter_error_for_a_whole_batch_retries_its_messages() {
        let refused = || Err::<(), _>(HandlerError::dead_letter("refused"));
        let (all, text) = of_three(refused());
        assert_eq!(
            (all, text.as_str()),
            (vec![Some(Decision::Retry); 3], "refused")
        );
        let each = of_three(vec![Ok(()), refused(), Ok(())]).0;
        assert_eq!(each, [None, Some(Decision::Cancel), None]);
        let alone = refused().into_outcomes().of_each(1).remove(0).0;
        assert_eq!(alone.unwrap_err().decision, Decision::Cancel);
    }

    #[test]
    fn a_list_of_another_length_is_a_failure_of_all() {
        for outcomes in [2, 4] {
            let (all, text) = of_three(vec![Ok::<(), String>(()); outcomes]);
            assert_eq!(all, [Some(Decision::Retry); 3]);
            let expected = format!("the handler returned {outcomes} outcomes for 3 messages");
            assert_eq!(text, expected);
        }
    }
}
