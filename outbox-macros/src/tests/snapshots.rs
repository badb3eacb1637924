//! Snapshots of whole expansions, which also serve as documentation. `scripts/bless` accepts a
//! change.

use proc_macro2::TokenStream;

use super::samples;

#[test]
fn expansions_match_their_snapshots() {
    for (name, tokens) in samples::all() {
        let tokens = samples::without_contracts(tokens);
        insta::assert_snapshot!(name, pretty(tokens));
    }
}

/// Formats the tokens almost as rustfmt would.
fn pretty(tokens: TokenStream) -> String {
    let file = syn::parse2(tokens).expect("an expansion is a list of items");
    prettyplease::unparse(&file)
}
