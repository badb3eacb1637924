//! What `#[outbox::message]` and `#[outbox::payload]` see in the definition of a type.

use serde::Deserialize;

use super::name;
use crate::schema::Code;

/// The description of one Rust type.
#[derive(Debug)]
pub struct Declaration {
    /// The compiler's names of the type itself, and then of the types and functions to which the parts refer by index.
    pub(super) names: Vec<&'static str>,
    pub(super) parts: Vec<Part>,
}

/// A field, a variant, or the type as a whole.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Part {
    /// The path within the type's payload.
    pub(super) path: String,
    /// The name and the value of the variant's tag.
    pub(super) tag: Option<(String, String)>,
    /// The index of the type's name.
    pub(super) ty: Option<usize>,
    /// Whether serde buffers the value, which hides it from a trace.
    pub(super) is_buffered: bool,
    /// Whether garde also runs the rules of the value's type.
    pub(super) dives: bool,
    /// All names of a field that has aliases.
    pub(super) aliases: String,
    /// garde's rules, as written.
    pub(super) rules: String,
    /// `key = …` and `tenant = …`, as written.
    pub(super) keys: Vec<String>,
    pub(super) functions: Vec<Function>,
    /// The variant that the part is, or that has it.
    pub(super) variant: Option<Member>,
    /// The name under which an adjacently tagged variant has its fields.
    pub(super) content: Option<String>,
    /// Whether the part is a variant with `#[serde(other)]`.
    pub(super) is_other: bool,
    /// Whether the part is a type with `deny_unknown_fields`.
    pub(super) is_closed: bool,
    /// A field with several names has a part for each, of which one has this.
    pub(super) field: Option<Member>,
}

/// serde's attributes of a field or a variant.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Member {
    /// The name in each direction, unless the member is skipped in it. A field of a tuple or a newtype has an empty name.
    pub(super) written: Option<String>,
    pub(super) read: Option<String>,
    pub(super) aliases: Vec<String>,
    /// The position in a tuple.
    pub(super) index: Option<usize>,
    pub(super) is_untagged: bool,
    pub(super) is_flattened: bool,
    /// Whether serde requires the field even if it is an `Option`, because a function decodes it.
    pub(super) needs_value: bool,
}

impl Part {
    /// Whether the part is a field that is written and read again.
    pub(super) fn is_written_and_read(&self) -> bool {
        let mut members = self.field.iter().chain(&self.variant);
        self.field.is_some()
            && members.all(|member| member.written.is_some() && member.read.is_some())
    }
}

impl Member {
    pub(super) fn name(&self, is_written: bool) -> Option<&str> {
        if is_written {
            &self.written
        } else {
            &self.read
        }
        .as_deref()
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Function {
    pub(super) kind: Code,
    /// The path or the attribute, as written.
    pub(super) text: String,
    /// The index of the function's name.
    pub(super) name: Option<usize>,
    /// Whether the function converts from or to the part's type.
    #[serde(default)]
    pub(super) converts: bool,
}

impl Declaration {
    /// Parses the output of the macros.
    ///
    /// # Panics
    ///
    /// If `parts` comes from anywhere else.
    #[must_use]
    pub fn new(parts: &str, names: &[&'static str]) -> Self {
        Self {
            names: names.to_vec(),
            parts: serde_json::from_str(parts).expect("the macro writes valid parts"),
        }
    }

    /// Finds a type with `deny_unknown_fields` and a flattened field that is itself in a flattened `Option`. serde shows it the fields
    /// beside it, and reads `None` as soon as there is one.
    #[must_use]
    pub fn closed_option(all: &[Self]) -> Option<&'static str> {
        let options = all.iter().flat_map(Self::flattened).map(name::unwrapped);
        let options =
            Vec::from_iter(options.filter_map(|(ty, is_optional)| is_optional.then_some(ty)));
        let closed = all.iter().find(|one| {
            options.contains(&one.names[0])
                && one.parts.iter().any(|part| part.is_closed)
                && one.flattened().next().is_some()
        });
        closed.map(|one| name::base(one.names[0]))
    }

    fn flattened(&self) -> impl Iterator<Item = &'static str> {
        let is_flattened =
            |part: &&Part| part.field.as_ref().is_some_and(|field| field.is_flattened);
        let parts = self.parts.iter().filter(is_flattened);
        parts.filter_map(|part| Some(self.names[part.ty?]))
    }

    /// Whether serde buffers a part in whatever order its fields come.
    pub(super) fn always_buffers(&self, part: &Part) -> bool {
        let mut variants = self.parts.iter().filter_map(|one| one.variant.as_ref());
        part.is_buffered
            && (part.content.is_none()
                || part.field.as_ref().is_some_and(|field| field.is_flattened)
                || variants.any(|variant| variant.is_untagged))
    }
}
