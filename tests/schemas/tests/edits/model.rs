//! Random message types, two levels deep.

use std::collections::BTreeSet;

use crate::runtime::Random;

/// Few names make it likely that variants and flattened structs share a field.
const NAMES: [&str; 10] = [
    "id",
    "name",
    "vat",
    "note",
    "amount",
    "source",
    "placed_at",
    "items",
    "due_by",
    "code",
];
pub(crate) const KEYS: [&str; 9] = [
    "String", "String", "String", "u8", "i32", "i64", "Uuid", "Id", "Size",
];
const LEAVES: [&str; 18] = [
    "String", "String", "String", "bool", "u8", "u32", "u32", "u128", "i32", "i64", "u64", "f64",
    "Uuid", "Time", "Value", "Raw", "Speed", "Money",
];

/// The first type is the message. A type refers only to later ones.
#[derive(Clone, PartialEq)]
pub(crate) struct Message {
    pub(crate) types: Vec<Type>,
    /// The last number that a field or a variant has got. An edit keeps these numbers, so they identify a part in both builds.
    last_id: usize,
    /// The edits of the step by which this message, as version 2, reads version 1.
    pub(crate) step: Option<String>,
    pub(crate) bodies: Bodies,
}

/// The parts of the leaves' own code that an edit can change without changing a name.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Bodies {
    /// The largest `Money` that its rule accepts.
    pub(crate) most_cents: u32,
    /// The default of `Speed`.
    pub(crate) is_fast: bool,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Type {
    /// `None` for a struct, whose fields are those of its only variant.
    pub(crate) tagging: Option<Tagging>,
    pub(crate) variants: Vec<Variant>,
    pub(crate) denies_unknown_fields: bool,
    pub(crate) is_camel_case: bool,
    /// Whether a struct has `#[serde(tag = …)]`.
    pub(crate) has_tag: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Tagging {
    External,
    Internal,
    Adjacent,
    Untagged,
}

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Variant {
    pub(crate) id: usize,
    /// A newtype variant has one field without a name.
    pub(crate) fields: Vec<Field>,
    pub(crate) is_unit: bool,
    pub(crate) is_renamed: bool,
    /// Whether the variant is also read under the name that it has or lacks by `is_renamed`.
    pub(crate) has_alias: bool,
    pub(crate) skip: Option<Skip>,
    pub(crate) fallback: Option<Fallback>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fallback {
    Other,
    Untagged,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Field {
    pub(crate) id: usize,
    pub(crate) name: &'static str,
    pub(crate) ty: Ty,
    pub(crate) alias: Option<&'static str>,
    pub(crate) default: Option<Fill>,
    pub(crate) skip: Option<Skip>,
    pub(crate) is_flattened: bool,
    pub(crate) with: Option<With>,
}

/// The value of a missing field.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fill {
    Empty,
    Function,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Skip {
    Always,
    Serializing,
    Deserializing,
    IfEmpty,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum With {
    /// A `deserialize_with` function that changes nothing.
    Function,
    /// The user's modules for a `u32`.
    Ones,
    Tens,
    /// A module whose path stays the same when its factor changes.
    Own(u32),
    /// chrono's modules.
    Seconds,
    Milliseconds,
}

#[derive(Clone, PartialEq)]
pub(crate) enum Ty {
    Leaf(&'static str),
    Option(Box<Ty>),
    List(Box<Ty>),
    Map(&'static str, Box<Ty>),
    /// The index of one of the message's types.
    Named(usize),
}

impl Message {
    pub(crate) fn random(random: &mut Random) -> Self {
        loop {
            let mut message = Self {
                types: Vec::new(),
                last_id: 0,
                step: None,
                bodies: Bodies::default(),
            };
            message.add_type(random, 0);
            if message.compiles() && message.types.len() <= 4 {
                return message;
            }
        }
    }

    fn add_type(&mut self, random: &mut Random, depth: usize) -> usize {
        let is_enum = random.one_in(if depth == 0 { 5 } else { 2 });
        let tagging = is_enum.then(|| Tagging::random(random));
        let at = self.types.len();
        self.types.push(Type {
            tagging,
            variants: Vec::new(),
            denies_unknown_fields: random.one_in(12),
            is_camel_case: random.one_in(8),
            has_tag: !is_enum && random.one_in(10),
        });
        let count = if is_enum { 2 + random.below(2) } else { 1 };
        let mut variants = Vec::from_iter((0..count).map(|_| self.variant(random, tagging, depth)));
        if is_enum && random.one_in(2) {
            variants.push(self.fallback(random));
        }
        self.types[at].variants = variants;
        at
    }

    pub(crate) fn variant(
        &mut self,
        random: &mut Random,
        tagging: Option<Tagging>,
        depth: usize,
    ) -> Variant {
        let mut variant = Variant {
            id: self.id(),
            ..Variant::default()
        };
        match tagging.map(|_| random.below(5)) {
            Some(0) => variant.is_unit = true,
            Some(1) => {
                let ty = self.ty(random, depth);
                variant.fields.push(self.plain_field("", ty));
            }
            _ => {
                let count = 1 + random.below(if tagging.is_some() { 2 } else { 3 });
                variant.fields = (0..count).map(|_| self.field(random, depth)).collect();
            }
        }
        variant
    }

    pub(crate) fn fallback(&mut self, random: &mut Random) -> Variant {
        let ty = random.pick(&[None, None, Some("Value"), Some("Value"), Some("String")]);
        // Without a type, the fallback is `#[serde(other)]` or an empty struct.
        let is_unit = ty.is_none() && !random.one_in(3);
        Variant {
            id: self.id(),
            fields: Vec::from_iter(ty.map(|ty| self.plain_field("", Ty::Leaf(ty)))),
            is_unit,
            fallback: Some(if is_unit {
                Fallback::Other
            } else {
                Fallback::Untagged
            }),
            ..Variant::default()
        }
    }

    pub(crate) fn field(&mut self, random: &mut Random, depth: usize) -> Field {
        let ty = self.ty(random, depth);
        let mut field = self.plain_field(name(random), ty);
        field.is_flattened = match field.ty.without_option() {
            Ty::Named(_) => random.one_in(2),
            Ty::Map("String", _) => random.one_in(6),
            _ => false,
        };
        if !field.is_flattened {
            field.alias = random.one_in(12).then(|| name(random));
            field.default = random.one_in(4).then(|| Fill::random(random));
            field.skip = random.one_in(5).then(|| Skip::random(random));
            field.with = random.one_in(8).then(|| With::random(random, &field.ty));
            if field.ty == Ty::Leaf("Speed") {
                field.skip = Some(Skip::IfEmpty);
            }
            if field.skip == Some(Skip::IfEmpty) && field.ty.is_empty().is_none() {
                field.skip = None;
            }
            if field.skip.is_some() && !matches!(field.ty, Ty::Option(_)) {
                field.default.get_or_insert(Fill::Empty);
            }
        }
        field
    }

    pub(crate) fn plain_field(&mut self, name: &'static str, ty: Ty) -> Field {
        Field {
            id: self.id(),
            name,
            ty,
            alias: None,
            default: None,
            skip: None,
            is_flattened: false,
            with: None,
        }
    }

    pub(crate) fn ty(&mut self, random: &mut Random, depth: usize) -> Ty {
        let inner = match random.below(6) {
            0..4 if depth == 0 => Ty::Named(self.add_type(random, 1)),
            0 if depth == 1 => Ty::Named(self.add_type(random, 2)),
            _ => Ty::Leaf(random.pick(&LEAVES)),
        };
        match random.below(10) {
            0..3 => Ty::Option(inner.into()),
            3 => Ty::List(inner.into()),
            4 => Ty::Map(random.pick(&KEYS), inner.into()),
            _ => inner,
        }
    }

    pub(crate) fn id(&mut self) -> usize {
        self.last_id += 1;
        self.last_id
    }

    /// The indexes of a type and of the types within it.
    pub(crate) fn reachable(&self, from: usize) -> BTreeSet<usize> {
        let fields = self.types[from].variants.iter().flat_map(|one| &one.fields);
        let inner = fields.filter_map(|field| field.ty.named());
        let mut all = BTreeSet::from_iter(inner.flat_map(|at| self.reachable(at)));
        all.insert(from);
        all
    }

    /// Whether a type has a field of this leaf, or of a container of it.
    pub(crate) fn uses(&self, leaf: &'static str) -> bool {
        self.fields().any(|field| field.ty.has(leaf))
    }

    /// Whether a function decodes a value where serde hides its errors, in an untagged variant or a flattened `Option`.
    pub(crate) fn hides_function(&self) -> bool {
        let fields = |at: usize| self.types[at].variants.iter().flat_map(|one| &one.fields);
        let has_function = |at| {
            self.reachable(at)
                .into_iter()
                .flat_map(fields)
                .any(|field| field.with.is_some())
        };
        self.reachable(0).into_iter().any(|at| {
            let ty = &self.types[at];
            let is_untagged = ty.tagging == Some(Tagging::Untagged)
                || ty
                    .variants
                    .iter()
                    .any(|one| one.fallback == Some(Fallback::Untagged));
            let options =
                fields(at).filter(|field| field.is_flattened && matches!(field.ty, Ty::Option(_)));
            is_untagged && has_function(at)
                || options
                    .filter_map(|field| field.ty.named())
                    .any(has_function)
        })
    }

    /// Whether an omitted `None` can be read as a default that is written as null, such as an untagged unit variant.
    pub(crate) fn hides_default(&self) -> bool {
        let has_null = |ty: &Type| {
            ty.tagging == Some(Tagging::Untagged) && ty.variants.iter().any(|one| one.is_unit)
        };
        self.fields().any(|field| {
            (field.default, field.skip) == (Some(Fill::Function), Some(Skip::IfEmpty))
                && matches!(field.ty.without_option(), Ty::Named(at) if has_null(&self.types[*at]))
        })
    }

    fn fields(&self) -> impl Iterator<Item = &Field> {
        let types = self.reachable(0).into_iter();
        types
            .flat_map(|at| &self.types[at].variants)
            .flat_map(|one| &one.fields)
    }

    /// Whether rustc, our macros and serde's derives accept the types.
    pub(crate) fn compiles(&self) -> bool {
        self.reachable(0).into_iter().all(|at| {
            let ty = &self.types[at];
            let is_tagged = !matches!(ty.tagging, None | Some(Tagging::Untagged));
            let (last, others) = ty.variants.split_last().expect("a variant");
            let has_valid_content = |variant: &Variant| {
                let names = variant.fields.iter().filter(|field| !field.is_flattened);
                let names =
                    Vec::from_iter(names.flat_map(|one| one.alias.into_iter().chain([one.name])));
                let shares_tag =
                    ty.tagging == Some(Tagging::Internal) && variant.fallback.is_none();
                BTreeSet::from_iter(&names).len() == names.len()
                    && variant.fields.iter().all(|field| {
                        let is_inline = field.name.is_empty() && shares_tag;
                        // Only the outermost struct derives `Validate`.
                        let is_validated = at == 0
                            && ty.tagging.is_none()
                            && !matches!(field.ty.without_option(), Ty::Map(..));
                        field.compiles()
                            && (is_validated || !field.ty.has("Money"))
                            && (!is_inline || matches!(field.ty, Ty::Named(_)))
                            && (!is_inline && !field.is_flattened || self.is_object(&field.ty))
                    })
            };
            ty.reads_itself()
                && others.iter().all(|one| one.fallback.is_none())
                && (is_tagged || last.fallback != Some(Fallback::Other))
                && (ty.tagging.is_some() || last.fallback.is_none())
                && ty
                    .variants
                    .iter()
                    .any(|one| one.skip.is_none() && one.fallback.is_none())
                && ty.variants.iter().all(has_valid_content)
        })
    }

    /// Whether serde can write the type among other fields.
    fn is_object(&self, ty: &Ty) -> bool {
        let Ty::Named(at) = ty.without_option() else {
            return matches!(ty, Ty::Map("String", _));
        };
        let ty = &self.types[*at];
        ty.variants.iter().all(|variant| {
            let is_untagged = ty.tagging == Some(Tagging::Untagged)
                || variant.fallback == Some(Fallback::Untagged);
            !is_untagged || variant.is_struct()
        })
    }
}

impl Default for Bodies {
    fn default() -> Self {
        Self {
            most_cents: 1000,
            is_fast: false,
        }
    }
}

impl Type {
    /// False for the mistakes that the macros refuse.
    fn reads_itself(&self) -> bool {
        let is_read = |field: &Field| match field.skip {
            Some(Skip::Deserializing) => !self.denies_unknown_fields,
            Some(Skip::Serializing | Skip::IfEmpty) if field.default.is_none() => {
                matches!(field.ty, Ty::Option(_)) && field.with.is_none()
            }
            _ => true,
        };
        !(self.has_tag && self.denies_unknown_fields)
            && self.variants.iter().all(|variant| {
                variant.skip != Some(Skip::Deserializing) && variant.fields.iter().all(is_read)
            })
    }
}

impl Variant {
    pub(crate) fn is_struct(&self) -> bool {
        !self.is_unit && self.fields.iter().all(|field| !field.name.is_empty())
    }
}

impl Field {
    fn compiles(&self) -> bool {
        let has_default = !matches!(self.ty, Ty::Named(_));
        let has_attributes = self.alias.is_some()
            || self.default.is_some()
            || self.skip.is_some()
            || self.with.is_some();
        let fits_module = match self.with {
            Some(With::Ones | With::Tens | With::Own(_)) => self.ty == Ty::Leaf("u32"),
            Some(With::Seconds | With::Milliseconds) => self.ty == Ty::Leaf("Time"),
            _ => true,
        };
        let fits_skip = match self.skip {
            Some(Skip::IfEmpty) => self.ty.is_empty().is_some(),
            Some(Skip::Always | Skip::Deserializing) => has_default,
            _ => true,
        };
        fits_module
            && fits_skip
            && (has_default || self.default.is_none())
            && !(has_attributes && (self.is_flattened || self.name.is_empty()))
            && !(self.is_flattened && self.name.is_empty())
    }
}

impl Ty {
    pub(crate) fn without_option(&self) -> &Self {
        match self {
            Self::Option(inner) => inner,
            other => other,
        }
    }

    fn innermost(&self) -> &Self {
        match self {
            Self::Option(inner) | Self::List(inner) | Self::Map(_, inner) => inner.innermost(),
            other => other,
        }
    }

    pub(crate) fn has(&self, leaf: &'static str) -> bool {
        *self.innermost() == Self::Leaf(leaf)
    }

    pub(crate) fn named(&self) -> Option<usize> {
        match self.innermost() {
            Self::Named(at) => Some(*at),
            _ => None,
        }
    }

    /// The function for `skip_serializing_if`.
    pub(crate) fn is_empty(&self) -> Option<&'static str> {
        match self {
            Self::Option(_) => Some("Option::is_none"),
            Self::List(_) => Some("Vec::is_empty"),
            Self::Map(..) => Some("BTreeMap::is_empty"),
            Self::Leaf("String") => Some("String::is_empty"),
            Self::Leaf("Speed") => Some("is_default"),
            _ => None,
        }
    }
}

impl Tagging {
    pub(crate) fn random(random: &mut Random) -> Self {
        random.pick(&[
            Self::External,
            Self::Internal,
            Self::Adjacent,
            Self::Untagged,
        ])
    }
}

impl Fill {
    pub(crate) fn random(random: &mut Random) -> Self {
        random.pick(&[Self::Empty, Self::Empty, Self::Function])
    }
}

impl Skip {
    pub(crate) fn random(random: &mut Random) -> Self {
        if random.one_in(2) {
            Self::IfEmpty
        } else {
            random.pick(&[Self::Always, Self::Serializing, Self::Deserializing])
        }
    }
}

impl With {
    pub(crate) fn random(random: &mut Random, ty: &Ty) -> Self {
        match ty {
            Ty::Leaf("u32") => random.pick(&[Self::Ones, Self::Tens, Self::Own(1), Self::Own(1)]),
            Ty::Leaf("Time") => random.pick(&[Self::Seconds, Self::Milliseconds]),
            _ => Self::Function,
        }
    }
}

pub(crate) fn name(random: &mut Random) -> &'static str {
    random.pick(&NAMES)
}
