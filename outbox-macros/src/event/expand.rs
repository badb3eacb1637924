//! Generates the impl that publishes the message of the variant.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::{GenericArgument, GenericParam, PathArguments, Type};

use super::{
    Messages,
    check::{Event, Wrapped},
};
use crate::{
    publish::Publish,
    span::{all_emitted, const_assert, has_word, ours, over, text, unraw},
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
        allows,
        wrapped,
        ..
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
        allow: if *deprecated {
            quote_spanned!(span=> #allows #[allow(deprecated)])
        } else {
            allows.clone()
        },
        methods: *methods,
        sealed: false,
    };
    let mut tokens = publish.expand(&body);
    if sound {
        tokens.extend(messages(event, &publish.allow));
        tokens.extend(check_variants(event));
    }
    tokens
}

/// Generates the impls that let a router and a handler take the event.
///
/// An event can wrap anything that can be published. Each bound therefore has a `for`, with which the compiler checks it only where
/// the impl is used.
fn messages(event: &Event, allow: &TokenStream) -> TokenStream {
    let Event {
        krate,
        ident,
        generics,
        wrapped,
        ..
    } = event;
    let span = over(ident);
    let message = ours("outbox_message");
    let private = krate.private(span);
    let mut variants = Vec::new();
    let mut wrappers = Vec::new();
    let mut to_list = TokenStream::new();
    let mut to_decode = TokenStream::new();
    for Wrapped {
        variant,
        member,
        ty,
    } in wrapped
    {
        let inner = unboxed(ty);
        if matches!(inner, Type::TraitObject(_)) {
            return TokenStream::new();
        }
        let mut listed = quote!(#inner);
        let mut value = quote!(#message);
        if text(ty) != text(inner) {
            listed = quote_spanned!(span=> #private::Pointee<#inner>);
            value = quote_spanned!(span=> <#ty as ::core::convert::From<#inner>>::from(#message.0));
            let sized = quote_spanned!(span=> for<'outbox_any> #inner: #private::Sized,);
            to_decode.extend(
                quote_spanned!(span=> #sized for<'outbox_any> #ty: ::core::convert::From<#inner>,),
            );
            to_list.extend(sized);
        }
        to_list.extend(quote_spanned!(span=> for<'outbox_any> #listed: #private::Messages,));
        to_decode.extend(quote_spanned!(span=> for<'outbox_any> #listed: #private::OwnedMessages,));
        wrappers.push(quote_spanned!(span=> |#message| Self::#variant { #member: #value }));
        variants.push((variant, listed));
    }
    let messages = Messages {
        krate,
        ident,
        generics,
        allow,
        variants,
    };
    let mut tokens = messages.list(&to_list);
    let inner = wrapped.iter().map(|wrapped| unboxed(&wrapped.ty));
    tokens.extend(messages.link(inner.map(|ty| quote!(#ty)).collect()));
    if generics.lifetimes().next().is_none() {
        tokens.extend(messages.decode(&to_decode, wrappers.into_iter()));
    }
    tokens
}

/// Generates the checks that no two variants become the same row. A constant can't name the enum's parameters, so the variants that
/// depend on them are left out.
fn check_variants(event: &Event) -> Option<TokenStream> {
    let Event {
        krate,
        ident,
        generics,
        wrapped,
        shared_topics,
        ..
    } = event;
    let parameters = generics.params.iter().map(|param| match param {
        GenericParam::Lifetime(param) => param.lifetime.ident.to_string(),
        GenericParam::Type(param) => param.ident.to_string(),
        GenericParam::Const(param) => param.ident.to_string(),
    });
    let parameters = Vec::from_iter(parameters.chain(["Self".to_owned()]));
    let variants = wrapped
        .iter()
        .map(|wrapped| (&wrapped.variant, unboxed(&wrapped.ty)));
    let variants = Vec::from_iter(variants.filter(|(_, ty)| !has_word(ty, &parameters)));
    let span = over(ident);
    let all = ours("OUTBOX_VARIANTS");
    let private = krate.private(span);
    let types = variants.iter().map(|(_, ty)| all_emitted(quote!(#ty)));
    let function = |span| {
        let private = krate.private(span);
        quote_spanned!(span=> #private::assert_own_row)
    };
    let checks = variants
        .iter()
        .enumerate()
        .skip(1)
        .map(|(index, (variant, _))| const_assert(variant, function, quote!(#all, #index)));
    (!shared_topics && variants.len() > 1).then(|| {
        quote_spanned! {span=>
            const _: () = {
                const #all: &[#private::Types] = &#private::probe!(TYPES #(, #types)*);
                #(#checks)*
            };
        }
    })
}

/// Strips any `Box`, `Arc` or reference through which a variant holds its message.
pub(crate) fn unboxed(ty: &Type) -> &Type {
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
