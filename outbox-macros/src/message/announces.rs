//! `announces(table = "orders", columns = ["status"])`: the changes that must come with the message.

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens as _, quote_spanned};
use syn::{Expr, LitStr};

use crate::{
    args::{ANNOUNCES, Arg, Args},
    errors::Errors,
    krate::Krate,
    span::over,
    suggest::repair,
};

pub(crate) const OPTIONS: &[&str] = &["table", "columns", "key", "on"];
const OPERATIONS: &[&str] = &["insert", "update", "delete"];
const FORM: &str = "write `announces(table = \"orders\")`, and add `columns = [\"status\"]` if only some columns count";

pub(super) struct Announces {
    /// The argument's name.
    pub(super) at: Ident,
    table: LitStr,
    columns: Vec<LitStr>,
    /// Fixed texts that alternate with column names. Empty for the primary key.
    key: Vec<String>,
    operations: Vec<LitStr>,
}

impl Announces {
    /// Parses each occurrence of the argument.
    pub(super) fn parse_all(args: &mut Args, errors: &mut Errors) -> Vec<Self> {
        let all = std::iter::from_fn(|| args.take(ANNOUNCES));
        all.filter_map(|arg| Self::parse(arg, errors)).collect()
    }

    fn parse(arg: Arg, errors: &mut Errors) -> Option<Self> {
        let options = match &arg.value {
            Some(Expr::Paren(option)) => option.expr.to_token_stream(),
            Some(Expr::Tuple(options)) => options.elems.to_token_stream(),
            _ => TokenStream::new(),
        };
        let mut options = Args::parse(options, "`announces`", OPTIONS, errors);
        let mut list = |name, form| {
            options
                .take(name)
                .and_then(|arg| errors.ok(texts(&arg, form)))
                .unwrap_or_default()
        };
        let columns = list("columns", "columns = [\"status\"]");
        let operations = list("on", "on = [\"insert\"]");
        for operation in &operations {
            let name = operation.value();
            if !OPERATIONS.contains(&name.as_str()) {
                errors.at(
                    operation,
                    format!("unknown operation `{name}`; {}", repair(&name, OPERATIONS)),
                );
            }
        }
        let key = options.take("key").and_then(|arg| errors.ok(key(&arg)));
        let Some(table) = options.take("table") else {
            if !options.saw_wrong() {
                errors.at(&arg.name, FORM);
            }
            return None;
        };
        Some(Self {
            at: arg.name,
            table: errors.ok(table.text("table = \"orders\"").cloned())?,
            columns,
            key: key.unwrap_or_default(),
            operations,
        })
    }

    /// Generates the constant of the `Message` impl.
    pub(super) fn item(all: &[Self], krate: &Krate) -> Option<TokenStream> {
        let span = over(&all.first()?.at);
        let private = krate.private(span);
        let all = all.iter().map(|one| {
            let Self { table, columns, key, operations, .. } = one;
            quote_spanned! {span=>
                #private::TableChanges { table: #table, columns: &[#(#columns),*], key: &[#(#key),*], operations: &[#(#operations),*] }
            }
        });
        Some(
            quote_spanned!(span=> const OUTBOX_ANNOUNCES: &'static [#private::TableChanges] = &[#(#all),*];),
        )
    }
}

fn texts(arg: &Arg, form: &str) -> syn::Result<Vec<LitStr>> {
    let wrong = |value| arg.wrong(value, "a list of one or more string literals", form);
    match arg.value(form)? {
        Expr::Array(list) if !list.elems.is_empty() => {
            let texts = list
                .elems
                .iter()
                .map(|text| syn::parse2(text.to_token_stream()).map_err(|_| wrong(text)));
            texts.collect()
        }
        other => Err(wrong(other)),
    }
}

fn key(arg: &Arg) -> syn::Result<Vec<String>> {
    let text = arg.text("key = \"order_id\"")?;
    key_parts(&text.value()).ok_or_else(|| {
        syn::Error::new_spanned(
            text,
            "`key` takes a column, as in `key = \"order_id\"`, or a text with columns in braces, as in `key = \"{shop}/{id}\"`",
        )
    })
}

fn key_parts(text: &str) -> Option<Vec<String>> {
    let parts = if text.contains(['{', '}']) {
        text.split(['{', '}']).collect()
    } else {
        vec!["", text, ""]
    };
    let braces: String = text.matches(['{', '}']).collect();
    let is_valid = braces == "{}".repeat(braces.len() / 2)
        && parts
            .iter()
            .skip(1)
            .step_by(2)
            .all(|column| !column.is_empty());
    is_valid.then(|| parts.into_iter().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::key_parts;

    #[test]
    fn every_short_key_is_refused_or_can_be_put_together_again() {
        let mut accepted = 0;
        for number in 0..4_usize.pow(7) {
            let text: String = (0..7)
                .map(|digit| ["", "{", "}", "é"][(number >> (2 * digit)) & 3])
                .collect();
            let Some(parts) = key_parts(&text) else {
                continue;
            };
            let mut joined = parts[0].clone();
            for pair in parts[1..].chunks(2) {
                assert_ne!(pair[0], "", "{text}");
                joined.extend(["{", &pair[0], "}", &pair[1]]);
            }
            assert!(joined == text || joined == format!("{{{text}}}"), "{text}");
            accepted += 1;
        }
        assert!(accepted > 100);
    }
}
