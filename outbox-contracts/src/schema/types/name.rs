//! Reads the output of `std::any::type_name`. Rust does not guarantee its form, so an unfamiliar name counts as the user's own type.

use crate::schema::{Code, serde_model::is_key_type, trace};

/// Splits a type into its path and its type arguments. The path of a tuple is `(`, and that of an array or a slice is `[`.
pub(super) fn split(name: &str) -> (&str, Vec<&str>) {
    let Some(open) = name
        .find(['<', '(', '['])
        .filter(|_| name.ends_with(['>', ')', ']']))
    else {
        return (name, Vec::new());
    };
    let mut depth = 0;
    let arguments = name[open + 1..name.len() - 1].split(|c| {
        depth += i32::from("<([".contains(c)) - i32::from(">)]".contains(c));
        depth == 0 && ",;".contains(c)
    });
    let types = arguments
        .map(str::trim)
        .filter(|argument| argument.starts_with(|c: char| c != '\'' && !c.is_ascii_digit()));
    (&name[..open.max(1)], types.collect())
}

/// The name without its module and its arguments.
pub(super) fn base(name: &str) -> &str {
    let (path, _) = split(name);
    path.rsplit("::").next().unwrap_or(path)
}

/// The name with its arguments, but without modules, which change when code moves.
pub(super) fn short(name: &str) -> String {
    let arguments = Vec::from_iter(split(name).1.into_iter().map(short)).join(", ");
    match base(name) {
        "(" => format!("({arguments})"),
        "[" => format!("[{arguments}]"),
        base if arguments.is_empty() => base.to_owned(),
        base => format!("{base}<{arguments}>"),
    }
}

/// Removes pointers and `Option`s from a type, and returns whether there was an `Option`.
pub(super) fn unwrapped(ty: &str) -> (&str, bool) {
    match (base(ty), split(ty).1.as_slice()) {
        ("Option", [inner]) if is_library(ty) => (unwrapped(inner).0, true),
        ("Box" | "Rc" | "Arc" | "Cow", [inner, ..]) if is_library(ty) => unwrapped(inner),
        _ => (ty, false),
    }
}

/// Whether the outermost type is built into the language, or comes from a well-known crate.
pub(super) fn is_library(name: &str) -> bool {
    trace::is_library(name)
        || ["outbox::", "time::", "ulid::"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
}

/// Whether a well-known type, by its short name, reads and writes the usual sample of its schema unchanged.
pub(super) fn is_plain(short: &str) -> bool {
    let others = [
        "bool",
        "f32",
        "f64",
        "String",
        "str",
        "Value",
        "DateTime<Utc>",
        "NaiveDate",
    ];
    is_key_type(short) || others.contains(&short)
}

/// The direction in which a well-known type departs from its schema, for values that probing does not try.
pub(super) fn departure(name: &str) -> Option<Code> {
    match (name.split_once("::")?.0, base(name)) {
        // It writes very large and very small numbers with an exponent.
        ("bigdecimal", "BigDecimal") => Some(Code::Serialize),
        // Without a `with` module, a feature of the crate decides between text and numbers.
        ("time", _) => Some(Code::Serialize),
        // It rejects numbers beyond 96 bits, which a float or a text can hold.
        ("rust_decimal", "Decimal") => Some(Code::Deserialize),
        // It rejects 9999-12-31, which often stands for "never".
        ("jiff", "Timestamp") => Some(Code::Deserialize),
        _ => None,
    }
}

/// If a function belongs to a `with` module of a well-known crate, returns the module's name.
pub(super) fn library_module(function: &str) -> Option<String> {
    let (path, _) = split(function);
    let (library, rest) = path.split_once("::")?;
    let (module, _) = rest.rsplit_once("::")?;
    // The modules above `serde` are private, and may move.
    let module = module.rsplit_once("serde").map_or(module, |(_, module)| {
        module.split_once("::").map_or("", |(_, module)| module)
    });
    [
        "bigdecimal",
        "chrono",
        "jiff",
        "rust_decimal",
        "time",
        "ulid",
        "uuid",
    ]
    .contains(&library)
    .then(|| format!("{library}::{module}"))
}

/// The unit of a library's module or visitor for Unix times.
pub(super) fn time_unit(name: &str) -> Option<String> {
    let name = name.to_lowercase();
    let is_unix_time = match name.split_once("::")? {
        ("chrono", rest) => rest.contains("seconds"),
        ("jiff" | "time", rest) => rest.starts_with("timestamp") && !rest.contains("visitor"),
        _ => false,
    };
    let prefix = ["milli", "micro", "nano"]
        .into_iter()
        .find(|prefix| name.contains(prefix));
    is_unix_time.then(|| format!("{}seconds", prefix.unwrap_or_default()))
}
