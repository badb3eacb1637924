//! Generates the impls of a message.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};

use super::{
    announces::Announces,
    check::Message,
    key::{Key, KeyField},
    role,
    schema::{self, Role},
    step, validator,
};
use crate::{
    krate::Krate,
    publish::Publish,
    span::{self, ours, over, unraw},
    topic_arg::Topic,
    unread,
};

/// Generates the impls. If the message has errors (`sound` is false), they are stubs, so that one mistake does not cause an
/// error at each use of the message.
pub(super) fn expand(message: &Message, sound: bool, terms: &TokenStream) -> TokenStream {
    let Message {
        krate,
        ident,
        generics,
        ..
    } = message;
    let span = over(ident);
    let private = krate.private(span);
    let krate = krate.at(span);
    let this = ours("outbox_this");
    let topic = topic(message);
    let path = unraw(ident);
    let tenant = tenant(message, &this).filter(|_| sound);
    let (key, validate) = if sound {
        (key(message, &message.key, &this), validate(message, &this))
    } else {
        (stub(span), stub(span))
    };

    let (impl_generics, type_generics, _) = generics.split_for_impl();
    // A generic message is an error; its stub still has to compile.
    let bounds = (!generics.params.is_empty()).then(|| {
        let bounds = generics
            .where_clause
            .iter()
            .flat_map(|clause| &clause.predicates);
        quote_spanned!(span=> where Self: #private::Plain, #(#bounds),*)
    });
    let publish = publish(message, bounds.clone(), sound);
    let assertion = sound.then(|| assertion(message)).flatten();
    let (schema, test) = if sound {
        (schema::items(message), schema::test(message))
    } else {
        (None, None)
    };
    // A view shares its topic and version with another type, which owns the schema file.
    let test = test.filter(|_| message.role != Some(Role::Reader));
    let role = role::items(message);
    let event = message.event.as_ref().filter(|_| sound).map(|event| {
        quote_spanned! {span=>
            const OUTBOX_EVENT: #private::Option<fn() -> #private::Types> = #private::Some(#private::Types::of::<#event>);
        }
    });
    let is_read_elsewhere = message
        .is_read_elsewhere
        .then(|| quote_spanned!(span=> const OUTBOX_IS_READ_ELSEWHERE: #private::bool = true;));
    let terms = sound.then_some(terms);
    let version = proc_macro2::Literal::u32_unsuffixed(message.version);
    let order = order(message);
    let subscribers = message
        .subscribers
        .then(|| quote_spanned!(span=> const SUBSCRIBERS: #private::bool = true;));
    let sealed = message
        .sealed
        .then(|| quote_spanned!(span=> const SEALED_ONLY: #private::bool = true;));
    let expires = message
        .expires
        .as_ref()
        .map(|expires| expires.item(&message.krate));
    let announces = Announces::item(&message.announces, &message.krate);
    let Lineage {
        items: lineage,
        successor,
    } = sound
        .then(|| lineage(message))
        .flatten()
        .unwrap_or_default();
    let allow = allow(message);
    quote_spanned! {span=>
        #allow
        impl #impl_generics #krate::Message for #ident #type_generics #bounds {
            const TOPIC: &'static #private::str = #topic;
            const VERSION: #private::u32 = #version;
            const PATH: &'static #private::str = ::core::concat!(::core::module_path!(), "::", #path);
            #order
            #subscribers
            #sealed
            #expires
            #announces
            #role
            #is_read_elsewhere
            #event
            #tenant

            fn key(#this: &Self) -> #private::Option<#private::Cow<'_, #private::str>> {
                #key
            }

            fn validate(#this: &Self) -> #private::Result<(), #krate::Invalid> {
                #validate
            }

            #lineage
            #schema
            #terms
        }
        #publish
        #assertion
        #successor
        #test
    }
}

/// Generates the warning that appears unless a router reads the message. A reader of a message also reads its earlier versions.
pub(super) fn unread_warning(message: &Message) -> TokenStream {
    let Message {
        krate,
        ident,
        event,
        ..
    } = message;
    let span = over(ident);
    let private = krate.private(over(ident));
    let earlier = message
        .from
        .iter()
        .map(|_| quote_spanned!(span=> <#ident as #private::Successor>::Earlier));
    let reader = unread::Link {
        krate,
        ident,
        generics: &message.generics,
        allow: &allow(message),
        reads: earlier.collect(),
    };
    // A publisher's type is never read here, and a reader's type is never published.
    match message.role {
        Some(Role::Reader) => {
            let at = krate.at(span);
            let allow = reader.allow;
            let earlier = reader.always_used();
            let viewed = unread::topic_used(
                &quote_spanned!(span=> <#ident as #at::Message>::TOPIC),
                span,
                krate,
            );
            quote!(#earlier #allow #viewed)
        }
        Some(_) => reader.always_used(),
        None if message.is_read_elsewhere => reader.always_used(),
        None => reader.with_warning(
            message.version,
            event
                .as_ref()
                .map_or(ident.span(), |event| span::ends(event).0),
        ),
    }
}

/// Generates the constants that say whether the message is ordered.
fn order(message: &Message) -> Option<TokenStream> {
    let span = over(&message.ident);
    let private = message.krate.private(span);
    let Some(order) = &message.order else {
        return message
            .is_unordered
            .then(|| quote_spanned!(span=> const DECLINES_ORDER: #private::bool = true;));
    };
    let kind = ours(if order.passes { "Pass" } else { "Hold" });
    let group = order.group.iter();
    Some(quote_spanned! {span=>
        const ORDER: #private::Order = #private::Order::#kind;
        #(const ORDER_GROUP: &'static #private::str = #group;)*
    })
}

fn publish(message: &Message, bounds: Option<TokenStream>, sound: bool) -> TokenStream {
    let Message {
        krate,
        ident,
        vis,
        generics,
        methods,
        ..
    } = message;
    let span = over(ident);
    let body = if sound {
        let krate = krate.at(span);
        quote_spanned!(span=> #krate::publish::Publication::new(self))
    } else {
        stub(span)
    };
    let publish = Publish {
        krate,
        ident,
        vis,
        generics,
        bounds,
        allow: allow(message),
        methods: *methods,
        sealed: message.sealed,
    };
    publish.expand(&body)
}

/// The lint attributes for the generated items. Uses of a deprecated message should warn, but its generated impls should not.
pub(super) fn allow(message: &Message) -> TokenStream {
    let span = over(&message.ident);
    let allows = &message.allows;
    let deprecated = message
        .deprecated
        .then(|| quote_spanned!(span=> #[allow(deprecated)]));
    quote!(#allows #deprecated)
}

/// Returns the topic. If the topic is invalid, returns a unique placeholder, because the router would report two empty
/// topics as a duplicate.
fn topic(message: &Message) -> TokenStream {
    let Message { topic, ident, .. } = message;
    let name = unraw(ident);
    match topic {
        // For a literal in the user's context, rustdoc prints the source text at its location, which may be a variant's name.
        Some(Topic::Literal(topic)) => span::all_emitted(quote!(#topic)),
        Some(Topic::Constant(topic)) => quote!(#topic),
        None => quote_spanned!(over(ident)=> ::core::concat!(::core::module_path!(), "::", #name)),
    }
}

/// The code that `from` adds to a message.
#[derive(Default)]
struct Lineage {
    /// Items inside the `Message` impl.
    items: TokenStream,
    /// Items next to the `Message` impl.
    successor: TokenStream,
}

fn lineage(message: &Message) -> Option<Lineage> {
    let Message {
        krate,
        ident,
        allows,
        ..
    } = message;
    let span = match &message.from {
        Some(earlier) => over(earlier),
        None => over(&message.steps.first()?.at),
    };
    let private = krate.private(span);
    let [version, payload] = ["outbox_version", "outbox_payload"].map(ours);
    let (of_type, read) = match message.from {
        Some(_) => (
            quote_spanned!(span=> #private::Some(<Self as #private::Successor>::EARLIER)),
            quote_spanned!(span=> lift),
        ),
        None => (
            quote_spanned!(span=> #private::None),
            quote_spanned!(span=> step::read),
        ),
    };
    let lineage = step::lineage(message, of_type);
    let steps = step::items(message);
    let items = quote_spanned! {span=>
        const EARLIER: #private::Option<&'static #private::Lineage> = #lineage;
        #steps

        fn from_earlier(#version: #private::u32, #payload: &#private::str)
            -> #private::Result<Self, #private::Undecodable>
        {
            #private::#read(#version, #payload)
        }
    };
    let Some(earlier) = &message.from else {
        return Some(Lineage {
            items,
            ..Lineage::default()
        });
    };
    let name = span::text(earlier);
    let allow = allow(message);
    let function = |span| {
        let private = krate.private(span);
        quote_spanned!(span=> #private::assert_previous_version::<#ident>)
    };
    let in_order = span::const_assert(earlier, function, quote!(#name));
    let successor = quote_spanned! {span=>
        #allows
        impl #private::Successor for #ident {
            type Earlier = #earlier;
        }
        #allow
        #in_order
    };
    Some(Lineage { items, successor })
}

/// Generates the check for a topic that is given as a constant, whose value only the compiler knows.
fn assertion(message: &Message) -> Option<TokenStream> {
    let Message {
        topic: Some(Topic::Constant(constant)),
        krate,
        ident,
        ..
    } = message
    else {
        return None;
    };
    let function = |span| {
        let private = krate.private(span);
        quote_spanned!(span=> #private::assert_valid_topic::<#ident>)
    };
    let allow = allow(message);
    let is_valid = span::const_assert(constant, function, TokenStream::new());
    Some(quote!(#allow #is_valid))
}

/// Generates the items that `#[outbox(tenant)]` adds to the `Message` impl.
fn tenant(message: &Message, this: &proc_macro2::Ident) -> Option<TokenStream> {
    if matches!(message.tenant, Key::None) {
        return None;
    }
    let span = over(&message.ident);
    let private = message.krate.private(span);
    let tenant = key(message, &message.tenant, this);
    Some(quote_spanned! {span=>
        const HAS_TENANT: #private::bool = true;

        fn outbox_tenant(#this: &Self) -> #private::Option<#private::Cow<'_, #private::str>> {
            #tenant
        }
    })
}

fn key(message: &Message, key: &Key, this: &proc_macro2::Ident) -> TokenStream {
    let Message { krate, ident, .. } = message;
    let span = over(ident);
    match key {
        Key::None => {
            let private = krate.private(span);
            quote_spanned! {span=>
                let _ = #this;
                #private::None
            }
        }
        Key::Function(path) => {
            let private = krate.private(over(path));
            let whole = whole(message, this);
            quote_spanned!(over(path)=> #private::key_of_message(#path(#whole)))
        }
        Key::Field(field) => {
            let member = &field.member;
            key_of(field, &quote_spanned!(span=> &#this.#member), krate)
        }
        Key::Variants(variants) => {
            let found = ours("outbox_found");
            let arms = variants.iter().map(|(variant, field)| {
                let member = &field.member;
                let key = key_of(field, &quote_spanned!(span=> #found), krate);
                quote_spanned!(span=> Self::#variant { #member: #found, .. } => #key,)
            });
            quote_spanned!(span=> match #this { #(#arms)* })
        }
    }
}

/// Generates the expression that converts the field behind `reference` into a key.
fn key_of(field: &KeyField, reference: &TokenStream, krate: &Krate) -> TokenStream {
    let KeyField { ty, with, .. } = field;
    match with {
        None => {
            let span = over(ty);
            let krate = krate.at(span);
            quote_spanned!(span=> <#ty as #krate::Key>::key(#reference))
        }
        Some(path) => {
            let span = over(path);
            let private = krate.private(span);
            quote_spanned!(span=> #private::key(#path(#reference)))
        }
    }
}

/// Generates the body of `validate`, which runs the rules of garde and `validator`, and then the message's own function.
fn validate(message: &Message, this: &proc_macro2::Ident) -> TokenStream {
    let Message {
        krate,
        garde,
        validate,
        ident,
        ..
    } = message;
    let garde = garde.as_ref().map(|derive| {
        let span = over(derive);
        let private = krate.private(span);
        quote_spanned!(span=> <Self as #private::Rules>::check(#this)?;)
    });
    let validator = validator::statement(message, this);
    let own = validate.as_ref().map(|path| {
        let span = over(path);
        let private = krate.private(span);
        let whole = whole(message, this);
        quote_spanned!(span=> #private::validated(#path(#whole))?;)
    });
    let span = over(ident);
    let private = krate.private(span);
    quote_spanned! {span=>
        let _ = #this;
        #garde
        #validator
        #own
        #private::Ok(())
    }
}

/// The argument of a function that takes the whole message. For a variant, that is a copy as its enum.
fn whole(message: &Message, this: &proc_macro2::Ident) -> TokenStream {
    match &message.event {
        None => quote!(#this),
        Some(event) => {
            quote_spanned!(over(event)=> &<#event as ::core::convert::From<Self>>::from(::core::clone::Clone::clone(#this)))
        }
    }
}

fn stub(span: Span) -> TokenStream {
    quote_spanned!(span=> ::core::unreachable!("the message did not compile"))
}
