//! Generates the impl that publishes the message of the variant.

use proc_macro2::TokenStream;
use quote::quote_spanned;
use syn::{GenericArgument, GenericParam, PathArguments, Type};

use super::check::{Event, Wrapped};
use crate::{
    publish::Publish,
    span::{ours, over, unraw},
};

/// Generates the impl, or a stub if the event has errors (`sound` is false).
pub(super) fn expand(event: &Event, sound: bool) -> TokenStream {
    let Event {
        krate,
        ident,
        vis,
        generics,
        methods,
        deprecated,
        wrapped,
    } = event;
    let span = over(ident);
    let body = if !sound {
        quote_spanned!(span=> ::core::unreachable!("the event did not compile"))
    } else if wrapped.is_empty() {
        quote_spanned!(span=> match *self {})
    } else {
        let arms = wrapped.iter().map(|wrapped| match_arm(event, wrapped));
        quote_spanned!(span=> match self { #(#arms)* })
    };
    let publish = Publish {
        krate,
        ident,
        vis,
        generics,
        bounds: generics
            .where_clause
            .as_ref()
            .map(|clause| quote_spanned!(span=> #clause)),
        allow: deprecated.then(|| quote_spanned!(span=> #[allow(deprecated)])),
        methods: *methods,
        sealed: false,
    };
    let mut tokens = publish.expand(&body);
    if sound {
        tokens.extend(forwards(event));
    }
    tokens
}

/// Generates the impls that let a router forward the event. They repeat the list of messages many times, so the expansion
/// passes the list once to a macro of the library.
fn forwards(event: &Event) -> TokenStream {
    let Event {
        krate,
        ident,
        generics,
        deprecated,
        wrapped,
        ..
    } = event;
    let span = over(ident);
    let allow = deprecated.then(|| quote_spanned!(span=> #[allow(deprecated)]));
    let private = krate.private(span);
    let messages = wrapped.iter().map(|wrapped| unboxed(&wrapped.ty));
    let (_, type_generics, where_clause) = generics.split_for_impl();
    let given = where_clause.map(|clause| &clause.predicates);
    let params = generics.params.iter().map(|param| {
        let mut param = param.clone();
        if let GenericParam::Type(param) = &mut param {
            param.default = None;
        }
        param
    });
    quote_spanned! {span=>
        #private::leaves!([#allow] [#(#params,)*] [#ident #type_generics] [#given] #(#messages,)*);
    }
}

/// Strips any `Box`, `Arc` or reference through which a variant holds its message.
fn unboxed(ty: &Type) -> &Type {
    match ty {
        Type::Group(group) => unboxed(&group.elem),
        Type::Paren(paren) => unboxed(&paren.elem),
        Type::Reference(reference) => unboxed(&reference.elem),
        Type::Path(path) => {
            let last = path.path.segments.last();
            let boxed = last.filter(|last| ["Box", "Arc", "Rc"].contains(&&*unraw(&last.ident)));
            match boxed.map(|last| &last.arguments) {
                Some(PathArguments::AngleBracketed(arguments)) => match arguments.args.first() {
                    Some(GenericArgument::Type(inner)) => unboxed(inner),
                    _ => ty,
                },
                _ => ty,
            }
        }
        other => other,
    }
}

fn match_arm(event: &Event, wrapped: &Wrapped) -> TokenStream {
    let Wrapped {
        variant,
        member,
        ty,
    } = wrapped;
    let span = over(ty);
    let krate = event.krate.at(span);
    let message = ours("outbox_message");
    quote_spanned! {span=>
        Self::#variant { #member: #message } => <#ty as #krate::Publish>::publication(#message),
    }
}
