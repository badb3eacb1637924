//! Generates the schedule's expression.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};

use super::{
    check::Schedule,
    parse::{Entry, Subject},
};
use crate::{
    krate::Krate,
    span::{all, emitted, over},
    tools::location,
};

/// Generates the expression. The `errors` go inside it, because a macro in expression position must expand to one
/// expression.
pub(super) fn expand(schedule: &Schedule, errors: &TokenStream) -> TokenStream {
    let private = schedule.krate.private(emitted(Span::call_site()));
    let entries = schedule.entries.iter();
    let entries = entries.map(|entry| recurring(entry, &schedule.krate));
    quote! {
        {
            #errors
            #private::Schedule::of([#(#entries),*])
        }
    }
}

fn recurring(entry: &Entry, krate: &Krate) -> TokenStream {
    let Entry {
        attrs,
        what,
        pattern,
        zone,
        catch_up,
    } = entry;
    let cfg = all(attrs);
    let catch_up = catch_up.is_some();
    let at = quote_spanned!(location(pattern.span())=> ::core::concat!(::core::file!(), ":", ::core::line!()));
    match what {
        Subject::Topic(topic) => {
            let private = krate.private(over(topic));
            quote!(#cfg #private::Recurring::topic(#topic, #pattern, #zone, #catch_up, #at))
        }
        Subject::Message(path) => {
            let span = over(path);
            let private = krate.private(span);
            quote_spanned!(span=> #cfg #private::Recurring::message::<#path>(#pattern, #zone, #catch_up, #at))
        }
    }
}
