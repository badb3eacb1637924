//! Follows the Rust types of a message from field to field, and lists the code that they run.
//!
//! A type is understood if our macros have declared it, if it comes from a well-known crate, or if a trace shows that it is derived.

mod annotate;
mod declaration;
mod name;

use std::collections::BTreeSet;

pub use self::declaration::Declaration;
use self::declaration::{Function, Part};
use super::{
    Code, Custom,
    inventory::{Inventory, Origin, Site, Variants},
    paths::{below, depth, encloses},
    serde_model::key_range,
    trace::{Decoder, Visit},
};

/// Any further types of a message count as uninspected.
const MOST_TYPES: usize = 20_000;

/// Returns the paths at which the declarations show code or a rule that may limit a length, and whether only a trace can show more.
pub(super) fn declared_code(declarations: &[Declaration]) -> (Vec<String>, bool) {
    let Walk {
        suspects,
        inventory,
        ..
    } = Walk::through(declarations, &[]);
    let suspects = suspects.iter().filter(|site| match site.kind {
        Code::Rule => !["dive", "allow_unvalidated"].contains(&&*site.code),
        _ => site.is_known() && !name::is_plain(&site.code),
    });
    let sites = inventory.sites.iter();
    let has_undeclared = sites.clone().any(|site| site.origin == Origin::Uninspected);
    let sites = sites
        .filter(|site| site.kind != Code::Validate)
        .chain(suspects);
    (
        sites.map(|site| site.field.clone()).collect(),
        has_undeclared,
    )
}

/// Lists the code of the first declared type. `found` is the custom code that probing has revealed.
///
/// Also returns the paths of the code that may reject or rewrite a value which its schema allows. A `DateTime<Utc>` is no such code at a
/// path that `is_time`, where it gets valid times.
pub(super) fn inventory(
    declarations: &[Declaration],
    visits: &[Visit],
    found: BTreeSet<Custom>,
    is_time: &dyn Fn(&str) -> bool,
) -> (Inventory, Vec<String>) {
    let mut walk = Walk::through(declarations, visits);
    let suspects = walk
        .suspects
        .iter()
        .filter(|site| site.is_known() && !name::is_plain(&site.code))
        .filter(|site| !(site.code == "Utc" && is_time(&site.field)));
    let code = walk.inventory.sites.iter().filter(|site| {
        matches!(site.kind, Code::Deserialize | Code::Serialize) && site.origin != Origin::Alias
    });
    let opaque = Vec::from_iter(code.chain(suspects).map(|site| site.field.clone()));
    for custom in found {
        walk.attribute(&custom);
    }
    let mut inventory = walk.inventory;
    for sites in [&mut inventory.sites, &mut inventory.keys] {
        sites.sort_by_cached_key(|site| {
            (
                site.custom(),
                site.variants.clone(),
                site.owner.clone(),
                site.code.clone(),
            )
        });
        sites.dedup();
    }
    (inventory, opaque)
}

/// The paths of the values that serde can't read from the buffer of a tagged or flattened type: a `RawValue`, a 128-bit integer, and the
/// entries of a map with numbers as keys. Probing misses these if a fallback hides the error.
pub(super) fn unbufferable(declarations: &[Declaration]) -> BTreeSet<String> {
    Walk::through(declarations, &[]).unbufferable
}

/// Where in a payload a type is used.
#[derive(Clone, Default)]
struct Position {
    path: String,
    variants: Variants,
    is_buffered: bool,
    /// Whether the type itself always reads from the buffer. An adjacently tagged enum buffers its content only if that comes before the
    /// tag, and a function may read another type.
    is_always_buffered: bool,
    /// Whether the value is skipped in one direction.
    is_skipped: bool,
    /// Whether garde's rules run here.
    is_validated: bool,
    /// Whether the value lies at an unknown place within `path`.
    is_approximate: bool,
}

impl Position {
    fn at(&self, part: &str) -> Self {
        let path = match part {
            _ if self.is_approximate || part.is_empty() => self.path.clone(),
            item if item.starts_with('[') => format!("{}{item}", self.path),
            field => below(&self.path, field),
        };
        Self {
            path,
            ..self.clone()
        }
    }

    fn site(&self, kind: Code, origin: Origin, owner: &str, code: &str) -> Site {
        Site {
            variants: self.variants.clone(),
            code: code.to_owned(),
            ..Site::new(&self.path, kind, origin, owner)
        }
    }
}

struct Walk<'w> {
    declarations: &'w [Declaration],
    visits: &'w [Visit],
    /// The types that are being followed. This stops the recursion when a type contains itself.
    open: Vec<&'w str>,
    /// The types and rules that become sites if probing finds that they differ from the schema.
    suspects: Vec<Site>,
    inventory: Inventory,
    unbufferable: BTreeSet<String>,
}

impl<'w> Walk<'w> {
    fn through(declarations: &'w [Declaration], visits: &'w [Visit]) -> Self {
        let mut walk = Self {
            declarations,
            visits,
            open: Vec::new(),
            suspects: Vec::new(),
            inventory: Inventory::default(),
            unbufferable: BTreeSet::new(),
        };
        if let Some(message) = declarations.first() {
            walk.any_type(
                message.names[0],
                &Position {
                    is_validated: true,
                    ..Position::default()
                },
            );
        }
        walk
    }

    fn any_type(&mut self, ty: &'w str, at: &Position) {
        if self.open.contains(&ty) {
            return;
        }
        let declarations = self.declarations;
        let owner = name::base(ty);
        let declared = Vec::from_iter(
            declarations
                .iter()
                .filter(|declared| declared.names[0] == ty),
        );
        if declared.is_empty() && name::is_library(ty) {
            return self.library_type(ty, at);
        }
        self.suspects
            .push(at.site(Code::Deserialize, Origin::User, owner, ""));
        self.open.push(ty);
        if declared.is_empty() || self.suspects.len() > MOST_TYPES {
            self.traced_type(ty, at);
        } else {
            for declaration in declared {
                for part in &declaration.parts {
                    self.part(declaration, part, at);
                }
            }
        }
        self.open.pop();
    }

    fn library_type(&mut self, ty: &'w str, at: &Position) {
        match (name::base(ty), name::split(ty).1.as_slice()) {
            ("Option" | "Box" | "Rc" | "Arc" | "Cow", [inner, ..]) => self.any_type(inner, at),
            (
                "[" | "Vec" | "VecDeque" | "LinkedList" | "BTreeSet" | "HashSet" | "IndexSet",
                [item, ..],
            ) => self.any_type(item, &at.at("[]")),
            ("BTreeMap" | "HashMap" | "IndexMap", [key, value, ..]) => {
                if key_range(key).is_some() && at.is_always_buffered && !at.is_skipped {
                    self.unbufferable.insert(at.at("*").path);
                }
                self.any_type(
                    key,
                    &Position {
                        is_validated: false,
                        is_always_buffered: false,
                        ..at.clone()
                    },
                );
                self.any_type(value, &at.at("*"));
            }
            ("(", items) => {
                for (index, item) in items.iter().enumerate() {
                    self.any_type(item, &at.at(&format!("[{index}]")));
                }
            }
            ("PhantomData", _) => {}
            (base, arguments) => {
                let is_unbufferable = ["RawValue", "i128", "u128"].contains(&base);
                if is_unbufferable && at.is_always_buffered && !at.is_skipped {
                    self.unbufferable.insert(at.path.clone());
                }
                self.departure(ty, at);
                self.suspects.push(at.site(
                    Code::Deserialize,
                    Origin::Library,
                    "",
                    &name::short(ty),
                ));
                for argument in arguments {
                    self.any_type(
                        argument,
                        &Position {
                            is_approximate: true,
                            ..at.clone()
                        },
                    );
                }
            }
        }
    }

    /// Counts a well-known type as custom code if it departs from its schema.
    fn departure(&mut self, ty: &str, at: &Position) {
        self.inventory
            .sites
            .extend(name::departure(ty).map(|kind| Site {
                typed: kind == Code::Deserialize,
                ..at.site(kind, Origin::Library, "", &name::short(ty))
            }));
    }

    fn part(&mut self, declaration: &Declaration, part: &Part, whole: &Position) {
        let owner = name::base(declaration.names[0]);
        let is_message = self.open.len() == 1;
        let ty = part.ty.map(|index| declaration.names[index]);
        let mut at = whole.at(&part.path);
        at.variants.extend(
            part.tag
                .iter()
                .map(|(tag, value)| (whole.at(tag).path, value.clone())),
        );
        for function in &part.functions {
            let runs = match function.kind {
                Code::Validate => is_message,
                // A message's own rules run only if they are derived.
                Code::Rule => at.is_validated && !(is_message && part.rules.is_empty()),
                _ => true,
            };
            if runs {
                self.function(declaration, function, ty, &at);
            }
        }
        if !part.aliases.is_empty() {
            self.inventory
                .sites
                .push(at.site(Code::Deserialize, Origin::Alias, "", &part.aliases));
        }
        if !part.rules.is_empty() {
            self.suspects
                .push(at.site(Code::Rule, Origin::User, owner, &part.rules));
        }
        for key in part.keys.iter().filter(|_| is_message) {
            // A key method takes the whole message.
            let ty = ty.unwrap_or(owner);
            let displays = ["ToString", name::base(ty)]
                .iter()
                .any(|prefix| key.ends_with(&format!("{prefix}::to_string")));
            let (origin, owner) = if displays && !name::is_library(ty) {
                (Origin::User, name::base(ty))
            } else if displays && name::split(ty).1.into_iter().all(name::is_library) {
                (Origin::Library, "")
            } else {
                (Origin::User, owner)
            };
            self.inventory.keys.push(at.site(
                Code::Serialize,
                origin,
                owner,
                &format!("{key} for {}", name::short(ty)),
            ));
        }
        let Some(ty) = ty else { return };
        at.is_buffered |= part.is_buffered;
        at.is_always_buffered |= declaration.always_buffers(part);
        at.is_always_buffered &= part
            .functions
            .iter()
            .all(|one| one.kind != Code::Deserialize);
        at.is_skipped |= !part.is_written_and_read();
        at.is_validated &= part.dives;
        let is_replaced = |kind| {
            part.functions
                .iter()
                .any(|function| function.kind == kind && !function.converts)
        };
        if at.is_validated || !is_replaced(Code::Deserialize) || !is_replaced(Code::Serialize) {
            self.any_type(ty, &at);
        }
    }

    fn function(
        &mut self,
        declaration: &Declaration,
        function: &Function,
        ty: Option<&str>,
        at: &Position,
    ) {
        let Function {
            kind,
            text,
            converts,
            ..
        } = function;
        let Some(module) = function
            .name
            .and_then(|index| name::library_module(declaration.names[index]))
        else {
            // A generic function is other code for each type.
            let code = ty.filter(|_| !converts && *kind != Code::Rule).map_or_else(
                || text.clone(),
                |ty| format!("{text} for {}", name::short(ty)),
            );
            let site = at.site(*kind, Origin::User, name::base(declaration.names[0]), &code);
            return self.inventory.sites.push(Site {
                typed: *converts,
                ..site
            });
        };
        if *kind == Code::Deserialize && module.starts_with("rust_decimal::") {
            // The range is the same with every module.
            self.departure("rust_decimal::Decimal", at);
        }
        let unit = name::time_unit(&module);
        // The schema shows whether the value is optional.
        let module = ["_option", "::option", "::optional", "::required"]
            .iter()
            .fold(&*module, |module, suffix| module.trim_end_matches(suffix));
        let site = Site {
            unit,
            typed: true,
            ..at.site(*kind, Origin::Library, "", module)
        };
        // These modules write the standard form of their values, which a schema can describe.
        if ["time::rfc3339", "rust_decimal::str"].contains(&module) {
            self.suspects.push(site)
        } else {
            self.inventory.sites.push(site)
        }
    }

    /// Follows a type that has no declaration.
    fn traced_type(&mut self, ty: &'w str, at: &Position) {
        let visits = self.visits;
        let owner = name::base(ty);
        let within = || {
            visits
                .iter()
                .filter(|visit| encloses(&at.path, &visit.path))
        };
        let is_read = |decoder| within().any(|visit| visit.ty == ty && visit.decoder == decoder);
        if is_read(Decoder::Manual) {
            return self.inventory.sites.push(at.site(
                Code::Deserialize,
                Origin::User,
                owner,
                &name::short(ty),
            ));
        }
        let is_exhausted = self.suspects.len() > MOST_TYPES;
        // A trace does not show which rules garde runs.
        if at.is_buffered
            || at.is_validated
            || is_read(Decoder::Indirect)
            || !is_read(Decoder::Derived)
            || is_exhausted
        {
            self.inventory
                .sites
                .push(at.site(Code::Deserialize, Origin::Uninspected, owner, ""));
        }
        let mut followed = BTreeSet::new();
        for visit in within().filter(|visit| visit.parent == ty && !is_exhausted) {
            let inner = Position {
                path: visit.path.clone(),
                is_validated: false,
                ..at.clone()
            };
            match visit.decoder {
                Decoder::Alias => self.inventory.sites.push(inner.site(
                    Code::Deserialize,
                    Origin::User,
                    owner,
                    "alias",
                )),
                Decoder::Function => {
                    let unit = name::time_unit(visit.visitor);
                    let site = inner.site(Code::Deserialize, Origin::User, owner, "");
                    self.inventory.sites.push(Site { unit, ..site });
                }
                _ if followed.insert((&visit.path, visit.ty)) => self.any_type(visit.ty, &inner),
                _ => {}
            }
        }
    }

    /// Attributes code that probing has found to the innermost types or rules at its place.
    fn attribute(&mut self, Custom { field, kind }: &Custom) {
        // Output that does not fit the schema is explained only by code that reads it again.
        let cause = if *kind == Code::Serialize {
            Code::Deserialize
        } else {
            *kind
        };
        let has_site = self
            .inventory
            .sites
            .iter()
            .any(|site| site.kind == *kind && encloses(&site.field, field));
        let explains = |site: &Site| {
            site.kind == cause
                && matches!(site.origin, Origin::User | Origin::Library)
                && !site.code.is_empty()
                && encloses(&site.field, field)
                && (site.origin == Origin::User || site.typed)
        };
        if has_site && self.inventory.sites.iter().any(explains) {
            return;
        }
        let suspects = self.suspects.iter().filter(|site| {
            encloses(&site.field, field)
                && match kind {
                    Code::Rule => !site.is_known(),
                    Code::Serialize => site.code.is_empty(),
                    _ => site.kind != Code::Rule,
                }
        });
        let is_uninspected = |site: &Site| {
            self.inventory
                .sites
                .iter()
                .any(|known| known.origin == Origin::Uninspected && known.owner == site.owner)
        };
        let rank = |site: &Site| {
            (
                depth(&site.field),
                !site.code.is_empty() || is_uninspected(site),
            )
        };
        let innermost = suspects.clone().map(rank).max();
        let sites = suspects.filter(|site| Some(rank(site)) == innermost);
        let sites = Vec::from_iter(sites.map(|site| Site {
            field: field.clone(),
            kind: *kind,
            ..site.clone()
        }));
        self.inventory.sites.extend(sites);
    }
}
