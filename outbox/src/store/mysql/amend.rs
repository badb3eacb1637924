//! Cancels or reschedules a pending message. Each statement finds the message through a unique index, and locks no other row.

use std::sync::Arc;

use sqlx::MySqlConnection;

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

pub(crate) async fn amend(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    target: &Target,
    amendment: Amendment,
) -> Result<Amended, sqlx::Error> {
    let statements = &outbox.mysql().amend;
    let by = |by_id, by_dedup_key| -> &Arc<str> {
        match target {
            Target::Id(_) => by_id,
            Target::DedupKey { .. } => by_dedup_key,
        }
    };
    let change = || match amendment {
        Amendment::Cancel => {
            let cancel = by(&statements.cancel_by_id, &statements.cancel_by_dedup_key);
            bound(super::query(cancel), target)
        }
        Amendment::Reschedule(due) => {
            let (delay, at) = due.micros();
            let reschedule = by(
                &statements.reschedule_by_id,
                &statements.reschedule_by_dedup_key,
            );
            // The statement uses the due time three times.
            let query = super::query(reschedule).bind(delay).bind(at);
            let query = query.bind(delay).bind(at).bind(delay).bind(at);
            bound(query, target)
        }
    };
    let amended = change().execute(&mut *connection).await?;
    if amended.rows_affected() == 0 {
        let state = by(&statements.state_by_id, &statements.state_by_dedup_key);
        let row = bound(super::query(state), target)
            .fetch_optional(&mut *connection)
            .await?;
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
        let state = state.and_then(|state| MessageState::parse(&state));
        if state != Some(MessageState::Pending) {
            return Ok(Amended::Not(state));
        }
        // The row is pending, but no row was affected. Either it already had this due time and the connection counts only rows whose
        // values changed, or a relay has just made it pending again. This transaction holds its lock, so a second try finds it.
        change().execute(connection).await?;
    }
    if matches!(amendment, Amendment::Reschedule(_)) {
        outbox.published().send_replace(());
    }
    Ok(Amended::Done)
}

fn bound(query: Query, target: &Target) -> Query {
    match target {
        Target::Id(id) => query.bind(*id),
        Target::DedupKey { topic, key } => query.bind(topic.clone()).bind(key.clone().into_bytes()),
    }
}
