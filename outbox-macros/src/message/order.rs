//! The argument `ordered`.

use proc_macro2::Ident;
use quote::ToTokens as _;
use syn::{Expr, LitStr};

use crate::{args::Arg, errors::Errors, topic};

/// `ordered`, `ordered(pass)`, `ordered(group = "orders")`
pub(crate) struct Order {
    pub(crate) at: Ident,
    /// Whether a key continues with its next message after a dead letter.
    pub(crate) passes: bool,
    pub(crate) group: Option<LitStr>,
}

impl Order {
    pub(crate) fn parse(arg: Arg, errors: &mut Errors) -> Self {
        let options = match arg.value {
            None => Vec::new(),
            Some(Expr::Paren(option)) => vec![*option.expr],
            Some(Expr::Tuple(options)) if !options.elems.is_empty() => {
                options.elems.into_iter().collect()
            }
            Some(other) => vec![other],
        };
        let is_named =
            |expr: &Expr, name| matches!(expr, Expr::Path(path) if path.path.is_ident(name));
        let mut passes = false;
        let mut group = None;
        for option in &options {
            match option {
                pass if is_named(pass, "pass") && !passes => passes = true,
                Expr::Assign(assign) if is_named(&assign.left, "group") && group.is_none() => {
                    group = errors.ok(group_name(&assign.right));
                }
                other => errors.at(
                    other,
                    "write `ordered` to have a dead letter block its key until an operator resolves it, `ordered(pass)` \
                     to continue with the next message, or `ordered(group = \"...\")` to share one order with other topics",
                ),
            }
        }
        Self {
            at: arg.name,
            passes,
            group,
        }
    }
}

fn group_name(value: &Expr) -> syn::Result<LitStr> {
    let name: Option<LitStr> = syn::parse2(value.to_token_stream()).ok();
    name.filter(|name| topic::check(&name.value()).is_ok())
        .ok_or_else(|| {
            syn::Error::new_spanned(
                value,
                "a group's name is a string of 1 to 255 lowercase ASCII letters, digits, `-`, `_` and `.`, as in `group = \"orders\"`",
            )
        })
}
