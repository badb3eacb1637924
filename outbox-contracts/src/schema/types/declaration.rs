//! What `#[outbox::message]` and `#[outbox::payload]` see in the definition of a type.

use serde::Deserialize;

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
}
