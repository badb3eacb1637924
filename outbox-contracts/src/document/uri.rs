//! The addresses in `$id` and `$ref`. An address is only ever compared, and never opened.
//!
//! Committed schema files have addresses that URI parsers refuse: a path with a space, an id such as `Page<Order>`, or a relative
//! reference under an id such as `urn:shop:types/order`. So [`join`] resolves any text.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// Replaces percent escapes. A text whose escapes are not UTF-8 stays as it is.
pub(super) fn decoded(text: &str) -> Cow<'_, str> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.unwrap_or(text.into())
}

/// The name of the member that a step of a reference's JSON pointer selects.
pub(crate) fn member(step: &str) -> String {
    decoded(step).replace("~1", "/").replace("~0", "~")
}

/// Splits a reference into its address and its fragment.
pub(super) fn split(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

/// The address of a file, which is the same for its relative and its absolute path.
pub(super) fn of_file(name: &str) -> String {
    let path = std::path::absolute(name).unwrap_or_else(|_| name.into());
    let path = path
        .to_string_lossy()
        .replace(std::path::MAIN_SEPARATOR, "/");
    format!(
        "file://{}",
        without_dots(&format!("/{}", path.trim_start_matches('/')))
    )
}

/// Resolves an address against a base, as in RFC 3986, section 5.2.
pub(super) fn join(base: &str, address: &str) -> String {
    let address = decoded(address);
    let [base_scheme, base_host, base_path] = components(base);
    match components(&address) {
        ["", "", ""] => base.to_owned(),
        ["", "", path] => {
            let folder = match base_path.rfind('/') {
                _ if path.starts_with('/') => "",
                Some(end) => &base_path[..=end],
                None => "/",
            };
            format!(
                "{base_scheme}{base_host}{}",
                without_dots(&format!("{folder}{path}"))
            )
        }
        ["", host, path] => format!("{base_scheme}{host}{}", without_dots(path)),
        [scheme, host, path] => format!("{scheme}{host}{}", without_dots(path)),
    }
}

/// The scheme, the host and the path, with their punctuation.
fn components(address: &str) -> [&str; 3] {
    let colon = address
        .find(':')
        .filter(|colon| !address[..*colon].contains('/'));
    let (scheme, rest) = address.split_at(colon.map_or(0, |colon| colon + 1));
    let end = rest
        .strip_prefix("//")
        .map_or(0, |host| 2 + host.find('/').unwrap_or(host.len()));
    [scheme, &rest[..end], &rest[end..]]
}

fn without_dots(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            ".." if segments.len() > 1 => drop(segments.pop()),
            "." | ".." => {}
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}
