//! Changes a pending message. The row is locked first, so that the reported state stays true until the transaction ends.

use serde_json::json;
use uuid::Uuid;

use super::{
    super::{Amended, Amendment, Foreign, Prepared, Target},
    read,
};
use crate::{Error, MessageState, lane::is_in_order};

pub(crate) async fn amend(
    outbox: &Prepared,
    mut on: Foreign<'_>,
    target: &Target,
    amendment: Amendment,
) -> Result<Amended, Error> {
    let (statements, doing, dialect) = (outbox.by_text(), amendment.operation(), on.dialect);
    let (find, asked) = match target {
        Target::Id(id) => (&statements.find_by_id, json!([on.id(*id)]).to_string()),
        Target::DedupKey { topic, key } => (
            &statements.find_by_dedup_key,
            json!([topic, key]).to_string(),
        ),
    };
    let found = on.ask(doing, find.of(dialect), Some(&asked));
    let Some(found) = found.await?.pop() else {
        return Ok(Amended::Not(None));
    };
    let (id, state, topic): (Uuid, String, String) = read(&found)?;
    if is_in_order(&topic) {
        return Ok(Amended::Ordered);
    }
    if amendment.comes_too_late(&topic) {
        return Ok(Amended::Not(Some(MessageState::Processing)));
    }
    let state = MessageState::parse(&state);
    if state != Some(MessageState::Pending) {
        return Ok(Amended::Not(state));
    }
    let (change, asked) = match amendment {
        Amendment::Cancel => (&statements.cancel, json!([on.id(id)]).to_string()),
        Amendment::Reschedule(due) => {
            let (delay, at) = on.due(due);
            (
                &statements.reschedule,
                json!([on.id(id), delay, at]).to_string(),
            )
        }
    };
    let changed = on.ask(doing, change.of(dialect), Some(&asked));
    changed.await?;
    outbox.published().send_replace(());
    Ok(Amended::Done)
}
