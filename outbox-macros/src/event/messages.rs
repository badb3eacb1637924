//! Generates the impls through which routers and handlers see the messages of an enum, for both kinds of event.

use proc_macro2::{Ident, TokenStream};
use quote::quote_spanned;
use syn::Generics;

use crate::{
    krate::Krate,
    span::{ours, over, unraw},
    unread,
};

/// An enum whose variants are messages.
pub(crate) struct Messages<'a> {
    pub(crate) krate: &'a Krate,
    pub(crate) ident: &'a Ident,
    pub(crate) generics: &'a Generics,
    /// The `#[allow]` attributes for its impls.
    pub(crate) allow: &'a TokenStream,
    /// Each variant, with the type of its message.
    pub(crate) variants: Vec<(&'a Ident, TokenStream)>,
}

impl Messages<'_> {
    /// Generates the `Messages` impl. Each of the `bounds` ends with a comma.
    pub(crate) fn list(&self, bounds: &TokenStream) -> TokenStream {
        let span = over(self.ident);
        let private = self.krate.private(span);
        let variants = self.variants.iter().map(|(variant, ty)| {
            let name = format!("{}::{}", unraw(self.ident), unraw(variant));
            quote_spanned!(span=> #private::Types::variant::<#ty>(#name))
        });
        let item = quote_spanned!(span=> const OUTBOX_TYPES: #private::Types = #private::Types::event(&[#(#variants),*]););
        self.implement("Messages", bounds, &item)
    }

    /// Generates the `OwnedMessages` impl. `wrappers` has, for each variant, a function from its message to the enum.
    pub(crate) fn decode(
        &self,
        bounds: &TokenStream,
        wrappers: impl Iterator<Item = TokenStream>,
    ) -> TokenStream {
        let span = over(self.ident);
        let stored = ours("outbox_stored");
        let private = self.krate.private(span);
        let arms = self.variants.iter().zip(wrappers).enumerate().map(|(index, ((_, ty), wrap))| {
            quote_spanned!(span=> #index => #stored.decode::<#ty, _>(#wrap),)
        });
        let item = quote_spanned! {span=>
            fn outbox_decode(#stored: #private::Stored<'_>) -> #private::Decoded<Self> {
                match #stored.variant_of::<Self>() {
                    #(#arms)*
                    _ => ::core::unreachable!(),
                }
            }
        };
        self.implement("OwnedMessages", bounds, &item)
    }

    /// Makes a reader of the enum count as a reader of these types.
    pub(crate) fn link(&self, reads: Vec<TokenStream>) -> TokenStream {
        let Self {
            krate,
            ident,
            generics,
            allow,
            ..
        } = *self;
        unread::Link {
            krate,
            ident,
            generics,
            allow,
            reads,
        }
        .expand()
    }

    fn implement(&self, name: &str, bounds: &TokenStream, item: &TokenStream) -> TokenStream {
        let Self {
            krate,
            ident,
            generics,
            allow,
            ..
        } = self;
        let span = over(ident);
        let private = krate.private(span);
        let name = Ident::new(name, span);
        let (impl_generics, type_generics, where_clause) = generics.split_for_impl();
        let given = where_clause.map(|clause| &clause.predicates);
        quote_spanned! {span=>
            #allow
            impl #impl_generics #private::#name for #ident #type_generics where #bounds #given {
                #item
            }
        }
    }
}
