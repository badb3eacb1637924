//! Searches for a text that matches some patterns, avoids others and has a given length. If the search ends without a text, that
//! proves that there is none.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, BinaryHeap, HashMap},
    rc::Rc,
};

use super::{
    Comparison, Example, Missing,
    automaton::{Automaton, States, contains},
};
use crate::schema::rules::Unit;

/// The most work for one search.
const MOST_STEPS: usize = 300_000;

/// A limit on the length of a text.
pub(super) type Length = (u64, Unit);
/// The arguments of a search.
pub(super) type Query = (Vec<(String, bool)>, Length, Length);
/// An automaton, and whether the text must match it or avoid it.
type Pattern = (Rc<Automaton>, bool);

/// A text, as its last character and the index of the text before that.
struct Prefix {
    last: Option<(char, usize)>,
    states: Rc<[States]>,
}

impl Comparison<'_> {
    /// Returns `None` if no such text exists. Unsupported patterns are ignored.
    pub(super) fn search(
        &self,
        patterns: &[(String, bool)],
        least: Length,
        most: Length,
    ) -> Option<Example<String>> {
        let explore = || {
            let automata = patterns
                .iter()
                .filter_map(|(pattern, wanted)| Some((self.automaton(pattern)?, *wanted)));
            self.explore(&Vec::from_iter(automata), least, most)
        };
        self.searches
            .borrow_mut()
            .entry((patterns.to_vec(), least, most))
            .or_insert_with(explore)
            .clone()
    }

    fn explore(
        &self,
        patterns: &[Pattern],
        least: Length,
        most: Length,
    ) -> Option<Example<String>> {
        if patterns.iter().any(|(automaton, wanted)| {
            *wanted
                && automaton
                    .longest
                    .is_some_and(|longest| (longest as u64) < least.0)
        }) {
            return None;
        }
        let end = self.steps.get().saturating_add(MOST_STEPS);
        let alphabet = self.alphabet(patterns);
        let mut prefixes = vec![Prefix {
            last: None,
            states: patterns
                .iter()
                .map(|(automaton, _)| automaton.start())
                .collect(),
        }];
        // Texts grow until they reach `least`, and from there the shortest comes first. The two limits can have different units.
        let mut queue = BinaryHeap::from([(0, Reverse(0), Reverse(0))]);
        let mut shortest = HashMap::new();
        let mut transitions = HashMap::new();
        while let Some((reached, Reverse(length), Reverse(at))) = queue.pop() {
            let states = Rc::clone(&prefixes[at].states);
            if reached == least.0
                && patterns
                    .iter()
                    .zip(&*states)
                    .all(|((automaton, wanted), states)| {
                        automaton.accepts(states, at == 0) == *wanted
                    })
            {
                let reversed =
                    Vec::from_iter(std::iter::successors(prefixes[at].last, |(_, before)| {
                        prefixes[*before].last
                    }));
                return Some(Ok(reversed
                    .iter()
                    .rev()
                    .map(|(character, _)| character)
                    .collect()));
            }
            let next = transitions
                .entry(Rc::clone(&states))
                .or_insert_with(|| self.transitions(patterns, &states, &alphabet));
            if !self.spend(next.len()) || self.steps.get() > end {
                self.has_cut_search.set(true);
                return Some(Err(Missing::NotFound));
            }
            for (character, states) in &*next {
                let reached = least.0.min(reached + least.1.width(*character));
                let length = (length + most.1.width(*character)).max(1);
                let known = shortest
                    .entry((Rc::clone(states), reached))
                    .or_insert(u64::MAX);
                if length <= most.0 && length < *known {
                    *known = length;
                    queue.push((reached, Reverse(length), Reverse(prefixes.len())));
                    prefixes.push(Prefix {
                        last: Some((*character, at)),
                        states: Rc::clone(states),
                    });
                }
            }
        }
        // The number of graphemes is only an estimate.
        [least.1, most.1]
            .contains(&Unit::Graphemes)
            .then_some(Err(Missing::NotFound))
    }

    /// The characters after which the patterns can still be satisfied, and the states to which they lead.
    fn transitions(
        &self,
        patterns: &[Pattern],
        states: &[States],
        alphabet: &[char],
    ) -> Vec<(char, Rc<[States]>)> {
        let after = |&character: &char| {
            let next = patterns
                .iter()
                .zip(states)
                .map(|((automaton, wanted), states)| {
                    let next = automaton.step(states, character);
                    (self.spend(1 + (states.len() + next.len()) / 4)
                        && Automaton::outcome(&next) != Some(!wanted))
                    .then_some(next)
                });
            Some((character, next.collect::<Option<_>>()?))
        };
        alphabet.iter().filter_map(after).collect()
    }

    /// One character of each kind that the patterns and the units distinguish. Readable characters are preferred.
    fn alphabet(&self, patterns: &[Pattern]) -> Vec<char> {
        let classes = BTreeSet::from_iter(
            patterns
                .iter()
                .flat_map(|(automaton, _)| &automaton.classes),
        );
        let ranges = classes.iter().flat_map(|ranges| ranges.iter());
        let edges = ranges
            .flat_map(|(first, last)| [Some(*first), (*last..=char::MAX).nth(1)])
            .flatten();
        let edges = BTreeSet::from_iter(edges.chain(['\u{80}', '\u{800}', '\u{10000}']));
        let readable = "a1A-_ é€🦀\u{301}"
            .chars()
            .chain('b'..='z')
            .chain('!'..='~');
        let mut kinds = BTreeSet::new();
        let is_new = |one: &char| {
            let members = Vec::from_iter(classes.iter().map(|ranges| contains(ranges, *one)));
            kinds.insert((one.len_utf8(), Unit::Graphemes.width(*one), members))
        };
        let all = readable.chain(['\n', '\u{1}']).chain(edges).chain(['\0']);
        all.take_while(|_| self.spend(classes.len() / 8))
            .filter(is_new)
            .collect()
    }
}
