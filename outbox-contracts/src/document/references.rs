//! Finds the schema that a reference names.

use std::{collections::BTreeMap, rc::Rc};

use serde_json::Value;

use super::{
    Files,
    drafts::{self, Draft},
    excerpt,
    keywords::schemas_in,
    uri,
};

/// Every nested id repeats the address of the enclosing one, and so does every anchor, so an id with a longer address is not
/// registered.
const LONGEST_ID: usize = 1_024;

/// A schema within a file.
#[derive(Clone)]
pub(super) struct Node<'f> {
    pub(super) schema: &'f Value,
    pub(super) file: &'f str,
    pub(super) draft: Draft,
    /// The JSON pointer, for errors.
    place: String,
    /// The address against which references resolve.
    base: Rc<str>,
    /// The enclosing schema that has this address, unless that is the schema itself.
    resource: Option<Rc<Node<'f>>>,
}

impl<'f> Node<'f> {
    pub(super) fn root(file: &'f str, schema: &'f Value) -> Self {
        let draft = Draft::of(schema).unwrap_or(Draft::Unknown);
        let id = draft.id(schema).filter(|id| id.len() <= LONGEST_ID);
        let (address, _) = uri::split(id.unwrap_or_default());
        Self {
            schema,
            file,
            draft,
            place: "#".to_owned(),
            base: uri::join(&uri::of_file(file), address).into(),
            resource: None,
        }
    }

    pub(super) fn child(&self, step: &str, schema: &'f Value) -> Self {
        let draft = Draft::of(schema).unwrap_or(self.draft);
        let base = draft
            .id(schema)
            .filter(|id| id.len() <= LONGEST_ID && !draft.ignores_siblings(schema))
            .map(|id| uri::split(id).0)
            .filter(|address| !address.is_empty())
            .map(|address| uri::join(&self.base, address))
            .filter(|base| base.len() <= LONGEST_ID);
        Self {
            schema,
            file: self.file,
            draft,
            place: excerpt(&format!("{}/{step}", self.place)),
            resource: base.is_none().then(|| self.resource()),
            base: base.map_or_else(|| Rc::clone(&self.base), Rc::from),
        }
    }

    /// Names the file and the place in an error.
    pub(super) fn error(&self, what: &str) -> String {
        let comma = if self.file.is_empty() { "" } else { ", " };
        format!("{}{comma}at `{}`: {what}", self.file, self.place)
    }

    pub(super) fn place(&self) -> &str {
        &self.place
    }

    fn resource(&self) -> Rc<Self> {
        self.resource
            .clone()
            .unwrap_or_else(|| Rc::new(self.clone()))
    }

    fn pointer(&self, pointer: &str) -> Option<Self> {
        pointer
            .split('/')
            .skip(1)
            .try_fold(self.clone(), |node, step| {
                Some(node.child(step, node.schema.pointer(&format!("/{step}"))?))
            })
    }
}

/// The schemas of one file that have an id or an anchor.
pub(super) struct Index<'f> {
    root: Node<'f>,
    /// `None` for an address that different schemas claim.
    pub(super) addresses: BTreeMap<String, Option<Node<'f>>>,
    /// How often each dynamic anchor occurs. `$recursiveAnchor` has the empty name.
    dynamic: BTreeMap<&'f str, usize>,
}

impl<'f> Index<'f> {
    pub(super) fn new(root: Node<'f>) -> Self {
        let mut index = Self {
            root: root.clone(),
            addresses: BTreeMap::new(),
            dynamic: BTreeMap::new(),
        };
        index.add(&root);
        index
    }

    fn add(&mut self, node: &Node<'f>) {
        let schema = node.schema;
        let in_id = node.draft.id(schema).map(|id| uri::split(id).1);
        let anchors = [
            in_id,
            schema["$anchor"].as_str(),
            schema["$dynamicAnchor"].as_str(),
        ];
        let anchors = anchors
            .into_iter()
            .flatten()
            .map(|anchor| format!("{}#{anchor}", node.base));
        for address in anchors.chain(node.resource.is_none().then(|| node.base.to_string())) {
            // TypeBox repeats a schema, with its id, wherever the schema is used.
            self.addresses
                .entry(address)
                .and_modify(|known| drop(known.take_if(|known| known.schema != schema)))
                .or_insert_with(|| Some(node.clone()));
        }
        if let Some(anchor) = dynamic_anchor(schema) {
            *self.dynamic.entry(anchor).or_default() += 1;
        }
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            for (step, part) in schemas_in(keyword, drafts::takes(keyword), value) {
                self.add(&node.child(&step, part));
            }
        }
    }

    fn find(&self, address: &str) -> Result<Option<Node<'f>>, String> {
        match self.addresses.get(address) {
            Some(None) => Err("names several different schemas; give each its own id".to_owned()),
            found => Ok(found.cloned().flatten()),
        }
    }
}

fn dynamic_anchor(schema: &Value) -> Option<&str> {
    schema["$dynamicAnchor"]
        .as_str()
        .or((schema["$recursiveAnchor"] == true).then_some(""))
}

pub(super) struct Resolver<'f> {
    files: &'f Files,
    /// The files that references have reached, by name.
    pub(super) reached: BTreeMap<&'f str, Index<'f>>,
}

impl<'f> Resolver<'f> {
    pub(super) fn new(files: &'f Files, root: &Node<'f>) -> Self {
        Self {
            files,
            reached: BTreeMap::from([(root.file, Index::new(root.clone()))]),
        }
    }

    /// The error continues a sentence that begins with the reference.
    pub(super) fn target(&mut self, from: &Node<'f>, reference: &str) -> Result<Node<'f>, String> {
        let (address, fragment) = uri::split(reference);
        let resource = self.resource(from, address)?;
        let fragment = uri::decoded(fragment);
        let index = &self.reached[resource.file];
        let found = if fragment.is_empty() || fragment.starts_with('/') {
            // Some tools put an id on each definition, and still write pointers from the top of the file.
            resource
                .pointer(&fragment)
                .or_else(|| index.root.pointer(&fragment).filter(|_| address.is_empty()))
        } else {
            index.find(&format!("{}#{fragment}", resource.base))?
        };
        found.ok_or_else(|| {
            "is not defined; correct the part after `#`, or add the definition".to_owned()
        })
    }

    /// Whether another schema can replace the target of a dynamic reference, depending on the path that validation takes.
    pub(super) fn is_replaceable(&self, target: &Node<'f>, reference: &str) -> bool {
        let (_, anchor) = uri::split(reference);
        let counts = self
            .reached
            .values()
            .filter_map(|index| index.dynamic.get(anchor));
        dynamic_anchor(target.schema) == Some(anchor) && counts.sum::<usize>() > 1
    }

    fn resource(&mut self, from: &Node<'f>, address: &str) -> Result<Rc<Node<'f>>, String> {
        let id = uri::join(&from.base, address);
        if id == *from.base {
            return Ok(from.resource());
        }
        if let Some(node) = self.reached[from.file].find(&id)? {
            return Ok(node.into());
        }
        let (name, contents) = self
            .files
            .find(&id, &uri::join(&uri::of_file(from.file), address))?;
        let index = self
            .reached
            .entry(name)
            .or_insert_with(|| Index::new(Node::root(name, contents)));
        Ok(index
            .find(&id)?
            .unwrap_or_else(|| index.root.clone())
            .into())
    }
}
