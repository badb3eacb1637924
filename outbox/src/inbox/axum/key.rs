//! The `Idempotency-Key` header.

use axum_0_8::http::HeaderMap;

use crate::inbox::{MessageId, spellings::Spellings};

pub(super) const HEADER: &str = "idempotency-key";

/// Returns the request's key, scoped to its client. Returns `None` if the header is missing or unusable.
pub(super) fn of(
    headers: &HeaderMap,
    client: Option<fn(&HeaderMap) -> String>,
) -> Option<Spellings> {
    let sent = headers.get(HEADER)?.to_str().ok()?;
    let key = unquoted(sent);
    if key.is_empty() {
        return None;
    }
    // A header can't contain a line break, so no client can forge a key in another client's scope.
    let scope = client.map_or_else(String::new, |client| format!("\n{}", client(headers)));
    let Spellings {
        canonical,
        all: bare,
    } = Spellings::of(key);
    // A key that is too long with its quotes gets no row in that spelling.
    let mut all = Vec::from_iter(MessageId::from(format!("{sent}{scope}")).checked());
    for spelling in bare {
        all.extend([
            format!("{spelling}{scope}"),
            format!("\"{spelling}\"{scope}"),
        ]);
    }
    let canonical = MessageId::from(canonical + &scope).checked().ok()?;
    Some(Spellings { canonical, all })
}

/// The IETF draft puts the key in quotes, and many clients leave them out. A key with escapes stays as it is: without its quotes it
/// could equal the quoted spelling of another key.
fn unquoted(sent: &str) -> &str {
    let inner = sent
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    inner
        .filter(|inner| !inner.contains(['"', '\\']))
        .unwrap_or(sent)
}
