//! Cancels or reschedules a pending message, identified by its id or its dedup key.

use std::sync::Arc;

use sqlx::SqliteConnection;

use super::{
    super::{Amended, Amendment, Prepared, Target, row::Columns as _, sql::statements},
    Query,
};
use crate::{MessageState, lane::is_in_order};

statements!("sql/amend.sql":
    cancel_by_id, cancel_by_dedup_key,
    reschedule_by_id, reschedule_by_dedup_key,
    state_by_id, state_by_dedup_key,
);

/// Runs the write first, because it takes the file's write lock. The reported state then stays true until the caller's transaction
/// ends.
pub(crate) async fn amend(
    outbox: &Prepared,
    connection: &mut SqliteConnection,
    target: &Target,
    amendment: Amendment,
) -> Result<Amended, sqlx::Error> {
    let statements = &outbox.sqlite().amend;
    let query = match amendment {
        Amendment::Cancel => found(
            &statements.cancel_by_id,
            &statements.cancel_by_dedup_key,
            target,
        ),
        Amendment::Reschedule(due) => {
            let (delay, at) = due.millis();
            let query = found(
                &statements.reschedule_by_id,
                &statements.reschedule_by_dedup_key,
                target,
            );
            query.bind(delay).bind(at)
        }
    };
    if query.execute(&mut *connection).await?.rows_affected() > 0 {
        return Ok(Amended::Done);
    }
    let state = found(
        &statements.state_by_id,
        &statements.state_by_dedup_key,
        target,
    );
    let row = state.fetch_optional(connection).await?;
    if let Some(row) = &row
        && is_in_order(&row.text(1)?)
    {
        return Ok(Amended::Ordered);
    }
    if let Some(row) = &row
        && amendment.comes_too_late(&row.text(1)?)
    {
        return Ok(Amended::Not(Some(MessageState::Processing)));
    }
    let state = row.map(|row| row.text(0)).transpose()?;
    Ok(Amended::Not(
        state.and_then(|state| MessageState::parse(&state)),
    ))
}

/// Binds ?1 and ?2; the latter is NULL for an id.
fn found(by_id: &Arc<str>, by_dedup_key: &Arc<str>, target: &Target) -> Query {
    match target {
        Target::Id(id) => super::query(by_id)
            .bind(id.to_string())
            .bind(None::<String>),
        Target::DedupKey { topic, key } => super::query(by_dedup_key)
            .bind(topic.clone())
            .bind(key.clone()),
    }
}
