//! One clause of a step, such as `convert(Money, to_cents, back = to_decimal)`.

use proc_macro2::TokenStream;
use quote::quote_spanned;
use syn::{Error, Expr, ExprLit, Lit, LitStr};

use crate::{
    args::ungroup,
    krate::Krate,
    span::{ours, over, text, unraw},
};

const FORMS: &str = "`convert(\"path\", function)`, `rename(\"path\", \"name\")`, `drop(\"path\")`, `fill(\"path\", function)`, \
    `default(\"path\", function)` or `reversible`; an edit may begin with a type's name, as in `convert(Money, function)`";

pub(super) struct Edit {
    /// Empty if the path begins at the payload.
    pub(super) of_type: String,
    pub(super) path: LitStr,
    action: Action,
    back: Option<Expr>,
}

enum Action {
    Default(Expr),
    Convert(Expr),
    Rename(LitStr),
    Drop,
    Fill(Expr),
}

impl Edit {
    pub(super) fn parse(clause: &Expr, is_reversible: bool) -> syn::Result<Self> {
        let wrong = || Error::new_spanned(clause, format!("expected {FORMS}"));
        let literal = |value: &Expr| match value {
            Expr::Lit(ExprLit {
                lit: Lit::Str(text),
                ..
            }) => Ok(text.clone()),
            _ => Err(wrong()),
        };
        let Expr::Call(call) = ungroup(clause) else {
            return Err(wrong());
        };
        let mut arguments = Vec::from_iter(call.args.iter().map(ungroup));
        let back = match arguments.pop_if(|last| matches!(last, Expr::Assign(_))) {
            Some(Expr::Assign(back)) if text(&back.left) == "back" => Some(&*back.right),
            Some(_) => return Err(wrong()),
            None => None,
        };
        let of_type = match arguments.first() {
            Some(Expr::Path(name)) => Some(name.path.get_ident().ok_or_else(|| {
                Error::new_spanned(
                    name,
                    "write the type's name as the earlier schema file has it, without a module",
                )
            })?),
            _ => None,
        };
        let arguments = &arguments[usize::from(of_type.is_some())..];
        let (path, action) = match (&*text(&call.func), arguments, of_type) {
            ("convert", [function], Some(name)) => (
                LitStr::new("", name.span()),
                Action::Convert((*function).clone()),
            ),
            ("convert", [path, function], _) => {
                (literal(path)?, Action::Convert((*function).clone()))
            }
            ("rename", [path, name], _) => (literal(path)?, Action::Rename(literal(name)?)),
            ("drop", [path], _) => (literal(path)?, Action::Drop),
            ("fill", [path, function], _) => (literal(path)?, Action::Fill((*function).clone())),
            ("default", [path, function], _) => {
                (literal(path)?, Action::Default((*function).clone()))
            }
            _ => return Err(wrong()),
        };
        let is_field = !path.value().is_empty() && !path.value().ends_with([']', '*', '.']);
        let reverses_itself = matches!(action, Action::Rename(_) | Action::Default(_));
        match (&action, back) {
            _ if !is_field && !matches!(action, Action::Convert(_)) => Err(Error::new_spanned(
                path,
                "this path names no field; end it with a field's name, or use `convert`",
            )),
            (Action::Rename(name), _) if name.value().contains(['.', '[']) => {
                Err(Error::new_spanned(
                    name,
                    "a renamed field stays in its object; write only the new name, or `convert` the object to move the field",
                ))
            }
            (_, Some(back)) if reverses_itself => Err(Error::new_spanned(
                back,
                "this edit needs no function for the way back; remove `back`",
            )),
            (_, Some(back)) if !is_reversible => Err(Error::new_spanned(
                back,
                "only a reversible step runs backward; add `reversible` after the step's `from`, or remove `back`",
            )),
            (_, None) if is_reversible && !reverses_itself => Err(Error::new_spanned(
                clause,
                "the step is reversible, so this edit needs a way back; add `back = function`, or `back = none` if nothing has to be undone",
            )),
            _ => Ok(Self {
                of_type: of_type.map(unraw).unwrap_or_default(),
                path,
                action,
                back: back.filter(|back| text(back) != "none").cloned(),
            }),
        }
    }

    /// A field can have a default, be renamed, and also get another value.
    pub(super) fn clashes_with(&self, other: &Self) -> bool {
        use Action::{Convert, Default, Drop, Fill, Rename};
        (&self.of_type, self.path.value()) == (&other.of_type, other.path.value())
            && matches!(
                (&self.action, &other.action),
                (Drop, _)
                    | (_, Drop)
                    | (Default(_), Default(_))
                    | (Rename(_), Rename(_))
                    | (Convert(_) | Fill(_), Convert(_) | Fill(_))
            )
    }

    pub(super) fn expand(&self, krate: &Krate) -> TokenStream {
        let Self { of_type, path, .. } = self;
        let converts = |function: &Expr| {
            let private = krate.private(over(function));
            let json = ours("outbox_json");
            quote_spanned!(over(function)=> |#json| #private::step::convert(#json, #function)?.json())
        };
        let makes = |function: &Expr| {
            let private = krate.private(over(function));
            quote_spanned!(over(function)=> |_| #private::step::fill(#function).json())
        };
        let span = over(path);
        let private = krate.private(span);
        let variant = |name: &str, argument: TokenStream| {
            let name = ours(name);
            quote_spanned!(span=> #name(#argument))
        };
        let action = match &self.action {
            Action::Default(function) => variant("Default", makes(function)),
            Action::Convert(function) => variant("Convert", converts(function)),
            Action::Rename(name) => variant("Rename", quote_spanned!(span=> #name)),
            Action::Drop => quote_spanned!(span=> Drop),
            Action::Fill(function) => variant("Fill", makes(function)),
        };
        let back = match (&self.back, &self.action) {
            (None, _) => quote_spanned!(span=> None),
            (Some(function), Action::Drop) => variant("Some", makes(function)),
            (Some(function), _) => variant("Some", converts(function)),
        };
        quote_spanned! {span=>
            #private::step::Edit { of_type: #of_type, path: #path, action: #private::step::Action::#action, back: #private::#back }
        }
    }
}
