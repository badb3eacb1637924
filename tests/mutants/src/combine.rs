//! Combines the mutants into one version of the source, in which an environment variable selects a mutant at run time. The technique
//! is known as mutant schemata. It replaces a build for each mutant by one build for all.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    mem,
    path::Path,
};

use anyhow::{Context as _, Result};
use syn::{
    Block, ImplItemFn, ItemFn, ReturnType, Signature, TraitItemFn, TypeImplTrait, parse_quote,
    visit::Visit, visit_mut::VisitMut,
};

use crate::{Edit, Mutant};

/// The environment variable that holds the name of the active mutant.
pub const SELECTOR: &str = "OUTBOX_MUTANT";

/// The places where the library reads the whole text of an SQL file: the source file, the variable, and the call that follows it.
const SQL_READERS: [(&str, &str, &str); 4] = [
    ("outbox/src/store/sql.rs", "file", ".split_once("),
    ("outbox/src/store/table.rs", "sql", ".split('\"')"),
    ("outbox/src/store/table.rs", "sql", ".split('`')"),
    (
        "outbox/src/store/mysql/migrate.rs",
        "start",
        ".split_once(SWITCH_RUNS_HERE)",
    ),
];

/// Is added to the library. It reads the mutated SQL at run time, so a change to a mutant of SQL needs no build.
const MUTATED_SQL: &str = r#"
fn mutated_sql(text: &str) -> &str {
    use std::hash::{DefaultHasher, Hash as _, Hasher as _};
    let Ok(name) = std::env::var("OUTBOX_MUTANT") else { return text };
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    let file = format!("{}/../mutated-sql/{name}/{:x}", env!("CARGO_MANIFEST_DIR"), hasher.finish());
    std::fs::read_to_string(file).map_or(text, |mutated| mutated.leak())
}
"#;

/// The source with all mutants that can be selected at run time.
#[derive(Debug, Default)]
pub struct Combined<'a> {
    /// The text of each changed or added file, by its path in the repository.
    pub files: BTreeMap<String, String>,
    /// The mutants that need a build of their own, because they change more than SQL files and the bodies of ordinary functions.
    pub left_out: BTreeSet<&'a str>,
}

impl<'a> Combined<'a> {
    /// Combines the mutants of the files below `root`. Nothing is written.
    ///
    /// # Errors
    ///
    /// If a mutant does not apply or is not valid Rust, or if the library no longer reads its SQL in the expected places.
    pub fn new(mutants: &'a BTreeMap<String, Mutant>, root: &Path) -> Result<Self> {
        let read = |file: &str| fs::read_to_string(root.join(file)).context(file.to_owned());
        let mut combined = Self::default();
        let mut variants = BTreeMap::<_, Vec<_>>::new();
        for (name, mutant) in mutants {
            let mut bodies = Vec::new();
            for (file, mutated) in mutant.mutated(root).context(name.clone())? {
                let original = read(file)?;
                if file.ends_with(".sql") {
                    let mut hasher = DefaultHasher::new();
                    original.hash(&mut hasher);
                    let path = format!("mutated-sql/{name}/{:x}", hasher.finish());
                    combined.files.insert(path, mutated);
                } else if let Some(changed) =
                    changed_bodies(&original, &mutated).context(name.clone())?
                {
                    bodies.push((file, changed));
                } else {
                    combined.left_out.insert(name);
                }
            }
            for (file, changed) in bodies {
                let of_file = variants.entry(file).or_default();
                of_file.push((name.as_str(), changed));
            }
        }
        for (file, variants) in variants {
            let text = with_variants(&read(file)?, &variants)?;
            combined.files.insert(file.to_owned(), text);
        }

        let mut change = |file: &str, change: &dyn Fn(&mut String) -> Result<()>| {
            let text = combined.files.entry(file.to_owned()).or_insert(read(file)?);
            change(text).with_context(|| format!("update `SQL_READERS` for {file}"))
        };
        for (file, variable, call) in SQL_READERS {
            let edit = Edit {
                file: file.to_owned(),
                after: None,
                find: format!("{variable}{call}"),
                replace: format!("crate::mutated_sql({variable}){call}"),
            };
            change(file, &|text| edit.apply(text))?;
        }
        change("outbox/src/lib.rs", &|text| {
            // Mutants leave variables unused, and some tests require a build without warnings.
            *text = format!("#![allow(warnings)]\n{text}{MUTATED_SQL}");
            Ok(())
        })?;
        Ok(combined)
    }
}

/// Function bodies, by their position among the bodies of a file.
type Bodies = BTreeMap<usize, Block>;

/// The function bodies that a mutant changes, or `None` if it changes anything else.
fn changed_bodies(original: &str, mutated: &str) -> Result<Option<Bodies>> {
    let split = |text| -> Result<_> {
        let (mut file, mut bodies) = (syn::parse_file(text)?, Bodies::new());
        EachBody(|body: &mut Block| {
            bodies.insert(bodies.len(), mem::replace(body, parse_quote!({})));
        })
        .visit_file_mut(&mut file);
        Ok((file, bodies))
    };
    let (original_rest, original) = split(original)?;
    let (mutated_rest, mut mutated) = split(mutated)?;
    mutated.retain(|position, body| original.get(position) != Some(body));
    Ok((original_rest == mutated_rest).then_some(mutated))
}

/// The text of a file in which each function runs the body of the active mutant, or else its original body.
fn with_variants(original: &str, variants: &[(&str, Bodies)]) -> Result<String> {
    let mut file = syn::parse_file(original)?;
    let mut position = 0;
    EachBody(|body: &mut Block| {
        for (name, bodies) in variants {
            if let Some(mutated) = bodies.get(&position) {
                *body = parse_quote!({
                    if ::std::env::var(#SELECTOR).is_ok_and(|name| name == #name) #mutated else #body
                });
            }
        }
        position += 1;
    })
    .visit_file_mut(&mut file);
    Ok(prettyplease::unparse(&file))
}

/// Visits the body of each outermost function that can choose between two bodies. A `const fn` cannot read the environment, and
/// two bodies may have different types behind `impl Trait`.
struct EachBody<F>(F);

impl<F: FnMut(&mut Block)> EachBody<F> {
    fn function(&mut self, signature: &Signature, body: &mut Block) {
        if signature.constness.is_none() && !is_opaque(&signature.output) {
            (self.0)(body);
        }
    }
}

impl<F: FnMut(&mut Block)> VisitMut for EachBody<F> {
    fn visit_item_fn_mut(&mut self, item: &mut ItemFn) {
        self.function(&item.sig, &mut item.block);
    }

    fn visit_impl_item_fn_mut(&mut self, item: &mut ImplItemFn) {
        self.function(&item.sig, &mut item.block);
    }

    fn visit_trait_item_fn_mut(&mut self, item: &mut TraitItemFn) {
        if let Some(body) = &mut item.default {
            self.function(&item.sig, body);
        }
    }
}

fn is_opaque(output: &ReturnType) -> bool {
    struct Found(bool);
    impl Visit<'_> for Found {
        fn visit_type_impl_trait(&mut self, _: &TypeImplTrait) {
            self.0 = true;
        }
    }
    let mut found = Found(false);
    found.visit_return_type(output);
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "const A: u8 = 1; const fn b() -> u8 { 2 } fn c() -> impl Copy { 3 } \
                        fn d() -> u8 { 4 } impl E { fn f() -> u8 { 5 } }";

    fn changed(number: &str) -> Option<Bodies> {
        changed_bodies(FILE, &FILE.replace(number, "0")).expect("valid Rust")
    }

    #[test]
    fn constants_and_opaque_types_need_a_build_of_their_own() {
        for number in ["1", "2", "3"] {
            assert!(changed(number).is_none(), "{number}");
        }
    }

    #[test]
    fn only_the_mutated_function_chooses_its_body() {
        let variants = [("zero", changed("5").expect("only a body changes"))];
        let choice = r#"if ::std::env::var("OUTBOX_MUTANT").is_ok_and(|name| name == "zero") { 0 } else { 5 }"#;
        let combined = with_variants(FILE, &variants).expect("valid Rust");
        assert_eq!(
            syn::parse_file(&combined).expect("valid Rust"),
            syn::parse_file(&FILE.replace('5', choice)).expect("valid Rust")
        );
    }
}
