//! Compiles a pattern to a nondeterministic automaton over characters, which can both match and generate text.
//!
//! The automata of the `regex` crate work on bytes, so a class such as `\w` takes hundreds of states there instead of one.

use std::{collections::BTreeSet, rc::Rc};

use regex_syntax::hir::{Class, Hir, HirKind, Look};

use crate::document::LONGEST_PATTERN;

pub(super) const MOST_STATES: usize = 20_000;
const MATCH: usize = 0;

/// Sorted, inclusive ranges of characters.
pub(super) type Ranges = Rc<[(char, char)]>;
/// The sorted states in which an automaton is after some text. It is empty if no continuation matches.
pub(super) type States = Vec<usize>;

pub(super) struct Automaton {
    states: Vec<State>,
    start: usize,
    pub(super) classes: BTreeSet<Ranges>,
    /// The length of the longest matching text in bytes, if there is a limit.
    pub(super) longest: Option<usize>,
}

/// Each number is the index of a following state.
enum State {
    Match,
    Character(Ranges, usize),
    Either(Vec<usize>),
    Start(usize),
    End(usize),
}

impl Automaton {
    /// Returns `None` if the pattern is too large, or has look-around, a back-reference or a word boundary.
    pub(super) fn new(pattern: &str) -> Option<Self> {
        if pattern.len() > LONGEST_PATTERN {
            return None;
        }
        let pattern = regex_syntax::parse(pattern).ok()?;
        let properties = pattern.properties();
        let is_anchored = properties.look_set_prefix().contains(Look::Start);
        let longest = properties
            .maximum_len()
            .filter(|_| is_anchored && properties.look_set_suffix().contains(Look::End));
        let mut automaton = Self {
            states: vec![State::Match],
            start: MATCH,
            classes: BTreeSet::new(),
            longest,
        };
        automaton.start = automaton.compile(&pattern, MATCH)?;
        if !is_anchored {
            automaton.start =
                automaton.compile(&regex_syntax::parse("(?s).*").ok()?, automaton.start)?;
        }
        Some(automaton)
    }

    pub(super) fn size(&self) -> usize {
        self.states.len()
    }

    pub(super) fn start(&self) -> States {
        self.closure(vec![self.start], true, false)
    }

    pub(super) fn step(&self, states: &States, character: char) -> States {
        let next = states
            .iter()
            .filter_map(|state| match &self.states[*state] {
                State::Match => Some(MATCH),
                State::Character(ranges, next) => contains(ranges, character).then_some(*next),
                _ => None,
            });
        self.closure(next.collect(), false, false)
    }

    /// Whether the text matches if it ends here.
    pub(super) fn accepts(&self, states: &States, is_empty: bool) -> bool {
        self.closure(states.clone(), is_empty, true) == [MATCH]
    }

    /// Whether the text matches, if no continuation can change that.
    pub(super) fn outcome(states: &States) -> Option<bool> {
        (states.is_empty() || *states == [MATCH]).then_some(!states.is_empty())
    }

    /// Follows the transitions that consume no character.
    fn closure(&self, mut pending: Vec<usize>, is_start: bool, is_end: bool) -> States {
        let mut seen = BTreeSet::new();
        let mut states = Vec::new();
        while let Some(state) = pending.pop() {
            match &self.states[state] {
                _ if !seen.insert(state) => {}
                State::Match => return vec![MATCH],
                State::Either(next) => pending.extend(next),
                State::Start(next) => pending.extend(is_start.then_some(next)),
                State::End(next) if is_end => pending.push(*next),
                State::End(_) | State::Character(..) => states.push(state),
            }
        }
        states.sort_unstable();
        states
    }

    /// Returns the state from which `pattern` leads to `next`.
    fn compile(&mut self, pattern: &Hir, next: usize) -> Option<usize> {
        match pattern.kind() {
            HirKind::Empty => self.add(State::Either(vec![next])),
            HirKind::Literal(text) => str::from_utf8(&text.0)
                .ok()?
                .chars()
                .try_rfold(next, |next, one| self.class([(one, one)].into(), next)),
            HirKind::Class(Class::Unicode(class)) => self.class(
                class
                    .iter()
                    .map(|range| (range.start(), range.end()))
                    .collect(),
                next,
            ),
            HirKind::Class(Class::Bytes(class)) => self.class(
                class
                    .iter()
                    .map(|range| (range.start().into(), range.end().into()))
                    .collect(),
                next,
            ),
            HirKind::Look(Look::Start) => self.add(State::Start(next)),
            HirKind::Look(Look::End) => self.add(State::End(next)),
            HirKind::Look(_) => None,
            HirKind::Capture(group) => self.compile(&group.sub, next),
            HirKind::Concat(parts) => parts
                .iter()
                .try_rfold(next, |next, part| self.compile(part, next)),
            HirKind::Alternation(parts) => {
                let starts = parts
                    .iter()
                    .map(|part| self.compile(part, next))
                    .collect::<Option<_>>()?;
                self.add(State::Either(starts))
            }
            HirKind::Repetition(repeated) => {
                let mut start = self.add(State::Either(vec![next]))?;
                match repeated.max {
                    Some(most) => {
                        for _ in repeated.min..most {
                            let again = self.compile(&repeated.sub, start)?;
                            start = self.add(State::Either(vec![again, next]))?;
                        }
                    }
                    None => {
                        self.states[start] =
                            State::Either(vec![self.compile(&repeated.sub, start)?, next])
                    }
                }
                (0..repeated.min).try_fold(start, |next, _| self.compile(&repeated.sub, next))
            }
        }
    }

    fn class(&mut self, ranges: Ranges, next: usize) -> Option<usize> {
        let shared = self.classes.get(&ranges).cloned().unwrap_or_else(|| {
            self.classes.insert(Rc::clone(&ranges));
            ranges
        });
        self.add(State::Character(shared, next))
    }

    fn add(&mut self, state: State) -> Option<usize> {
        self.states.push(state);
        (self.states.len() <= MOST_STATES).then(|| self.states.len() - 1)
    }
}

pub(super) fn contains(ranges: &[(char, char)], character: char) -> bool {
    let at = ranges.partition_point(|range| range.1 < character);
    ranges.get(at).is_some_and(|range| range.0 <= character)
}
