//! Arguments with a unit: durations, backoffs, rates and sizes.

use std::time::Duration;

use bytesize::ByteSize;
use outbox_text::parse;
use syn::LitStr;

/// Parses a duration, such as `30s`.
pub(crate) fn duration(text: &LitStr) -> syn::Result<Duration> {
    parsed(text, |text| in_range(parse::duration(text)?))
}

/// Parses the first retry delay and the maximum delay, such as `1s..5m`.
pub(crate) fn backoff(text: &LitStr) -> syn::Result<(Duration, Duration)> {
    parsed(text, |text| {
        let (base, cap) = parse::backoff(text)?;
        Ok((in_range(base)?, in_range(cap)?))
    })
}

/// Parses a rate, such as `100/s`: the number of starts and the time over which they are spread.
pub(crate) fn rate(text: &LitStr) -> syn::Result<(u32, Duration)> {
    parsed(text, |text| {
        let (starts, period) = parse::rate(text)?;
        Ok((starts, in_range(period)?))
    })
}

/// Parses a size, such as `256KB`, and returns it in bytes.
pub(crate) fn size(text: &LitStr) -> syn::Result<usize> {
    parsed(text, |text| match text.parse() {
        // bytesize also reads `1M` and `1Mb` as 1,000,000 bytes, where other programs mean 1,048,576 bytes or a megabit.
        Ok(ByteSize(bytes @ 1..)) if text.ends_with('B') => {
            Ok(usize::try_from(bytes).unwrap_or(usize::MAX))
        }
        _ => Err("expected a positive size in `B`, `KB`, `KiB`, `MB` or `MiB`, such as `256KB`"),
    })
}

fn parsed<T>(text: &LitStr, parse: fn(&str) -> Result<T, &'static str>) -> syn::Result<T> {
    parse(&text.value()).map_err(|error| syn::Error::new_spanned(text, error))
}

fn in_range(duration: Duration) -> Result<Duration, &'static str> {
    match u64::try_from(duration.as_nanos()) {
        Ok(0) => Err("the duration is zero; use at least `1ns`"),
        Ok(_) => Ok(duration),
        Err(_) => Err("the duration is too long; the maximum is 584 years"),
    }
}

#[cfg(test)]
mod tests {
    use proc_macro2::Span;
    use syn::LitStr;

    #[test]
    fn sizes_are_decimal_unless_their_unit_is_binary() {
        let size = |text| super::size(&LitStr::new(text, Span::call_site())).ok();
        for (text, bytes) in [
            ("1B", 1),
            ("256KB", 256_000),
            ("256 KiB", 262_144),
            ("2MB", 2_000_000),
            ("1MiB", 1_048_576),
        ] {
            assert_eq!(size(text), Some(bytes), "{text}");
        }
        for text in ["", "256", "KB", "0KB", "256K", "1M", "1Mb", "-1B"] {
            assert_eq!(size(text), None, "{text}");
        }
    }
}
