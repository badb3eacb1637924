//! The argument `step(from = 1, convert("total", to_cents), …)`.

use proc_macro2::{Ident, TokenStream};
use quote::quote_spanned;
use syn::Expr;

use super::{check::Message, edit::Edit, schema::Schema};
use crate::{
    args::{Arg, Args, STEP},
    errors::Errors,
    span::{ours, over, text},
    topic_arg::Topic,
};

pub(super) struct Step {
    pub(super) at: Ident,
    pub(super) from: u32,
    is_reversible: bool,
    edits: Vec<Edit>,
}

impl Step {
    /// Whether the step follows the schema file of its version while it runs.
    fn needs_file(&self) -> bool {
        self.is_reversible || self.edits.iter().any(|edit| !edit.of_type.is_empty())
    }
}

/// Returns the steps, oldest first, or `None` if one has no valid `from`.
pub(super) fn parse_all(args: &mut Args, errors: &mut Errors) -> Option<Vec<Step>> {
    let steps =
        Vec::from_iter(std::iter::from_fn(|| args.take(STEP)).map(|arg| parse(arg, errors)));
    let mut steps: Vec<_> = steps.into_iter().collect::<Option<_>>()?;
    steps.sort_by_key(|step| step.from);
    Some(steps)
}

fn parse(Arg { name, value }: Arg, errors: &mut Errors) -> Option<Step> {
    let items = match value {
        Some(Expr::Tuple(tuple)) => Vec::from_iter(tuple.elems),
        Some(Expr::Paren(one)) => vec![*one.expr],
        _ => Vec::new(),
    };
    let Some(Expr::Assign(first)) = items
        .first()
        .filter(|first| text(first).starts_with("from"))
    else {
        errors.at(
            &name,
            "a step begins with the version that it reads; write `step(from = 1)`",
        );
        return None;
    };
    let from = Arg {
        name: Ident::new("from", name.span()),
        value: Some((*first.right).clone()),
    };
    let from = errors.ok(from.count("step(from = 1)"));
    let (marks, clauses): (Vec<_>, Vec<_>) = items[1..]
        .iter()
        .partition(|item| text(item) == "reversible");
    let is_reversible = !marks.is_empty();
    let mut edits: Vec<Edit> = Vec::new();
    for clause in clauses {
        let Some(edit) = errors.ok(Edit::parse(clause, is_reversible)) else {
            continue;
        };
        if edits.iter().any(|known| known.clashes_with(&edit)) {
            let place = format!("{}.{}", edit.of_type, edit.path.value());
            let place = place.trim_matches('.');
            errors.at(
                &edit.path,
                format!("the step already says what happens to `{place}`; remove one"),
            );
        }
        edits.push(edit);
    }
    Some(Step {
        at: name,
        from: from?,
        is_reversible,
        edits,
    })
}

/// Checks that the steps lead to `version` without a gap, and that a test can prove them.
pub(super) fn check(steps: &[Step], version: u32, is_tested: bool, errors: &mut Errors) {
    let Some(first) = steps.first() else { return };
    for (step, next) in steps
        .iter()
        .zip(steps.iter().skip(1).map(|step| step.from).chain([version]))
    {
        let from = step.from;
        if from >= version {
            errors.at(&step.at, format!("a step reads an earlier version, and this is version {version}; write `version = {}`", u64::from(from) + 1));
        } else if from == next {
            errors.at(
                &step.at,
                format!("two steps read version {from}; merge them"),
            );
        } else if from + 1 < next {
            errors.at(
                &step.at,
                format!(
                    "stored messages of version {0} could not be read; add `step(from = {0})`",
                    from + 1
                ),
            );
        }
    }
    if !is_tested {
        errors.at(
            &first.at,
            "only the schema test can prove a step, and this message has none; write `schema = true` under `[package.metadata.outbox]`, \
             name the owner's file with `schema = \"…\"`, or convert with `from = Type` instead",
        );
    }
}

/// Wraps the lineage of the type in `from`, an `Option`, in those of the steps.
pub(super) fn lineage(message: &Message, earlier: TokenStream) -> TokenStream {
    message.steps.iter().fold(earlier, |earlier, Step { at, from, .. }| {
        let private = message.krate.private(over(at));
        quote_spanned!(over(at)=> #private::Some(&const { #private::Lineage::of_step::<Self>(#from, #earlier) }))
    })
}

/// Checks that the macro can name the schema file of each step that needs one.
pub(super) fn check_files(
    steps: &[Step],
    schema: &Schema,
    topic: Option<&Topic>,
    version: u32,
    errors: &mut Errors,
) {
    let fix = match (schema, topic) {
        (Schema::Contract(_), _) => {
            format!("put `v{version}` into the name of the file in `schema`")
        }
        (_, Some(Topic::Constant(_))) => "write the topic as a literal".to_owned(),
        _ => return,
    };
    for step in steps.iter().filter(|step| step.needs_file()) {
        if file_name(schema, topic, version, step.from).is_none() {
            errors.at(
                &step.at,
                format!("a step that is reversible or names a type embeds its schema file, whose name is not known here; {fix}"),
            );
        }
    }
}

/// The schema file of the version `from`, relative to the package.
fn file_name(schema: &Schema, topic: Option<&Topic>, version: u32, from: u32) -> Option<String> {
    match (schema, topic) {
        (Schema::Contract(contract), _) => {
            let file = contract.file.value();
            let (start, end) = file.rsplit_once(&format!("v{version}"))?;
            Some(format!("{start}v{from}{end}"))
        }
        (_, Some(Topic::Literal(topic))) => Some(format!("schemas/{}/v{from}.json", topic.value())),
        _ => None,
    }
}

/// Generates the constant of the `Message` impl.
pub(super) fn items(message: &Message) -> Option<TokenStream> {
    let span = over(&message.steps.first()?.at);
    let private = message.krate.private(span);
    let steps = message.steps.iter().map(|step| {
        let Step { from, is_reversible, .. } = step;
        let edits = step.edits.iter().map(|edit| edit.expand(&message.krate));
        let name = file_name(&message.schema, message.topic.as_ref(), message.version, *from);
        let file = name.filter(|_| step.needs_file()).map_or(quote_spanned!(span=> #private::None), |name| {
            let file = ours("OUTBOX_FILE");
            quote_spanned! {over(&step.at)=>
                #private::Some(|| {
                    static #file: ::std::sync::OnceLock<#private::step::File> = ::std::sync::OnceLock::new();
                    #file.get_or_init(|| {
                        #private::step::File::new(::core::include_str!(::core::concat!(::core::env!("CARGO_MANIFEST_DIR"), "/", #name)))
                    })
                })
            }
        });
        quote_spanned!(span=> #private::step::Step { from: #from, is_reversible: #is_reversible, file: #file, edits: &[#(#edits),*] })
    });
    Some(
        quote_spanned!(span=> const OUTBOX_STEPS: &'static [#private::step::Step] = &[#(#steps),*];),
    )
}
