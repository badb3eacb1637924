//! Chooses the identifiers of types and topics. They contain only ASCII letters, digits and `_`, and never hide a name of the runtime.

use std::collections::{BTreeMap, BTreeSet};

use super::Language;
use crate::{
    Message,
    read::Publisher,
    shape::{Definitions, ROOT, Shape},
};

/// The name of a nested type repeats that of the enclosing type, so a longer name is cut.
const LONGEST_TYPE: usize = 255;

/// The identifiers of one message's types, by their `$ref`.
pub(super) type Scope = BTreeMap<String, String>;

/// The keywords of both languages, and the built-in names that types are written with.
const RESERVED: &str = "and arguments as assert async await bool break case catch class const continue debugger def default del delete dict \
    do elif else enum eval except export exports extends false finally float for from function global if implements import in instanceof \
    int interface is lambda let list module new nonlocal not null or package pass private protected public raise require return static \
    str super switch this throw true try tuple typeof undefined var void while with yield False None True";

pub(super) fn is_reserved(name: &str) -> bool {
    RESERVED.split(' ').any(|word| word == name)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
}

pub(super) fn pascal_case(text: &str) -> String {
    // The name of a nested type repeats the names around it, so their length is limited.
    words(&text[..text.floor_char_boundary(255)])
        .map(|word| word[..1].to_ascii_uppercase() + &word[1..])
        .collect()
}

pub(super) struct Names {
    taken: BTreeSet<String>,
    /// The last number that was appended to each name.
    numbers: BTreeMap<String, u64>,
    /// The contents and the identifiers of each earlier message's types, so that messages share equal types.
    declared: Vec<(BTreeMap<String, String>, Scope)>,
    /// The message that each constant stands for.
    topics: BTreeMap<String, String>,
}

impl Names {
    /// Reserves every identifier in the code of the runtime.
    pub(super) fn new(runtime: &str) -> Self {
        let code = String::from_iter(runtime.split("\"\"\"").step_by(2));
        let lines = code
            .lines()
            .filter(|line| !line.trim_start().starts_with(['#', '/', '*']));
        let used =
            lines.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
        Self {
            taken: used.chain(RESERVED.split(' ')).map(str::to_owned).collect(),
            numbers: BTreeMap::new(),
            declared: Vec::new(),
            topics: BTreeMap::new(),
        }
    }

    /// Takes `wanted` if it is free, or else `fallback`, with a number if necessary.
    pub(super) fn of_type(&mut self, wanted: &str, fallback: &str) -> String {
        let [wanted, fallback] =
            [wanted, fallback].map(|name| &name[..name.floor_char_boundary(LONGEST_TYPE)]);
        let start = if fallback.starts_with(char::is_alphabetic) {
            ""
        } else {
            "Message"
        };
        let number = self.numbers.entry(fallback.to_owned()).or_insert(1);
        let numbered = std::iter::repeat_with(|| {
            *number += 1;
            format!("{start}{fallback}{number}")
        });
        let mut candidates = [wanted.to_owned(), format!("{start}{fallback}")]
            .into_iter()
            .chain(numbered);
        candidates
            .find(|name| name.starts_with(char::is_alphabetic) && self.taken.insert(name.clone()))
            .unwrap_or_default()
    }

    /// Names a message's types. Also returns the references of those that no earlier message has declared.
    pub(super) fn of_types(&mut self, publisher: &Publisher<'_>) -> (Scope, Vec<String>) {
        let version = match publisher.message.version() {
            1 => String::new(),
            version => format!("V{version}"),
        };
        // A Rust type is usually renamed when it is superseded, and its generated name should stay the same.
        let title = pascal_case(publisher.title);
        let title = title
            .strip_suffix(&format!("V{}", publisher.message.version()))
            .unwrap_or(&title);
        let root = self.of_type(
            &format!("{title}{version}"),
            &format!("{}{version}", pascal_case(publisher.message.topic())),
        );
        let mut scope = Scope::from([(ROOT.to_owned(), root.clone())]);
        let mut new = vec![ROOT.to_owned()];
        let definitions = &publisher.definitions;
        let contents = BTreeMap::from_iter(
            definitions
                .iter()
                .map(|(reference, definition)| (reference.clone(), format!("{definition:?}"))),
        );
        let users = users(definitions);
        for (earlier, names) in &self.declared {
            // A type also differs if a type that it refers to differs.
            let mut pending = Vec::from_iter(
                contents
                    .keys()
                    .filter(|key| earlier.get(*key) != contents.get(*key)),
            );
            let mut different = BTreeSet::new();
            while let Some(reference) = pending.pop() {
                if different.insert(reference) {
                    pending.extend(users.get(reference).into_iter().flatten());
                }
            }
            for reference in contents.keys().filter(|key| !different.contains(key)) {
                scope
                    .entry(reference.clone())
                    .or_insert_with(|| names[reference].clone());
            }
        }
        for reference in definitions.keys() {
            scope.entry(reference.clone()).or_insert_with(|| {
                new.push(reference.clone());
                let wanted = pascal_case(reference.rsplit('/').next().unwrap_or_default());
                self.of_type(&wanted, &format!("{root}{wanted}"))
            });
        }
        if new.len() > 1 {
            self.declared.push((contents, scope.clone()));
        }
        (scope, new)
    }

    /// Names a message's constant. A clash is refused, because numbering could redirect existing calls to a new topic.
    pub(super) fn of_topic(
        &mut self,
        language: Language,
        message: &Message,
    ) -> Result<String, String> {
        let version = format!("v{}", message.version());
        let mut parts = Vec::from_iter(
            words(message.topic()).chain((message.version() > 1).then_some(&*version)),
        );
        if !parts
            .first()
            .is_some_and(|first| first.starts_with(char::is_alphabetic))
        {
            parts.insert(0, "topic");
        }
        let mut name = language.pick(
            parts[0].to_owned() + &pascal_case(&parts[1..].join("_")),
            parts.join("_"),
        );
        if parts.len() == 1 || self.taken.contains(&name) {
            name += language.pick("Topic", "_topic");
        }
        match self.topics.insert(name.clone(), message.to_string()) {
            Some(other) => Err(format!(
                "{other} also has the name `{name}`; generate them into separate files"
            )),
            None => Ok(name),
        }
    }
}

/// For each definition, the definitions that refer to it.
fn users(definitions: &Definitions) -> BTreeMap<&String, Vec<&String>> {
    let mut users = BTreeMap::<_, Vec<_>>::new();
    for (user, definition) in definitions {
        for shape in definition.shape.descendants() {
            if let Shape::Reference(used) = shape {
                users.entry(used).or_default().push(user);
            }
        }
    }
    users
}
