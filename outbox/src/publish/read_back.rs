//! In debug builds, checks that a message can decode its own payload. The macro can't see into nested types or custom code.

use std::{collections::BTreeSet, panic::catch_unwind, sync::Mutex};

use crate::{
    Message,
    decode::{Undecodable, as_name, decode_with_path},
};

/// Logs a failure once for each topic and version. The message is still published, as it would be in a release build.
pub(super) fn check<M: Message>(payload: &str) {
    static REPORTED: Mutex<BTreeSet<(&str, u32)>> = Mutex::new(BTreeSet::new());
    // The `Deserialize` of a message that is only published may panic.
    if !cfg!(all(debug_assertions, panic = "unwind"))
        || M::OUTBOX_HAS_ROLE
        || REPORTED
            .lock()
            .is_ok_and(|reported| reported.contains(&(M::TOPIC, M::VERSION)))
    {
        return;
    }
    let decoded = catch_unwind(|| {
        serde_json::from_str::<M>(payload)
            .or_else(|_| decode_with_path(payload))
            .map(drop)
    });
    let reason = match decoded {
        Ok(Ok(())) => return,
        // serde takes the name of a missing field from the type. Any other detail can quote the payload.
        Ok(Err(Undecodable { text, detail })) => detail
            .as_deref()
            .and_then(missing_field)
            .map_or(text, str::to_owned),
        Err(_) => "decoding it panicked".to_owned(),
    };
    if REPORTED
        .lock()
        .is_ok_and(|mut reported| reported.insert((M::TOPIC, M::VERSION)))
    {
        tracing::warn!(
            topic = M::TOPIC,
            "`{}` can't read what it has just written, so a relay would dead-letter the message: {reason}; look for a \
             `skip_serializing_if` without `default`, or add `role = publisher` if this program never reads the message",
            std::any::type_name::<M>()
        );
    }
}

/// Returns the end of the detail if that is serde's "missing field `name`".
fn missing_field(detail: &str) -> Option<&str> {
    const START: &str = "missing field `";
    let end = &detail[detail.rfind(START)?..];
    let name = end[START.len()..].strip_suffix('`')?;
    (as_name(name) == name).then_some(end)
}
