//! Writes a message as Rust code for [`crate::runtime`].

use std::collections::BTreeSet;

use crate::model::{
    Bodies, Fallback, Field, Fill, Message, Skip, Tagging, Ty, Type, Variant, With,
};

/// A block that evaluates to the message's `Build`. To save compile time, it reuses the unchanged types of `outer`, an enclosing block.
pub(crate) fn build(message: &Message, outer: Option<&Message>) -> String {
    let is_changed = |at: usize| {
        outer.is_none_or(|outer| {
            let mut within = message.reachable(at).into_iter();
            outer.bodies != message.bodies
                || within.any(|at| outer.types.get(at) != Some(&message.types[at]))
        })
    };
    let changed = message
        .reachable(0)
        .into_iter()
        .filter(|at| is_changed(*at));
    let items = String::from_iter(changed.map(|at| {
        let ty = &message.types[at];
        format!("{}\n{}\n", definition(message, at), observed(ty, at))
    }));
    let leaves = leaves(message);
    let written = parts(message, Skip::Serializing);
    let read = parts(message, Skip::Deserializing);
    let variants = message.types.iter().flat_map(|ty| &ty.variants);
    let catch_alls = variants.filter(|variant| {
        let takes_anything = |field: &Field| field.name.is_empty() && field.ty == Ty::Leaf("Value");
        let is_unread =
            |field: &Field| matches!(field.skip, Some(Skip::Always | Skip::Deserializing));
        let is_empty = variant.is_struct() && variant.fields.iter().all(is_unread);
        variant.fallback.is_some() || is_empty || variant.fields.iter().any(takes_anything)
    });
    let catch_alls = Vec::from_iter(catch_alls.map(|variant| variant.id));
    let router = match message.step {
        Some(_) => {
            ".with_router({ #[outbox::handler] async fn handle(_: T0) {} static ROUTER: outbox::Router = outbox::router![handle]; &ROUTER })"
        }
        None => "",
    };
    format!(
        "{leaves}{items}let build = Build::of::<T0>(&{written:?}, &{read:?}, &{catch_alls:?}){router};\n"
    )
}

/// The definitions of the message's types, for a report.
pub(crate) fn definitions(message: &Message) -> String {
    let types = message.reachable(0).into_iter();
    leaves(message) + &String::from_iter(types.map(|at| definition(message, at) + "\n"))
}

/// Declares the leaves whose code differs from that in [`crate::runtime`].
fn leaves(message: &Message) -> String {
    let Bodies {
        most_cents,
        is_fast,
    } = message.bodies;
    let known = Bodies::default();
    let money = flag(
        most_cents != known.most_cents,
        &format!("money!({most_cents});\n"),
    );
    let speed = flag(is_fast != known.is_fast, "speed!(Fast);\n");
    money.into_iter().chain(speed).collect()
}

/// The ids of the fields and variants that take part in one direction.
fn parts(message: &Message, direction: Skip) -> Vec<usize> {
    let is_used = |skip: Option<Skip>| skip != Some(direction) && skip != Some(Skip::Always);
    let mut ids = BTreeSet::new();
    let mut types = vec![0];
    while let Some(at) = types.pop() {
        let variants = message.types[at].variants.iter();
        for variant in variants.filter(|variant| is_used(variant.skip)) {
            ids.insert(variant.id);
            for field in variant.fields.iter().filter(|field| is_used(field.skip)) {
                ids.insert(field.id);
                types.extend(field.ty.named());
            }
        }
    }
    ids.into_iter().collect()
}

fn definition(message: &Message, at: usize) -> String {
    let ty = &message.types[at];
    let fields = ty.variants.iter().flat_map(|variant| &variant.fields);
    let mut attribute = String::from_iter(fields.filter_map(|field| match field.with {
        Some(With::Own(factor)) => Some(format!("type Own{} = Scaled<{factor}>; ", field.id)),
        _ => None,
    }));
    attribute += &match (at, &message.step) {
        (0, None) => "#[outbox::message(topic = \"t\")]".to_owned(),
        (0, Some(step)) => {
            format!("#[outbox::message(topic = \"t\", version = 2, step(from = 1, {step}))]")
        }
        _ => "#[outbox::payload]".to_owned(),
    };
    if at == 0 && message.uses("Money") {
        attribute += " #[derive(garde::Validate)] #[garde(allow_unvalidated)]";
    }
    let serde = serde([
        ty.tagging.and_then(|tagging| match tagging {
            Tagging::External => None,
            Tagging::Internal => Some(format!("tag = \"kind{at}\"")),
            Tagging::Adjacent => Some(format!("tag = \"kind{at}\", content = \"data{at}\"")),
            Tagging::Untagged => Some("untagged".to_owned()),
        }),
        flag(ty.has_tag, &format!("tag = \"type{at}\"")),
        flag(ty.denies_unknown_fields, "deny_unknown_fields"),
        flag(ty.is_camel_case, "rename_all = \"camelCase\""),
    ]);
    match ty.tagging {
        None => format!(
            "{attribute} {serde}struct T{at}{}",
            content(&ty.variants[0])
        ),
        Some(_) => {
            let variants = Vec::from_iter(ty.variants.iter().map(variant)).join(", ");
            format!("{attribute} {serde}enum T{at} {{ {variants} }}")
        }
    }
}

fn variant(variant: &Variant) -> String {
    let id = variant.id;
    let alias = if variant.is_renamed { "V" } else { "W" };
    let serde = serde([
        flag(variant.is_renamed, &format!("rename = \"W{id}\"")),
        flag(variant.has_alias, &format!("alias = \"{alias}{id}\"")),
        variant.skip.map(|skip| skipped(skip, None)),
        flag(variant.fallback == Some(Fallback::Other), "other"),
        flag(variant.fallback == Some(Fallback::Untagged), "untagged"),
    ]);
    format!("{serde}V{id}{}", content(variant))
}

fn content(variant: &Variant) -> String {
    let fields = Vec::from_iter(variant.fields.iter().map(field)).join(", ");
    if variant.is_struct() {
        format!(" {{ {fields} }}")
    } else if variant.is_unit {
        String::new()
    } else {
        format!("({fields})")
    }
}

fn field(field: &Field) -> String {
    let ty = type_name(&field.ty);
    let serde = serde([
        field.alias.map(|alias| format!("alias = \"{alias}\"")),
        field.default.map(|fill| match fill {
            Fill::Empty => "default".to_owned(),
            Fill::Function => format!("default = \"filled::<{ty}>\""),
        }),
        field.skip.map(|skip| skipped(skip, field.ty.is_empty())),
        flag(field.is_flattened, "flatten"),
        field.with.map(|with| {
            let text = match with {
                With::Own(_) => return format!("with = \"Own{}\"", field.id),
                With::Function => "deserialize_with = \"unchanged\"",
                With::Ones => "with = \"Scaled::<1>\"",
                With::Tens => "with = \"Scaled::<10>\"",
                With::Seconds => "with = \"chrono::serde::ts_seconds\"",
                With::Milliseconds => "with = \"chrono::serde::ts_milliseconds\"",
            };
            text.to_owned()
        }),
    ]);
    let others = match field.with {
        _ if field.ty.has("Money") => "#[garde(dive)] ",
        Some(With::Ones | With::Tens | With::Own(_)) => "#[schemars(with = \"u32\")] ",
        _ => "",
    };
    match field.name {
        "" => ty,
        _ => format!("{serde}{others}{}: {ty}", member(field, 0)),
    }
}

fn member(field: &Field, index: usize) -> String {
    match field.name {
        "" => index.to_string(),
        name if field.is_flattened => format!("{name}{}", field.id),
        name => name.to_owned(),
    }
}

fn skipped(skip: Skip, is_empty: Option<&str>) -> String {
    match skip {
        Skip::Always => "skip".to_owned(),
        Skip::Serializing => "skip_serializing".to_owned(),
        Skip::Deserializing => "skip_deserializing".to_owned(),
        Skip::IfEmpty => format!("skip_serializing_if = {:?}", is_empty.expect("a container")),
    }
}

fn flag(is_set: bool, text: &str) -> Option<String> {
    is_set.then(|| text.to_owned())
}

fn serde<const N: usize>(arguments: [Option<String>; N]) -> String {
    match Vec::from_iter(arguments.into_iter().flatten())
        .join(", ")
        .as_str()
    {
        "" => String::new(),
        arguments => format!("#[serde({arguments})] "),
    }
}

pub(crate) fn type_name(ty: &Ty) -> String {
    match ty {
        Ty::Leaf(name) => (*name).to_owned(),
        Ty::Option(inner) => format!("Option<{}>", type_name(inner)),
        Ty::List(inner) => format!("Vec<{}>", type_name(inner)),
        Ty::Map(key, inner) => format!("BTreeMap<{key}, {}>", type_name(inner)),
        Ty::Named(at) => format!("T{at}"),
    }
}

/// The type's implementation of `Observed`.
fn observed(ty: &Type, at: usize) -> String {
    let mut makes = Vec::new();
    let mut arms = String::new();
    for variant in &ty.variants {
        let id = variant.id;
        let (name, path) = match ty.tagging {
            Some(_) => (format!("Self::V{id}"), format!("facts.variant(path, {id})")),
            None => ("Self".to_owned(), "path.to_vec()".to_owned()),
        };
        let [mut values, mut patterns, mut calls] = [const { String::new() }; 3];
        for (index, field) in variant.fields.iter().enumerate() {
            let member = member(field, index);
            let id = field.id;
            values += &match field.with {
                Some(With::Tens | With::Own(10)) => format!("{member}: u32::make(random) / 10, "),
                _ => format!("{member}: Observed::make(random), "),
            };
            patterns += &format!("{member}: f{id}, ");
            calls += &if field.is_flattened && !matches!(field.ty, Ty::Map(..)) {
                format!("facts.flattened(&path, f{id}); ")
            } else {
                format!("facts.field(&path, {id}, f{id}); ")
            };
        }
        if !matches!(variant.skip, Some(Skip::Always | Skip::Serializing)) {
            makes.push(format!("{} => {name} {{ {values} }},", makes.len()));
        }
        arms += &format!("{name} {{ {patterns} }} => {{ let path = {path}; {calls} }} ");
    }
    format!(
        "impl Observed for T{at} {{
            fn make(random: &mut Random) -> Self {{ match random.below({}) {{ {} _ => unreachable!() }} }}
            fn observe(&self, path: &[Step], facts: &mut Facts) {{ match self {{ {arms} }} }}
        }}",
        makes.len(),
        makes.concat()
    )
}
