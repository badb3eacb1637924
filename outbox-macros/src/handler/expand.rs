//! Generates the marker type of a handler and its impls.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::{Generics, Type};

use super::{
    batch,
    check::{Handler, Output},
};
use crate::{
    span::{self, emitted, ours, over, unraw},
    unread,
};

/// Generates the marker type and its impls. If the handler has errors (`sound` is false), the impls are stubs.
pub(super) fn expand(handler: &Handler, sound: bool) -> TokenStream {
    let Handler {
        krate,
        vis,
        marker,
        function,
        ..
    } = handler;
    let span = emitted(function.span());
    let name = unraw(function);
    // Readers need the marker only if they must list it under another name than the function's.
    let (docs, hidden) = match handler.name {
        None => (quote_spanned!(span=> #[doc(hidden)]), None),
        Some(_) => {
            let docs = format!("The type that represents the handler `{name}` in a router.");
            (
                quote_spanned!(span=> #[doc = #docs]),
                Some(quote_spanned!(span=> #[doc(hidden)])),
            )
        }
    };
    let payload = ours("OutboxPayloadOfTheHandler");
    let private = krate.private(span);
    let vis = span::visibility(vis);
    let items = if sound {
        impls(handler, &payload, &private, hidden.as_ref())
    } else {
        stubs(handler, &payload, &private)
    };
    quote_spanned! {span=>
        #docs
        #[non_exhaustive]
        #vis struct #marker {}

        const _: () = {
            // A function may take a message type that is less visible than the function. rustc rejects such a type as an
            // associated type of the marker (E0446), but accepts it as an associated type of a private type.
            struct #payload {}
            #items
        };
    }
}

fn impls(
    handler: &Handler,
    payload: &Ident,
    private: &TokenStream,
    hidden: Option<&TokenStream>,
) -> TokenStream {
    let Handler {
        krate,
        attrs,
        function,
        marker,
        arguments,
        topic,
        ..
    } = handler;
    let Some((message, rest)) = arguments.split_first() else {
        return TokenStream::new();
    };
    let span = emitted(function.span());
    let message = &message.ty;
    let info = info(handler, payload, private);
    let policy = handler.policy.expand(krate, private);
    let is_batch = handler.policy.has_batch();
    let start = if is_batch {
        batch::start(handler, payload, private)
    } else {
        start(handler, payload, private)
    };
    let state = ours("OutboxStateOfTheRouter");
    let bounds = rest.iter().map(|argument| {
        let ty = &argument.ty;
        let span = over(&argument.ty);
        let private = krate.private(span);
        let krate = krate.at(span);
        if is_batch {
            quote_spanned!(span=> #ty: #private::FromState<#state>)
        } else {
            quote_spanned!(span=> #ty: #krate::handle::FromDelivery<#state>)
        }
    });
    let declared = topic.as_ref().map(|topic| {
        let name = match batch::list_of(message) {
            Some((_, of_many)) if is_batch => last_word(of_many),
            _ => last_word(message),
        };
        let declared = |span| {
            let private = krate.private(span);
            quote_spanned!(span=> #private::assert_declared_topic::<#marker>)
        };
        span::const_assert(topic, declared, quote!(#name, #topic))
    });
    let allows = allows(attrs, span);
    let link = unread::Link {
        krate,
        ident: marker,
        generics: &Generics::default(),
        allow: &TokenStream::new(),
        reads: vec![if is_batch {
            quote_spanned!(span=> in <#payload as #private::PayloadOfMany>::Taken)
        } else {
            quote_spanned!(span=> <#payload as #private::Payload>::Message)
        }],
    }
    .expand();
    let of_message = over(message);
    let (trait_, assigned) = if is_batch {
        (
            quote_spanned!(span=> PayloadOfMany),
            quote_spanned!(of_message=> type Taken = #message;),
        )
    } else {
        (
            quote_spanned!(span=> Payload),
            quote_spanned!(of_message=> type Message = #message;),
        )
    };
    quote_spanned! {span=>
        #allows
        impl #private::#trait_ for #payload {
            #assigned
        }

        #hidden
        impl #private::Handler for #marker {
            type This = Self;
            const INFO: #private::EntryInfo = #info;
            const POLICY: #private::Policy = #policy;
        }

        #hidden
        #allows
        impl<#state> #private::Handle<#state> for #marker
        where
            #(#bounds,)*
        {
            #start
        }

        #link
        #declared
    }
}

/// Stubs, so that a router that lists the handler does not report a second error.
fn stubs(handler: &Handler, payload: &Ident, private: &TokenStream) -> TokenStream {
    let Handler {
        marker, function, ..
    } = handler;
    let span = emitted(function.span());
    let name = unraw(function);
    let state = ours("OutboxStateOfTheRouter");
    let [row, delivery, of_state] = ["outbox_row", "outbox_delivery", "outbox_state"].map(ours);
    quote_spanned! {span=>
        impl #private::Handler for #marker {
            type This = Self;
            const INFO: #private::EntryInfo =
                #private::EntryInfo::unknown(#name, ::core::concat!(::core::module_path!(), "::", #name));
            const POLICY: #private::Policy = #private::Policy::DEFAULT;
        }

        impl<#state> #private::Handle<#state> for #marker {
            fn start(#row: #private::Stored<'_>, #delivery: #private::Delivery, #of_state: &#state) -> #private::Started {
                let _ = (#row, #delivery, #of_state);
                let _: #private::Option<#payload> = #private::None;
                ::core::unreachable!("the handler did not compile")
            }
        }
    }
}

fn info(handler: &Handler, payload: &Ident, private: &TokenStream) -> TokenStream {
    let Handler { function, .. } = handler;
    let span = emitted(function.span());
    let name = unraw(function);
    // `line!` returns the location of the outermost macro call. In the context of our own expansion, that would be the
    // attribute instead of the function.
    let place = function.span();
    let at = quote_spanned!(place=> ::core::concat!(::core::file!(), ":", ::core::line!()));
    let subscribed = handler.policy.info();
    quote_spanned!(span=> #private::EntryInfo::of::<#payload>(#name, #at) #subscribed)
}

/// Generates `start`, which decodes the message, extracts the other arguments from the delivery, and calls the function.
fn start(handler: &Handler, payload: &Ident, private: &TokenStream) -> TokenStream {
    let Handler {
        krate, function, ..
    } = handler;
    let span = emitted(function.span());
    let state = ours("OutboxStateOfTheRouter");
    let [row, delivery, of_state, message] = [
        "outbox_row",
        "outbox_delivery",
        "outbox_state",
        "outbox_message",
    ]
    .map(ours);
    let (names, taken) = taken(handler, |ty, span| {
        let krate = krate.at(span);
        quote_spanned!(span=> <#ty as #krate::handle::FromDelivery<#state>>::from_delivery(&#delivery, #of_state))
    });
    let outcome = outcome(
        handler,
        quote_spanned!(span=> #function(#message, #(#names),*)),
        private,
        ResultOf::One,
    );
    quote_spanned! {span=>
        fn start(#row: #private::Stored<'_>, #delivery: #private::Delivery, #of_state: &#state) -> #private::Started {
            let _ = (&#delivery, #of_state);
            let #message = #private::decode::<#payload>(#row)?;
            #taken
            #private::run_on_any_thread(async move { #outcome })
        }
    }
}

/// Returns a variable for each argument after the first, and the statements that initialize them. `from` generates the
/// expression that extracts one argument.
pub(super) fn taken(
    handler: &Handler,
    from: impl Fn(&Type, Span) -> TokenStream,
) -> (Vec<Ident>, TokenStream) {
    let rest = handler.arguments.get(1..).unwrap_or_default();
    let names = (1..=rest.len()).map(|n| ours(&format!("outbox_argument_{n}")));
    let names: Vec<_> = names.collect();
    let taken = rest.iter().zip(&names).map(|(argument, name)| {
        let span = over(&argument.ty);
        let value = from(&argument.ty, span);
        quote_spanned!(span=> let #name = #value;)
    });
    let taken = taken.collect();
    (names, taken)
}

/// Whether a function's result applies to one message or to a batch.
#[derive(Clone, Copy)]
pub(super) enum ResultOf {
    One,
    Many,
}

/// Generates the code that awaits the function's future and converts its result into an outcome, or into a batch's outcomes.
pub(super) fn outcome(
    handler: &Handler,
    future: TokenStream,
    private: &TokenStream,
    of: ResultOf,
) -> TokenStream {
    let Handler {
        krate,
        function,
        output,
        on_error,
        ..
    } = handler;
    // The names of the conversion helpers, spanned at the location that an error should point to.
    let names = |span| {
        let names = match of {
            ResultOf::One => ["decide", "IntoOutcome", "into_outcome"],
            ResultOf::Many => ["decide_many", "IntoOutcomes", "into_outcomes"],
        };
        names.map(|name| Ident::new(name, span))
    };
    if let Some(path) = on_error {
        let span = over(path);
        let private = krate.private(span);
        let [decide, ..] = names(span);
        return quote_spanned!(span=> #private::#decide(#future.await, #path));
    }
    match output {
        Output::Unit => {
            let span = emitted(function.span());
            let [_, trait_, into] = names(span);
            quote_spanned!(span=> <() as #private::#trait_>::#into(#future.await))
        }
        Output::Type(ty) => {
            let span = over(ty);
            let private = krate.private(span);
            let [_, trait_, into] = names(span);
            quote_spanned!(span=> <#ty as #private::#trait_>::#into(#future.await))
        }
        Output::Opaque(span) => {
            let span = emitted(*span);
            let private = krate.private(span);
            let [_, trait_, into] = names(span);
            quote_spanned!(span=> #private::#trait_::#into(#future.await))
        }
        Output::Future(ty) => {
            let span = over(ty);
            let private = krate.private(span);
            let of_many = match of {
                ResultOf::One => TokenStream::new(),
                ResultOf::Many => quote_spanned!(span=> <#private::Outcomes>),
            };
            quote_spanned!(span=> <#ty as #private::Asynchronous #of_many>::outcome(#future).await)
        }
    }
}

/// Repeats the user's `#[allow]`s from the function, for the impls that name the types in its signature. Also allows
/// `deprecated` for a deprecated function, because the generated call only passes the message on and should not warn.
fn allows(attrs: &[syn::Attribute], span: Span) -> TokenStream {
    let deprecated = attrs
        .iter()
        .find(|attr| attr.path().is_ident("deprecated"))
        .map(|_| quote_spanned!(span=> #[allow(deprecated)]));
    let allowed = crate::lint::allows(attrs);
    quote!(#allowed #deprecated)
}

/// The last segment of the message's path, as an error shows it.
fn last_word(ty: &Type) -> String {
    match ty {
        Type::Group(group) => last_word(&group.elem),
        Type::Paren(paren) => last_word(&paren.elem),
        Type::Path(path) => path
            .path
            .segments
            .last()
            .map(|last| unraw(&last.ident))
            .unwrap_or_default(),
        other => span::text(other),
    }
}
