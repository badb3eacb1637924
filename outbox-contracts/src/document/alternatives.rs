//! Multiplies out `$ref`, `allOf`, `anyOf` and `oneOf`, for the check, the schema test and the generators.
//!
//! An alternative lists the schemas that apply to it instead of merging them, because a keyword such as `additionalProperties` depends on
//! its neighbours.

use std::slice;

use serde_json::Value;

use super::resolve;

/// A schema, and the document in which its references are resolved. A slice of nodes stands for all of them together.
#[derive(Clone, Copy)]
pub struct Node<'s> {
    /// The schema.
    pub schema: &'s Value,
    /// The document.
    pub root: &'s Value,
}

/// One of the schemas that apply to an alternative.
#[derive(Clone, Copy)]
pub struct Part<'s> {
    /// The schema.
    pub node: Node<'s>,
    /// The number of following parts that this part includes. Its `unevaluatedProperties` and `unevaluatedItems` see those.
    pub nested: usize,
    /// The index of the schema that the alternative takes from this part's `oneOf`.
    pub chosen: Option<usize>,
    parent: Option<usize>,
}

/// One way to satisfy a schema.
#[derive(Clone, Default)]
pub struct Alternative<'s> {
    /// Each part is followed by its reference, its `allOf`, its `anyOf` and its `oneOf`, in that order.
    pub parts: Vec<Part<'s>>,
    /// The target of the last part's reference, if that was not followed.
    pub unfollowed: Option<Node<'s>>,
}

/// The schemas of which an unfinished alternative must still take one.
#[derive(Clone, Copy)]
struct Choice<'s> {
    schemas: &'s [Value],
    root: &'s Value,
    /// The index of the next schema to take.
    at: usize,
    parent: Option<usize>,
    depth: usize,
    is_one_of: bool,
}

/// Lists the alternatives of the values that satisfy all nodes.
///
/// Alternatives multiply, and a schema that is not canonical can refer to itself without end. So `admits` gets each part with its depth
/// and the work that it takes, and returns false to give the alternative up. A reference that is all that remains of an alternative is not
/// followed if `stops` returns true for the parts so far.
pub fn alternatives<'s>(
    nodes: &[Node<'s>],
    mut admits: impl FnMut(Node<'s>, usize, usize) -> bool,
    stops: impl Fn(&[Part<'s>]) -> bool,
) -> Vec<Alternative<'s>> {
    let first = nodes.iter().rev().map(|node| Choice {
        schemas: slice::from_ref(node.schema),
        root: node.root,
        at: 0,
        parent: None,
        depth: 0,
        is_one_of: false,
    });
    let mut unfinished = vec![(Alternative::default(), Vec::from_iter(first))];
    let mut found = Vec::new();
    while let Some((mut one, mut choices)) = unfinished.pop() {
        let Some(choice) = choices.pop() else {
            found.push(one.finished());
            continue;
        };
        let Choice { at, root, .. } = choice;
        let Some(schema) = choice.schemas.get(at) else {
            continue;
        };
        let node = Node { schema, root };
        let has_others = at + 1 < choice.schemas.len();
        let copies = usize::from(has_others) * (one.parts.len() + choices.len());
        if !admits(node, choice.depth, 1 + node.list("allOf").count() + copies) {
            continue;
        }
        if has_others {
            let next = Choice {
                at: at + 1,
                ..choice
            };
            unfinished.push((one.clone(), [&choices[..], &[next]].concat()));
        }
        if *schema == false {
            continue;
        }
        if let Some(parent) = choice.parent.filter(|_| choice.is_one_of) {
            one.parts[parent].chosen = Some(at);
        }
        let parent = Some(one.parts.len());
        one.parts.push(Part {
            node,
            nested: 0,
            chosen: None,
            parent: choice.parent,
        });
        let among = |schemas, is_one_of| Choice {
            schemas,
            root,
            at: 0,
            parent,
            depth: choice.depth + 1,
            is_one_of,
        };
        let list = |keyword| schema[keyword].as_array();
        choices.extend(list("oneOf").map(|schemas| among(schemas, true)));
        choices.extend(list("anyOf").map(|schemas| among(schemas, false)));
        let all = list("allOf").into_iter().flatten().rev();
        choices.extend(all.map(|schema| among(slice::from_ref(schema), false)));
        match node.target() {
            Some(target) if choices.is_empty() && *target.schema != false && stops(&one.parts) => {
                one.unfollowed = Some(target)
            }
            Some(target) => choices.push(among(slice::from_ref(target.schema), false)),
            None => {}
        }
        unfinished.push((one, choices));
    }
    found
}

impl Alternative<'_> {
    fn finished(mut self) -> Self {
        for at in (0..self.parts.len()).rev() {
            if let Some(parent) = self.parts[at].parent {
                self.parts[parent].nested += 1 + self.parts[at].nested;
            }
        }
        self
    }
}

impl<'s> Node<'s> {
    pub(crate) fn root(root: &'s Value) -> Self {
        Self { schema: root, root }
    }

    pub(crate) fn get(self, name: &str) -> Option<Self> {
        Some(Self {
            schema: self.schema.get(name)?,
            ..self
        })
    }

    pub(crate) fn list(self, keyword: &str) -> impl Iterator<Item = Self> + use<'s> {
        let list = self.schema[keyword].as_array().into_iter().flatten();
        list.map(move |schema| Self { schema, ..self })
    }

    pub(crate) fn named(self, keyword: &str) -> impl Iterator<Item = (&'s str, Self)> + use<'s> {
        let named = self.schema[keyword].as_object().into_iter().flatten();
        named.map(move |(name, schema)| (name.as_str(), Self { schema, ..self }))
    }

    pub(crate) fn target(self) -> Option<Self> {
        let schema = resolve(self.schema["$ref"].as_str()?, self.root)?;
        Some(Self { schema, ..self })
    }
}
