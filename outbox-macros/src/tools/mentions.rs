//! Code that never runs, and mentions each name of a macro's input where the editor can resolve and complete it.
//!
//! To complete a name, rust-analyzer expands the macro a second time, with a marker inserted at the cursor. It then looks at the same
//! offset in the real expansion. Both expansions must therefore be equal up to that name: the mentions come before all other output,
//! accept unfinished input, and have a placeholder wherever a name could begin.

use proc_macro2::{Delimiter, Ident, Span, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::{Attribute, Data, DeriveInput, Expr, Fields, Path};

use super::arguments::Place;
use crate::{
    args::{ANNOUNCES, ORDERED},
    span::{is_keyword, ours, replace_self, unraw},
};

pub(super) const PLACEHOLDER: &str = "__outbox_placeholder";

#[derive(Default)]
pub(super) struct Mentions {
    statements: TokenStream,
    /// The meaning of `Self`.
    own_type: Option<Ident>,
}

impl Mentions {
    pub(super) fn of_type(name: &Ident) -> Self {
        Self {
            statements: TokenStream::new(),
            own_type: Some(name.clone()),
        }
    }

    pub(super) fn push(&mut self, statements: TokenStream) {
        self.statements.extend(statements);
    }

    /// Adds mentions that count only under the `#[cfg]`s among `attrs`.
    pub(super) fn under(&mut self, attrs: &[Attribute], collect: impl FnOnce(&mut Self)) {
        let outer = std::mem::take(&mut self.statements);
        collect(self);
        let inner = std::mem::replace(&mut self.statements, outer);
        let cfgs = cfgs(attrs);
        self.push(quote!(#cfgs let _ = { #inner };));
    }

    /// Mentions the arguments of the helper attributes on an item's variants and fields.
    pub(super) fn members(
        &mut self,
        item: &DeriveInput,
        helper: &str,
        of_variant: Option<Place>,
        of_field: Place,
    ) {
        let fields = |this: &mut Self, fields: &Fields| {
            for field in fields {
                this.helpers(&field.attrs, helper, of_field);
            }
        };
        match &item.data {
            Data::Struct(data) => fields(self, &data.fields),
            Data::Enum(data) => {
                for variant in &data.variants {
                    if let Some(place) = of_variant {
                        self.helpers(&variant.attrs, helper, place);
                    }
                    self.under(&variant.attrs, |this| fields(this, &variant.fields));
                }
            }
            Data::Union(_) => {}
        }
    }

    pub(super) fn helpers(&mut self, attrs: &[Attribute], helper: &str, place: Place) {
        let helpers = attrs.iter().filter(|attr| attr.path().is_ident(helper));
        for list in helpers.filter_map(|attr| attr.meta.require_list().ok()) {
            self.under(attrs, |this| this.arguments(place, list.tokens.clone()));
        }
    }

    pub(super) fn arguments(&mut self, place: Place, mut tokens: TokenStream) {
        if let Some(name) = &self.own_type {
            tokens = replace_self(tokens, name);
        }
        let tokens = Vec::from_iter(tokens);
        let arguments = tokens.split(|token| is_punct(token, ','));
        self.words(place, arguments.clone().map(<[_]>::first));
        for argument in arguments {
            match argument {
                [TokenTree::Ident(name), TokenTree::Group(options)]
                    if options.delimiter() == Delimiter::Parenthesis =>
                {
                    let inner = match (&*unraw(name), place) {
                        (ORDERED, Place::EventEnum) => Place::OrderedEnum,
                        (ORDERED, _) => Place::Ordered,
                        (ANNOUNCES, _) => Place::Announces,
                        _ => continue,
                    };
                    self.arguments(inner, options.stream());
                }
                [TokenTree::Ident(name), equals, value @ ..] if is_punct(equals, '=') => {
                    match (&*unraw(name), value) {
                        ("timeout" | "from", [TokenTree::Ident(word)]) if word == "none" => {}
                        ("name", _) | (_, [TokenTree::Literal(_)]) => {}
                        ("role", _) => self.words(Place::Role, [value.first()]),
                        ("from" | "crate", _) => self.type_name(value),
                        _ => self.value(value),
                    }
                }
                _ => {}
            }
        }
    }

    /// Mentions our own words as documented types. The editor reports no unknown type, so a typo gets only our error.
    pub(super) fn words<'a>(
        &mut self,
        place: Place,
        words: impl IntoIterator<Item = Option<&'a TokenTree>>,
    ) {
        let known = place.names().into_iter().map(|name| {
            let tooltip = place.tooltip(name);
            let name = Ident::new(name, Span::call_site());
            quote!(#[doc = #tooltip] pub struct #name;)
        });
        let words = words.into_iter().map(|word| match word {
            Some(TokenTree::Ident(word))
                if !is_keyword(word) && syn::parse2::<Ident>(quote!(#word)).is_ok() =>
            {
                word.clone()
            }
            _ => ours(PLACEHOLDER),
        });
        // The types have the names of the arguments, which are in lower case.
        let body = quote! {
            #[allow(non_camel_case_types)]
            mod arguments { #(#known)* }
            #(let _: arguments::#words;)*
        };
        self.push(unlisted(&TokenStream::new(), &body));
    }

    pub(super) fn type_name(&mut self, tokens: &[TokenTree]) {
        if let Some(path) = finished_path(tokens) {
            self.push(quote!(let _: #path;));
        }
    }

    /// Mentions a function, a constant or another expression.
    pub(super) fn value(&mut self, tokens: &[TokenTree]) {
        if let Some(path) = finished_path(tokens) {
            // The editor appends arguments to a completed function, unless it is called already. The call is disabled so that it
            // causes no error. A plain `cfg` would be copied to an import that the editor adds.
            self.push(quote!(#[cfg_attr(all(), cfg(any()))] let _ = #path();));
        }
        if let Ok(value) = syn::parse2::<Expr>(quote!(#(#tokens)*)) {
            self.push(quote!(let _ = &(#value);));
        }
    }
}

impl ToTokens for Mentions {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        let statements = &self.statements;
        tokens.extend(quote!(const _: () = { #statements };));
    }
}

/// Generates a function whose items the editor's symbol search does not list. It skips the bodies of methods, and names that begin with
/// two underscores.
pub(super) fn unlisted(parameters: &TokenStream, body: &TokenStream) -> TokenStream {
    quote!(const _: () = { trait __Outbox { fn __outbox(#parameters) { #body } } };)
}

/// Parses a path whose last segment may be missing.
fn finished_path(tokens: &[TokenTree]) -> Option<Path> {
    let is_open = tokens.last().is_none_or(|last| is_punct(last, ':'));
    let placeholder = is_open.then(|| ours(PLACEHOLDER));
    syn::parse2(quote!(#(#tokens)* #placeholder)).ok()
}

pub(super) fn cfgs(attrs: &[Attribute]) -> TokenStream {
    let cfgs = attrs.iter().filter(|attr| attr.path().is_ident("cfg"));
    quote!(#(#cfgs)*)
}

pub(super) fn is_punct(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}
