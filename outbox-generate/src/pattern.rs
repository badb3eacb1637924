//! A pattern whose cost does not depend on the size of its character classes.
//!
//! `\w` has about 800 ranges, and the `regex` crate copies them for each repetition, so `\w{1,64}` takes megabytes. But a pattern
//! tells only a few groups of characters apart. Large classes are therefore reduced to one character of each group, and a text is
//! translated to those characters before it is matched.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::OnceLock,
};

use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};

/// A class with more ranges than this is large.
pub(crate) const SMALL_CLASS: usize = 32;

type Ranges = Vec<(char, char)>;

pub(crate) struct Pattern {
    pub(crate) source: String,
    /// The error for a text that does not match.
    pub(crate) reason: String,
    /// An estimate of the number of states in the compiled pattern.
    pub(crate) states: usize,
    /// Generating code needs few patterns compiled.
    matcher: OnceLock<Option<Matcher>>,
}

struct Matcher {
    regex: Regex,
    /// The start of each run of characters beyond ASCII, and the character that stands for the run.
    runs: BTreeMap<char, char>,
}

impl Pattern {
    pub(crate) fn new(source: &str, reason: String) -> Result<Self, Box<regex_syntax::Error>> {
        Ok(Self {
            states: states(&regex_syntax::parse(source)?),
            source: source.to_owned(),
            reason,
            matcher: OnceLock::new(),
        })
    }

    pub(crate) fn is_match(&self, text: &str) -> bool {
        let matcher = self.matcher.get_or_init(|| Matcher::new(&self.source));
        matcher.as_ref().is_some_and(|Matcher { regex, runs }| {
            let translated = |c| runs.range(..=c).next_back().map_or(c, |(_, other)| *other);
            if text.is_ascii() {
                regex.is_match(text)
            } else {
                regex.is_match(&String::from_iter(text.chars().map(translated)))
            }
        })
    }
}

/// Types are compared by this text, so it must not show whether the pattern has been compiled.
impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason.fmt(f)
    }
}

impl Matcher {
    fn new(source: &str) -> Option<Self> {
        let hir = regex_syntax::parse(source).ok()?;
        let mut classes = BTreeSet::new();
        collect_classes(&hir, &mut classes);
        if hir.properties().look_set().contains_word_unicode() {
            collect_classes(&regex_syntax::parse(r"\w").ok()?, &mut classes);
        }
        let (large, small): (Vec<_>, _) = classes
            .into_iter()
            .partition(|class| class.len() > SMALL_CLASS);
        let small_edges = edges(&small);
        let mut groups = BTreeMap::new();
        let mut runs = BTreeMap::new();
        for &start in small_edges.union(&edges(&large)) {
            let memberships = Vec::from_iter(large.iter().map(|class| {
                class
                    .get(class.partition_point(|(_, last)| *last < start))
                    .is_some_and(|(first, _)| *first <= start)
            }));
            let group = (small_edges.range(..=start).next_back(), memberships);
            runs.insert(start, *groups.entry(group).or_insert(start));
        }
        let kept = groups.into_values().map(|c| (c, c)).chain([('\0', '\x7f')]);
        let alphabet =
            ClassUnicode::new(kept.map(|(first, last)| ClassUnicodeRange::new(first, last)));
        // The source has passed both limits. Printing it adds groups.
        let regex = RegexBuilder::new(&reduced(&hir, &alphabet).to_string())
            .size_limit(usize::MAX)
            .nest_limit(u32::MAX)
            .build();
        Some(Self {
            regex: regex.ok()?,
            runs,
        })
    }
}

fn states(hir: &Hir) -> usize {
    let inner = hir
        .kind()
        .subs()
        .iter()
        .map(states)
        .fold(1, usize::saturating_add);
    match hir.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Class(Class::Unicode(class)) if !class.is_ascii() => 8,
        HirKind::Repetition(times) => {
            inner.saturating_mul(times.max.unwrap_or(times.min).max(1) as usize)
        }
        _ => inner,
    }
}

fn collect_classes(hir: &Hir, classes: &mut BTreeSet<Ranges>) {
    match hir.kind() {
        HirKind::Literal(literal) => classes.extend(
            String::from_utf8_lossy(&literal.0)
                .chars()
                .map(|c| vec![(c, c)]),
        ),
        HirKind::Class(Class::Unicode(class)) => {
            classes.insert(
                class
                    .iter()
                    .map(|range| (range.start(), range.end()))
                    .collect(),
            );
        }
        other => other
            .subs()
            .iter()
            .for_each(|part| collect_classes(part, classes)),
    }
}

/// The characters beyond ASCII at which the membership in a class can change.
fn edges(classes: &[Ranges]) -> BTreeSet<char> {
    let ends = classes
        .iter()
        .flatten()
        .flat_map(|&(first, last)| [Some(first), (last..=char::MAX).nth(1)]);
    ends.flatten()
        .filter(|c| !c.is_ascii())
        .chain(['\u{80}'])
        .collect()
}

fn reduced(hir: &Hir, alphabet: &ClassUnicode) -> Hir {
    let each = |parts: &[Hir]| parts.iter().map(|part| reduced(part, alphabet)).collect();
    match hir.kind() {
        HirKind::Class(Class::Unicode(class)) if class.ranges().len() > SMALL_CLASS => {
            let mut class = class.clone();
            class.intersect(alphabet);
            Hir::class(Class::Unicode(class))
        }
        HirKind::Capture(capture) => reduced(&capture.sub, alphabet),
        HirKind::Concat(parts) => Hir::concat(each(parts)),
        HirKind::Alternation(parts) => Hir::alternation(each(parts)),
        HirKind::Repetition(times) => {
            let mut sub = reduced(&times.sub, alphabet);
            // Without a group, `(?:a+)?` would be printed as the lazy `a+?`.
            if matches!(sub.kind(), HirKind::Repetition(_)) {
                sub = Hir::capture(regex_syntax::hir::Capture {
                    index: 1,
                    name: None,
                    sub: Box::new(sub),
                });
            }
            Hir::repetition(times.with(sub))
        }
        _ => hir.clone(),
    }
}
