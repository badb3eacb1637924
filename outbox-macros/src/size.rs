//! Parser for sizes, such as `256KB`.

const UNITS: [(&str, usize); 5] = [
    ("B", 1),
    ("KB", 1_000),
    ("KiB", 1_024),
    ("MB", 1_000_000),
    ("MiB", 1_024 * 1_024),
];

/// Parses a whole number and a unit, and returns the size in bytes.
pub(crate) fn parse(text: &str) -> Result<usize, String> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let unit = UNITS.iter().find(|(name, _)| *name == unit);
    let size = unit.and_then(|(_, bytes)| number.parse::<usize>().ok()?.checked_mul(*bytes));
    match size {
        Some(size @ 1..) => Ok(size),
        _ => Err(format!(
            "`{text}` is not a size; write a positive integer and a unit, `B`, `KB`, `KiB`, `MB` or `MiB`, such as `256KB`"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn numbers_with_units_are_sizes() {
        assert_eq!(parse("256KB"), Ok(256_000));
        assert_eq!(parse("256KiB"), Ok(262_144));
        assert_eq!((parse("1B"), parse("2MB")), (Ok(1), Ok(2_000_000)));
        for text in ["", "256", "KB", "0KB", "256kb", "1.5MB", "256 KB", "-1B"] {
            assert!(parse(text).is_err(), "{text:?}");
        }
        assert!(parse("99999999999999999999MB").is_err());
    }
}
