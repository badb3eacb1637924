//! Checks that every message of a pinned forward can be sent in the pinned version.

use super::{EntryInfo, const_string::ConstString};
use crate::event::MessageType;

/// Fails to compile unless the forward can send `version`. With an `encode` function, its types only have to read that version.
///
/// # Panics
///
/// During const evaluation, with the reason.
#[track_caller]
pub const fn assert_sends(forward: &EntryInfo, version: u32, is_encoded: bool) {
    let mut at = 0;
    while at < forward.types.count() {
        let message = forward.types.get(at);
        if let Some(why) = obstacle(message, version, is_encoded) {
            let text = ConstString::new()
                .and("`")
                .and(message.topic)
                .and("` can't be sent as version ")
                .and_number(version as usize)
                .and(", because ")
                .and(why.as_str())
                .and(if forward.types.count() > 1 {
                    ", or forward the variants one by one"
                } else {
                    ""
                });
            panic!("{}", text.as_str());
        }
        at += 1;
    }
}

const fn obstacle(message: &MessageType, version: u32, is_encoded: bool) -> Option<ConstString> {
    let MessageType { lineage, steps, .. } = message;
    let why = ConstString::new();
    if lineage.at(version).is_none() {
        return Some(why.and("its type does not read that version; correct `sends`"));
    }
    if is_encoded {
        return None;
    }
    if (lineage.version - lineage.oldest()) as usize > steps.len() {
        return Some(why.and(
            "`from = Type` has no way back; replace it with a step, or write the body with `encode`",
        ));
    }
    let mut at = 0;
    while at < steps.len() {
        if steps[at].from >= version && !steps[at].is_reversible {
            return Some(
                why.and("its step from version ")
                    .and_number(steps[at].from as usize)
                    .and(" has no way back; mark that step `reversible`"),
            );
        }
        at += 1;
    }
    None
}
