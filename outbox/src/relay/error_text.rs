//! Texts of errors, as they may be stored, logged and shown.

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use super::{deliver::user_code::dropped, log_limit::LogLimiter};
use crate::store::FailureText;

/// The longest error text that is kept, in bytes.
const LONGEST: usize = 2_000;

/// The longest detail of an error that is kept, in bytes.
const LONGEST_DETAIL: usize = 500;

/// Stands for a text that could not be masked.
const LEFT_OUT: &str = "the error's text is left out: the function given to `error_text` panicked";

/// Makes all texts of errors that come from handlers and sinks.
#[derive(Default)]
pub(super) struct ErrorTexts {
    mask: Option<Box<Mask>>,
    panics: LogLimiter,
}

type Mask = dyn Fn(&str) -> String + Send + Sync;

impl ErrorTexts {
    pub(super) fn masked_by(mask: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        Self {
            mask: Some(Box::new(mask)),
            panics: LogLimiter::default(),
        }
    }

    /// An error and its [detail](crate::HandlerError::detail) as they may leave the relay.
    pub(super) fn with_detail(&self, error: &str, detail: Option<&str>) -> FailureText {
        let error = self.of(error);
        let detail = detail.map(|detail| self.of(detail)).unwrap_or_default();
        let room = LONGEST.saturating_sub(error.len() + ": ".len());
        match &detail[..detail.floor_char_boundary(room.min(LONGEST_DETAIL))] {
            "" => error.into(),
            detail => FailureText::new(error, &format!(": {detail}")),
        }
    }

    /// An error's text as it may leave the relay.
    pub(super) fn of(&self, error: &str) -> String {
        let Some(mask) = &self.mask else {
            return storable(error);
        };
        // Before it is cut: half of a card number would pass.
        match catch_unwind(AssertUnwindSafe(|| mask(error))) {
            Ok(masked) => storable(&masked),
            Err(panic) => {
                dropped(panic);
                if self.panics.allow("panics of `error_text`") {
                    tracing::error!("the function given to `error_text` panicked");
                }
                LEFT_OUT.to_owned()
            }
        }
    }
}

/// A text as a database can store it: no U+0000, cut on a character's boundary.
fn storable(text: &str) -> String {
    let cut = text.floor_char_boundary(LONGEST);
    text[..cut].replace('\0', "\u{fffd}")
}

impl fmt::Debug for ErrorTexts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ErrorTexts")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_cut_between_characters_and_keeps_no_nul() {
        let text = format!("a\0{}", "ü".repeat(2_000));
        let stored = storable(&text);
        assert!(stored.starts_with("a\u{fffd}ü"));
        assert!(stored.ends_with('ü') && stored.len() <= LONGEST + 2);
    }

    #[test]
    fn what_is_to_be_masked_is_so_where_the_text_is_cut() {
        let texts = ErrorTexts::masked_by(|text| text.replace("4929123456789012", "****"));
        let text = format!("{}4929123456789012", "x".repeat(LONGEST - 8));
        assert!(!texts.of(&text).contains("4929"));
    }
}
