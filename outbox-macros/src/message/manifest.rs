//! Reads `schema` from the table `package.metadata.outbox`, which switches schemas on or off for one package.

use std::path::{Path, PathBuf};

use proc_macro2::{Span, TokenStream};
use quote::quote_spanned;
use toml::{Table, Value};

use crate::span::emitted;

pub(super) fn schema_setting() -> Result<Option<bool>, &'static str> {
    let text = path().and_then(|path| std::fs::read_to_string(path).ok());
    // Most manifests have no metadata, and cargo has already reported an invalid one.
    let manifest = text
        .filter(|text| text.contains("metadata"))
        .and_then(|text| text.parse::<Table>().ok());
    let setting = manifest
        .as_ref()
        .and_then(|manifest| manifest.get("package")?.get("metadata")?.get("outbox"));
    match setting.map(|table| table.get("schema")) {
        None => Ok(None),
        Some(Some(Value::Boolean(is_on))) => Ok(Some(*is_on)),
        Some(_) => Err(
            "`[package.metadata.outbox]` in Cargo.toml has no valid `schema`; write `schema = true` or `schema = false`",
        ),
    }
}

/// Reports an invalid setting, and makes cargo rebuild the crate when the setting changes.
pub(super) fn tracked() -> TokenStream {
    let span = emitted(Span::call_site());
    match (path(), schema_setting()) {
        (None, _) => TokenStream::new(),
        (_, Err(text)) => syn::Error::new(span, text).into_compile_error(),
        _ => quote_spanned! {span=>
            const _: &[::core::primitive::u8] = ::core::include_bytes!(::core::concat!(::core::env!("CARGO_MANIFEST_DIR"), "/Cargo.toml"));
        },
    }
}

fn path() -> Option<PathBuf> {
    Some(Path::new(&std::env::var_os("CARGO_MANIFEST_DIR")?).join("Cargo.toml"))
        .filter(|path| path.is_file())
}
