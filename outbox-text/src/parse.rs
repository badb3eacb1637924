//! Durations, backoffs and rates, as they are written in an attribute, in the relay's file and in a flag.
//!
//! An error does not quote the text, which in a file may come from a secret variable. The caller says where the text is.

use std::time::Duration;

/// Parses a duration such as `30s`, `2 min` or `1h 30m`.
pub fn duration(text: &str) -> Result<Duration, &'static str> {
    match humantime::parse_duration(text) {
        // humantime reads `M` as months, and has no other unit with that letter.
        Ok(_) if text.contains('M') => Err(
            "the unit `M` is ambiguous; write `m` for minutes, or a number of days such as `30d`",
        ),
        Ok(duration) => Ok(duration),
        Err(_) => Err("expected a duration with a unit, such as `30s`, `10m`, `2h` or `7d`"),
    }
}

/// Parses the first retry delay and the maximum delay, such as `1s..5m`.
pub fn backoff(text: &str) -> Result<(Duration, Duration), &'static str> {
    let (base, cap) = text
        .split_once("..")
        .ok_or("expected the first retry delay and the maximum delay, such as `1s..5m`")?;
    let (base, cap) = (duration(base)?, duration(cap)?);
    if base > cap {
        return Err("the first retry delay is longer than the maximum delay; swap them");
    }
    Ok((base, cap))
}

/// Parses a number of messages and a period, such as `100/s` or `5/10s`.
pub fn rate(text: &str) -> Result<(u32, Duration), &'static str> {
    const EXPECTED: &str = "expected a whole number of messages up to 4294967295 and a period, such as `100/s` or `5/10s`";
    let (messages, period) = text.split_once('/').ok_or(EXPECTED)?;
    let messages = messages.trim().parse().map_err(|_| EXPECTED)?;
    if messages == 0 {
        return Err(
            "a rate of 0 would never start a message; allow at least 1, or pause the topic",
        );
    }
    let period = match period.trim() {
        unit if unit.starts_with(char::is_alphabetic) => duration(&format!("1{unit}")),
        period => duration(period),
    };
    Ok((messages, period?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn the_manuals_units_have_their_usual_meaning() {
        for (text, expected) in [
            ("1ns", Duration::from_nanos(1)),
            ("7us", Duration::from_micros(7)),
            ("250ms", Duration::from_millis(250)),
            ("30s", secs(30)),
            ("5m", secs(300)),
            ("2 min", secs(120)),
            ("1h 30m", secs(5_400)),
            ("7d", secs(604_800)),
            ("30 days", secs(2_592_000)),
        ] {
            assert_eq!(duration(text), Ok(expected), "{text}");
        }
        assert_eq!(backoff("1s..5m"), Ok((secs(1), secs(300))));
        assert_eq!(backoff("1 s .. 5 min"), Ok((secs(1), secs(300))));
        assert_eq!(rate("100/s"), Ok((100, secs(1))));
        assert_eq!(rate("30 / m"), Ok((30, secs(60))));
        assert_eq!(rate("5/10s"), Ok((5, secs(10))));
        assert_eq!(rate("4294967295/h"), Ok((u32::MAX, secs(3_600))));
    }

    #[test]
    fn a_capital_m_is_ambiguous_in_every_form() {
        for error in [
            duration("30M").err(),
            duration("1h 30 M").err(),
            backoff("1s..5M").err(),
            rate("100/M").err(),
            rate("5/10M").err(),
        ] {
            assert!(error.is_some_and(|error| error.contains("ambiguous")));
        }
    }

    #[test]
    fn malformed_values_are_refused() {
        for text in ["", "30", "s", "-1s", "1h 30", "5MS", "1,5h", "1mo"] {
            assert!(duration(text).is_err(), "{text:?}");
        }
        for text in ["1s", "1s..", "..1s", "5m..1s", "1s..5m..9m", "1s...5m"] {
            assert!(backoff(text).is_err(), "{text:?}");
        }
        for text in ["100", "100/", "/s", "0/s", "1.5/s", "1/s/s", "4294967296/s"] {
            assert!(rate(text).is_err(), "{text:?}");
        }
    }
}
