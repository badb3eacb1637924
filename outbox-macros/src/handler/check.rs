//! Checks the signature: a relay must be able to call the function with a message and values extracted from a delivery.

use proc_macro2::{Delimiter, Ident, Span, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{
    Attribute, ExprPath, FnArg, GenericParam, Generics, ReturnType, Safety, Signature, Type,
    Visibility, spanned::Spanned as _,
};

use super::parse::Parsed;
use crate::{
    errors::Errors,
    krate::Krate,
    policy::Policy,
    span::{has_word, visible},
    topic_arg::Topic,
};

/// A checked handler. Invalid parts have been reported and are left out.
pub(crate) struct Handler {
    pub(super) krate: Krate,
    pub(crate) attrs: Vec<Attribute>,
    pub(crate) vis: Visibility,
    /// The function's name.
    pub(crate) function: Ident,
    /// The marker type's name.
    pub(super) marker: Ident,
    /// The argument `name`, as written.
    pub(crate) name: Option<Ident>,
    /// Empty after an error.
    pub(crate) arguments: Vec<Argument>,
    pub(super) output: Output,
    pub(super) topic: Option<Topic>,
    pub(super) policy: Policy,
    pub(super) on_error: Option<ExprPath>,
}

/// One argument of the function: the message or an extractor.
pub(crate) struct Argument {
    pub(crate) ty: Type,
}

pub(super) enum Output {
    /// The function declares no return type.
    Unit,
    Type(Box<Type>),
    /// An `impl Trait`, which the expansion can't name a second time.
    Opaque(Span),
    /// The return type of a function without `async`. An attribute that expands first may have turned an `async fn` into a
    /// function that returns a boxed future.
    Future(Box<Type>),
}

/// Checks the function. Returns `None` for a method, because an `impl` can't contain the marker type.
pub(super) fn check(parsed: Parsed, errors: &mut Errors) -> Option<Handler> {
    let Parsed {
        krate,
        attrs,
        vis,
        signature,
        topic,
        policy,
        on_error,
        name,
    } = parsed;
    if let Some(receiver) = signature.receiver() {
        errors.at(
            receiver,
format!(
                "a handler must be a free function; keep the method, put its service into the relay's state, and call it:\n\
                 #[outbox::handler]\n\
                 async fn {0}(message: MyMessage, service: outbox::State<Arc<dyn MyService>>) -> Result<(), MyError> {{\n    \
                     service.{0}(message).await\n\
                 }}",
                signature.ident
),
        );
        return None;
    }
    refuse_qualifiers(&signature, errors);
    refuse_generics(&signature.generics, errors);
    let function = signature.ident.clone();
    let output = output(&signature);
    if let (Some(path), Output::Unit) = (&on_error, &output) {
        errors.at(path, format!("`on_error` has no effect, because `{function}` can't fail; return a `Result`, or remove `on_error`"));
    }
    let marker = visible(name.as_ref().unwrap_or(&function));
    let arguments = arguments(signature, errors);
    Some(Handler {
        krate,
        attrs,
        vis,
        function,
        marker,
        name,
        arguments,
        output,
        topic,
        policy,
        on_error,
    })
}

fn refuse_qualifiers(signature: &Signature, errors: &mut Errors) {
    let Signature {
        constness,
        asyncness,
        safety,
        abi,
        fn_token,
        output,
        ..
    } = signature;
    if let Some(constness) = constness {
        errors.at(constness, "a handler can't be `const`; remove it");
    }
    if let Safety::Unsafe(token) = safety {
        errors.at(
            token,
            "a handler can't be `unsafe`: the relay can't uphold its safety requirements; remove `unsafe`",
        );
    }
    if let Some(abi) = abi {
        errors.at(abi, "a handler can't be `extern`; remove it");
    }
    let returns_nothing = matches!(output, ReturnType::Default);
    if asyncness.is_none() && constness.is_none() && returns_nothing {
        errors.at(
            fn_token,
            "a handler must be an `async fn`; write `async` before `fn`",
        );
    }
}

fn refuse_generics(generics: &Generics, errors: &mut Errors) {
    for param in &generics.params {
        let text = match param {
            GenericParam::Lifetime(_) => {
                "a handler can't have lifetimes: it owns its message; take everything by value"
            }
            _ => {
                "a handler can't be generic; move the attribute to a function with concrete types that calls this one:\n\
                 #[outbox::handler]\n\
                 async fn on_message(message: MyMessage, State(service): State<MyService>) -> Result<(), MyError> {\n    \
                     my_generic_function(message, service).await\n\
                 }"
            }
        };
        errors.at(param, text);
    }
}

fn output(signature: &Signature) -> Output {
    match &signature.output {
        ReturnType::Default => Output::Unit,
        ReturnType::Type(_, ty) if has_word(ty, &["impl"]) => Output::Opaque(ty.span()),
        ReturnType::Type(_, ty) if signature.asyncness.is_none() => Output::Future(ty.clone()),
        ReturnType::Type(_, ty) => Output::Type(ty.clone()),
    }
}

fn arguments(signature: Signature, errors: &mut Errors) -> Vec<Argument> {
    let generic = !signature.generics.params.is_empty();
    let function = &signature.ident;
    if signature.inputs.is_empty() {
        errors.at(
            function,
            format!("`{function}` takes no message; its first argument is the message, by value: `{function}(message: MyMessage)`"),
        );
    }
    let mut arguments = Vec::new();
    for (n, input) in signature.inputs.into_iter().enumerate() {
        match input {
            // `check` has already rejected methods.
            FnArg::Receiver(_) => {}
            FnArg::Typed(argument) => {
                for attr in argument
                    .attrs
                    .iter()
                    .filter(|attr| attr.path().is_ident("cfg"))
                {
                    errors.at(attr, "an argument of a handler can't be conditional; put the `cfg` on two handlers");
                }
                // Generic parameters have already been reported, so a type that uses them needs no second error.
                if !generic {
                    refuse_borrow(&argument.ty, n == 0, errors);
                }
                arguments.push(Argument { ty: *argument.ty });
            }
        }
    }
    arguments
}

fn refuse_borrow(ty: &Type, is_message: bool, errors: &mut Errors) {
    let what = if is_message {
        "the message"
    } else {
        "each argument"
    };
    let bare = bare(ty);
    if let Type::Reference(reference) = bare {
        let owned = crate::span::text(&reference.elem);
        errors.at(
            ty,
            format!("a handler takes {what} by value; write `{owned}`"),
        );
    } else if has_word(ty, &["impl"]) {
        errors.at(
            ty,
            format!(
                "a handler must name the type of {what}; replace `impl Trait` with a concrete type"
            ),
        );
    } else if borrows(ty.to_token_stream()) {
        errors.at(
            ty,
            format!("a handler must own {what}; use a type without a lifetime"),
        );
    } else if matches!(bare, Type::Infer(_)) {
        errors.at(
            ty,
            format!("a handler must name the type of {what}; replace `_` with a concrete type"),
        );
    }
}

/// The type without the parentheses and invisible groups around it.
fn bare(mut ty: &Type) -> &Type {
    loop {
        ty = match ty {
            Type::Group(group) => &group.elem,
            Type::Paren(paren) => &paren.elem,
            other => return other,
        };
    }
}

/// Whether the type has a lifetime other than `'static`. A function pointer or `Fn(..)` has
/// lifetimes of its own, which don't count.
fn borrows(tokens: TokenStream) -> bool {
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        match token {
            // `for<'a>` introduces lifetimes of its own.
            TokenTree::Ident(ident) if ident == "for" => return false,
            TokenTree::Punct(punct) if punct.as_char() == '\'' => {
                return !is_static(tokens.peek()) || borrows(tokens.collect());
            }
            TokenTree::Group(group)
                if group.delimiter() == Delimiter::None && borrows(group.stream()) =>
            {
                return true;
            }
            _ => {}
        }
    }
    false
}

fn is_static(name: Option<&TokenTree>) -> bool {
    matches!(name, Some(TokenTree::Ident(name)) if name == "static")
}
