//! Passes dedup keys on from subscribers' earlier copies to the messages of a fan-out.
//!
//! The index allows one copy with a key for each subscriber. A message whose key has a period skips a subscriber that has such a copy,
//! unless the copy is dead. A message whose key has none skips no subscriber, and one from `replace` also supersedes the earlier copies.
//!
//! A handler that settles its copy in its own transaction keeps the row locked. Waiting for it would stop the fan-out of every topic, so
//! that one message is left for a later fan-out. In an ordered topic it cannot be overtaken, so it goes on without its key instead.

use std::collections::HashSet;

use serde_json::{Value as Json, json};
use uuid::Uuid;

use super::{
    Executor,
    fan_out::{SQL, id_of_row},
};
use crate::store::row::Columns as _;

/// An earlier copy that has to give its dedup key up.
#[derive(Debug)]
pub(super) struct Holder {
    /// The message that takes the key.
    message: Uuid,
    id: Uuid,
    subscriber: String,
    /// Whether the message's key ends with the delivery. Otherwise the copy is a dead letter.
    has_no_period: bool,
    is_superseded: bool,
}

/// The outcome of freeing the keys.
#[derive(Debug, Default)]
pub(super) struct Freed {
    /// The messages that must not be fanned out now.
    pub(super) deferred: HashSet<Uuid>,
    /// The copies to [supersede](Executor::supersede) once the new ones exist.
    pub(super) superseded: Vec<Holder>,
}

impl Executor<'_> {
    /// Takes the dedup keys of these messages from the earlier copies that must not keep them.
    pub(super) async fn free_dedup_keys(
        &mut self,
        messages: &[Uuid],
        is_ordered: bool,
    ) -> Result<Freed, sqlx::Error> {
        let mut holders = self.holders(messages).await?;
        if holders.is_empty() {
            return Ok(Freed::default());
        }
        let ids = Vec::from_iter(holders.iter().map(|holder| holder.id));
        let locked = self.rows(SQL.statement("lock_holders").bind(&*ids)).await?;
        let locked = locked.iter().map(|row| row.id(0));
        let locked = locked.collect::<Result<HashSet<_>, _>>()?;
        let is_busy = |holder: &&Holder| !locked.contains(&holder.id);

        let mut deferred = HashSet::new();
        if !is_ordered {
            deferred.extend(holders.iter().filter(is_busy).map(|holder| holder.message));
            holders.retain(|holder| !deferred.contains(&holder.message));
        }
        // No handler locks a dead letter, so the statement may wait for one.
        let keyless = holders
            .iter()
            .map(|holder| match is_busy(&holder) && holder.has_no_period {
                true => holder.message,
                false => holder.id,
            });
        let keyless = Vec::from_iter(keyless);
        if !keyless.is_empty() {
            let free = SQL.statement("free_dedup_keys").bind(&*keyless);
            self.change(free).await?;
        }
        holders.retain(|holder| holder.is_superseded);
        Ok(Freed {
            deferred,
            superseded: holders,
        })
    }

    /// Prevents any further attempt of these copies.
    pub(super) async fn supersede(&mut self, copies: &[Holder]) -> Result<(), sqlx::Error> {
        if copies.is_empty() {
            return Ok(());
        }
        let places = copies.iter().map(|copy| {
            let new = id_of_row(copy.message, &copy.subscriber);
            json!([self.text_of(new), self.text_of(copy.id)])
        });
        let places = Some(Json::from_iter(places).to_string());
        self.change(SQL.statement("take_places").bind(places))
            .await?;
        let ids = Vec::from_iter(copies.iter().map(|copy| copy.id));
        for name in ["drop_superseded", "expire_superseded"] {
            self.change(SQL.statement(name).bind(&*ids)).await?;
        }
        Ok(())
    }

    async fn holders(&mut self, messages: &[Uuid]) -> Result<Vec<Holder>, sqlx::Error> {
        if messages.is_empty() {
            return Ok(Vec::new());
        }
        let rows = self.rows(SQL.statement("holders").bind(messages)).await?;
        let holders = rows.iter().map(|row| {
            Ok(Holder {
                message: row.id(0)?,
                id: row.id(1)?,
                subscriber: row.text(2)?,
                has_no_period: row.flag(3)?,
                is_superseded: row.flag(4)?,
            })
        });
        holders.collect()
    }
}
