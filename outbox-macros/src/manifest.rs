//! Reads the table `package.metadata.outbox` of the package that is being compiled.

use std::path::{Path, PathBuf};

use proc_macro2::{Span, TokenStream};
use quote::quote_spanned;
use toml::de::DeTable;

use crate::span::emitted;

#[derive(Default)]
pub(crate) struct Settings {
    /// Whether the package's types have schemas.
    pub(crate) schema: Option<bool>,
    pub(crate) readers: Option<Readers>,
}

/// Where the routers for the package's messages are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Readers {
    /// In the crate that defines the messages, even if it exports them.
    Here,
    Elsewhere,
}

/// The settings, or the defaults if they are invalid. [`tracked`] reports that.
pub(crate) fn settings() -> Settings {
    read().unwrap_or_default()
}

fn read() -> Result<Settings, &'static str> {
    let text = path().and_then(|path| std::fs::read_to_string(path).ok());
    // Most manifests have no metadata, and cargo has already reported an invalid one.
    let manifest = text
        .as_deref()
        .filter(|text| text.contains("metadata"))
        .and_then(|text| DeTable::parse(text).ok());
    let table = manifest.as_ref().and_then(|manifest| {
        let metadata = manifest
            .get_ref()
            .get("package")?
            .get_ref()
            .get("metadata")?;
        Some(metadata.get_ref().get("outbox")?.get_ref())
    });
    let Some(table) = table else {
        return Ok(Settings::default());
    };
    let readers = match table.get("readers").map(|value| value.get_ref().as_str()) {
        None => None,
        Some(Some("here")) => Some(Readers::Here),
        Some(Some("elsewhere")) => Some(Readers::Elsewhere),
        Some(_) => {
            return Err(
                "`[package.metadata.outbox]` in Cargo.toml has an invalid `readers`; write `readers = \"here\"` or `readers = \"elsewhere\"`",
            );
        }
    };
    let settings = Settings {
        schema: table
            .get("schema")
            .and_then(|value| value.get_ref().as_bool()),
        readers,
    };
    let has_only_readers =
        readers.is_some() && table.as_table().is_some_and(|table| table.len() == 1);
    if cfg!(feature = "contracts") && settings.schema.is_none() && !has_only_readers {
        return Err(
            "`[package.metadata.outbox]` in Cargo.toml has no valid `schema`; write `schema = true` or `schema = false`",
        );
    }
    Ok(settings)
}

/// Reports an invalid setting, and makes cargo rebuild the crate when the setting changes.
pub(crate) fn tracked() -> TokenStream {
    let span = emitted(Span::call_site());
    match (path(), read()) {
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
