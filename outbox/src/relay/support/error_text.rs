//! Prepares error texts to be stored, logged and shown.

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use super::{dropped, log_limit::LogLimiter};
use crate::store::FailureText;

/// Maximum length of a stored error text, in bytes.
const LONGEST: usize = 2_000;

/// Maximum length of a stored error detail, in bytes.
const LONGEST_DETAIL: usize = 500;

/// The replacement for a text that could not be masked.
const LEFT_OUT: &str = "error text omitted: the function given to `error_text` panicked";

/// Masks and truncates every error text that comes from a handler or sink.
#[derive(Default)]
pub(in crate::relay) struct ErrorTexts {
    mask: Option<Box<Mask>>,
    panics: LogLimiter,
}

type Mask = dyn Fn(&str) -> String + Send + Sync;

impl ErrorTexts {
    pub(in crate::relay) fn masked_by(
        mask: impl Fn(&str) -> String + Send + Sync + 'static,
    ) -> Self {
        Self {
            mask: Some(Box::new(mask)),
            panics: LogLimiter::default(),
        }
    }

    /// Masks and truncates an error and its [detail](crate::HandlerError::detail).
    pub(in crate::relay) fn with_detail(&self, error: &str, detail: Option<&str>) -> FailureText {
        let error = self.of(error);
        let detail = detail.map(|detail| self.of(detail)).unwrap_or_default();
        let room = LONGEST.saturating_sub(error.len() + ": ".len());
        match &detail[..detail.floor_char_boundary(room.min(LONGEST_DETAIL))] {
            "" => error.into(),
            detail => FailureText::new(error, &format!(": {detail}")),
        }
    }

    /// Masks and truncates an error text.
    pub(in crate::relay) fn of(&self, error: &str) -> String {
        let Some(mask) = &self.mask else {
            return storable(error);
        };
        // Mask before truncating, because the mask would not recognize half of a card number.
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

/// Makes a text safe to store in any database: truncates it at a character boundary, and replaces U+0000.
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
    fn a_text_is_truncated_at_a_character_boundary_and_has_no_nul() {
        let text = format!("a\0{}", "ü".repeat(2_000));
        let stored = storable(&text);
        assert!(stored.starts_with("a\u{fffd}ü"));
        assert!(stored.ends_with('ü') && stored.len() <= LONGEST + 2);
    }

    #[test]
    fn a_text_is_masked_before_it_is_truncated() {
        let texts = ErrorTexts::masked_by(|text| text.replace("4929123456789012", "****"));
        let text = format!("{}4929123456789012", "x".repeat(LONGEST - 8));
        assert!(!texts.of(&text).contains("4929"));
    }
}
