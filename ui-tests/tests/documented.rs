//! The README and the page of compile errors quote what the compiler says.

use std::{collections::HashSet, fs};

const PAGE: &str = include_str!("../../outbox/docs/start/compile-errors.md");

/// The test `fail` checks that the compiler reports exactly this error for this program.
#[test]
fn the_readme_shows_a_real_error() {
    let readme = include_str!("../../README.md");
    let program = include_str!("../fail/readme.rs");
    let error = include_str!("../fail/readme.stderr").replace("fail/readme.rs", "src/main.rs");
    let shown = format!("```rust,compile_fail\n{program}```\n\n```text\n{error}```\n");
    assert!(readme.contains(&shown), "the README must contain:\n{shown}");
}

#[test]
fn every_quoted_error_line_is_real_compiler_output() {
    let said: HashSet<String> = fs::read_dir("fail")
        .expect("the cases are there")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| {
            path.extension()
                .is_some_and(|extension| extension == "stderr")
        })
        .flat_map(|path| {
            let text = fs::read_to_string(path).expect("a text");
            text.lines()
                .map(|line| bare(line).to_owned())
                .collect::<Vec<_>>()
        })
        .collect();
    let quoted = quoted();
    assert!(quoted.len() > 30, "{} lines are quoted", quoted.len());
    let invented: Vec<_> = quoted
        .iter()
        .filter(|line| !said.contains(**line))
        .collect();
    assert!(
        invented.is_empty(),
        "the compiler does not say {invented:#?}"
    );
}

/// The lines of the page's `text` blocks.
fn quoted() -> Vec<&'static str> {
    let blocks = PAGE.split("```text\n").skip(1);
    blocks
        .flat_map(|block| block.split("```").next().unwrap_or_default().lines())
        .map(bare)
        .filter(|line| !line.is_empty())
        .collect()
}

/// The line without its indentation and its number in the source, which changes with any line above.
fn bare(line: &str) -> &str {
    line.trim()
        .trim_start_matches(|c: char| c.is_ascii_digit())
        .trim_start()
}
