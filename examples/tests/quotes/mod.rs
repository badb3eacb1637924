//! Compares the code on a page of the manual with the example that it comes from.

/// Asserts that each `rust,ignore` block of the page occurs in one of the sources, line by line and
/// ignoring indentation. Returns the number of blocks.
pub(crate) fn check(page: &str, sources: &[&str]) -> usize {
    let quotes: Vec<_> = page.split("```rust,ignore\n").skip(1).collect();
    for quote in &quotes {
        let quote = lines(quote.split("```").next().unwrap_or_default());
        let is_found = sources.iter().any(|source| {
            let source = lines(source);
            source.windows(quote.len()).any(|window| window == quote)
        });
        assert!(is_found, "the example lacks these lines: {quote:#?}");
    }
    quotes.len()
}

fn lines(text: &str) -> Vec<&str> {
    text.lines().map(str::trim).collect()
}
