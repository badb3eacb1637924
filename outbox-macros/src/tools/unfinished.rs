//! Completes a field that the user is still typing, so that the editor does not report an error at each use of the message.

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use quote::quote;
use syn::{DeriveInput, FieldsNamed};

use super::{
    TOOL, Tool,
    mentions::{PLACEHOLDER, is_punct},
};
use crate::span::ours;

/// Returns the item unchanged if it is valid, or if it has some other mistake. The editor reports the syntax error itself.
pub(super) fn with_finished_fields(item: TokenStream) -> TokenStream {
    let is_valid = |item: &TokenStream| syn::parse2::<DeriveInput>(item.clone()).is_ok();
    if *TOOL != Tool::Editor || is_valid(&item) {
        return item;
    }
    let finished = in_braces(item.clone());
    if is_valid(&finished) { finished } else { item }
}

fn in_braces(tokens: TokenStream) -> TokenStream {
    let finish = |token| match token {
        TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
            let inner =
                with_missing_type(group.stream()).unwrap_or_else(|| in_braces(group.stream()));
            let mut finished = Group::new(Delimiter::Brace, inner);
            finished.set_span(group.span());
            finished.into()
        }
        other => other,
    };
    tokens.into_iter().map(finish).collect()
}

/// Tries a type after each field that ends with a colon or a name.
fn with_missing_type(fields: TokenStream) -> Option<TokenStream> {
    let tokens = Vec::from_iter(fields);
    let ty = ours(PLACEHOLDER);
    let ends =
        (1..=tokens.len()).filter(|at| tokens.get(*at).is_none_or(|next| is_punct(next, ',')));
    let mut candidates = ends.filter_map(|end| {
        let (before, after) = tokens.split_at(end);
        match before.last()? {
            TokenTree::Ident(_) => Some(quote!(#(#before)*: #ty #(#after)*)),
            last => is_punct(last, ':').then(|| quote!(#(#before)* #ty #(#after)*)),
        }
    });
    candidates.find(|fields| syn::parse2::<FieldsNamed>(quote!({ #fields })).is_ok())
}
