//! Cancels or reschedules a pending message.

use std::sync::Arc;

use sqlx::PgConnection;

use super::{
    super::{Amended, Amendment, Prepared, Target, row::Columns as _, sql::block},
    signals::{Notifying, Signals},
};
use crate::{MessageState, lane::is_in_order};

#[derive(Debug)]
pub(super) struct Statements {
    by_id: Arc<str>,
    by_dedup_key: Arc<str>,
    cancel: Arc<str>,
    reschedule: Notifying,
}

impl Statements {
    pub(super) fn new(render: impl Fn(&str) -> Arc<str>, signals: Signals) -> Self {
        let reschedule = render(block!("sql/amend.sql", reschedule));
        Self {
            by_id: render(block!("sql/amend.sql", by_id)),
            by_dedup_key: render(block!("sql/amend.sql", by_dedup_key)),
            cancel: render(block!("sql/amend.sql", cancel)),
            reschedule: Notifying::returning_ids(reschedule, signals),
        }
    }
}

pub(crate) async fn amend(
    outbox: &Prepared,
    connection: &mut PgConnection,
    target: &Target,
    amendment: Amendment,
) -> Result<Amended, sqlx::Error> {
    let statements = &outbox.postgres().amend;
    let find = match target {
        Target::Id(id) => super::planned_now(outbox, &statements.by_id).bind(*id),
        Target::DedupKey { topic, key } => super::planned_now(outbox, &statements.by_dedup_key)
            .bind(topic.clone())
            .bind(key.clone()),
    };
    let Some(row) = find.fetch_optional(&mut *connection).await? else {
        return Ok(Amended::Not(None));
    };
    let place = row.text(2)?;
    if is_in_order(&place) {
        return Ok(Amended::Ordered);
    }
    if amendment.comes_too_late(&place) {
        return Ok(Amended::Not(Some(MessageState::Processing)));
    }
    let (id, state) = (row.id(0)?, MessageState::parse(&row.text(1)?));
    if state != Some(MessageState::Pending) {
        return Ok(Amended::Not(state));
    }
    let query = match amendment {
        Amendment::Cancel => super::planned_now(outbox, &statements.cancel).bind(id),
        Amendment::Reschedule(due) => {
            let (delay, at) = due.micros();
            super::planned_now(outbox, statements.reschedule.of(outbox))
                .bind(id)
                .bind(delay)
                .bind(at)
        }
    };
    query.execute(connection).await?;
    Ok(Amended::Done)
}
