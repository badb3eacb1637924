//! What a fan-out does with dedup keys.
//!
//! If a key has a period or comes from `replace`, the published row stays in place as a *stub*: it counts as delivered, loses its contents,
//! and keeps the key. So every publisher meets the key in the unique index, whatever its language or isolation level, and the fan-out does
//! not touch that index. The copies get no key. A message from `replace` names the stub that it has replaced in its column `follows`, and
//! its fan-out supersedes that message's copies.
//!
//! Any other key has to be free after the fan-out, so it leaves no stub. A copy carries such a key, for `cancel`, unless an earlier copy of
//! its subscriber has it. That earlier copy keeps a message from its subscriber, unless the new key has a period of zero or comes from
//! `replace`. Version 0.2 has also stored keys with a period on copies.
//!
//! A handler that settles its copy in its own transaction keeps the row locked. Waiting to supersede it would stop the fan-out of every
//! topic, so that one message is left for a later fan-out. In an ordered topic it cannot be overtaken, so it supersedes only the others.

use std::collections::{HashMap, HashSet};

use serde_json::{Value as Json, json};
use uuid::Uuid;

use super::{Executor, fan_out::SQL};
use crate::{
    row::copy_id::id_for,
    store::{interface::publish::REPLACES, row::Columns as _},
};

/// The dedup keys of the messages of one fan-out.
#[derive(Debug, Default)]
pub(super) struct Keys {
    of: HashMap<Uuid, Key>,
    /// The messages that must not be fanned out now.
    deferred: HashSet<Uuid>,
    superseded: Vec<Superseded>,
}

#[derive(Debug)]
struct Key {
    leaves_stub: bool,
    /// Whether the key has a period of zero or comes from `replace`.
    ignores_earlier_copies: bool,
    /// For each subscriber that has an earlier copy with the key, whether that copy is neither dead nor past its period.
    earlier_copies: HashMap<String, bool>,
}

/// An earlier copy that gets no further attempt.
#[derive(Debug)]
struct Superseded {
    id: Uuid,
    subscriber: String,
    /// The message that supersedes it.
    by: Uuid,
    /// The copy whose call has to end first: this one, or the one that it waits for.
    running: Option<Uuid>,
}

/// What a subscriber gets of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Share {
    /// A copy with the message's dedup key and window, if it has them.
    WithKey,
    WithoutKey,
    Nothing,
}

impl Keys {
    pub(super) fn is_deferred(&self, message: Uuid) -> bool {
        self.deferred.contains(&message)
    }

    /// Whether the published row stays as a stub.
    pub(super) fn stays(&self, message: Uuid) -> bool {
        self.of.get(&message).is_some_and(|key| key.leaves_stub)
    }

    pub(super) fn share(&self, message: Uuid, subscriber: &str) -> Share {
        let Some(key) = self.of.get(&message) else {
            return Share::WithKey;
        };
        match key.earlier_copies.get(subscriber) {
            Some(true) if !key.ignores_earlier_copies => Share::Nothing,
            None if !key.leaves_stub => Share::WithKey,
            _ => Share::WithoutKey,
        }
    }
}

impl Executor<'_> {
    /// Reads the dedup keys of these messages, and locks the copies that they supersede.
    pub(super) async fn keys_of(
        &mut self,
        messages: &[Uuid],
        is_ordered: bool,
    ) -> Result<Keys, sqlx::Error> {
        let mut keys = Keys::default();
        if messages.is_empty() {
            return Ok(keys);
        }
        let mut successors = HashMap::new();
        for row in self.rows(SQL.statement("keys").bind(messages)).await? {
            let message = row.id(0)?;
            let mark = row.maybe_big(1)?;
            let replaces = mark >= Some(REPLACES.into());
            let key = keys.of.entry(message).or_insert(Key {
                leaves_stub: row.flag(2)? && (replaces || row.flag(3)?),
                ignores_earlier_copies: mark.is_some(),
                earlier_copies: HashMap::new(),
            });
            successors.extend(row.maybe_id(4)?.map(|earlier| (earlier, message)));
            if let Some(copy) = row.maybe_id(5)? {
                key.earlier_copies.insert(row.text(6)?, !row.flag(7)?);
                if replaces {
                    keys.superseded.push(Superseded {
                        id: copy,
                        subscriber: row.text(6)?,
                        by: message,
                        running: None,
                    });
                }
            }
        }
        if !successors.is_empty() {
            let earlier = Vec::from_iter(successors.keys().copied());
            let copies = SQL.statement("undelivered_copies").bind(&*earlier);
            for row in self.rows(copies).await? {
                keys.superseded.push(Superseded {
                    id: row.id(0)?,
                    subscriber: row.text(1)?,
                    by: successors[&row.id(2)?],
                    running: None,
                });
            }
        }
        self.lock_superseded(&mut keys, is_ordered).await?;
        Ok(keys)
    }

    async fn lock_superseded(
        &mut self,
        keys: &mut Keys,
        is_ordered: bool,
    ) -> Result<(), sqlx::Error> {
        if keys.superseded.is_empty() {
            return Ok(());
        }
        let ids = Vec::from_iter(keys.superseded.iter().map(|copy| copy.id));
        let mut locked = HashMap::new();
        let lock = SQL.statement("lock_superseded").bind(&*ids);
        for row in self.rows(lock).await? {
            locked.insert(row.id(0)?, row.maybe_id(1)?);
        }
        for copy in &mut keys.superseded {
            match locked.get(&copy.id) {
                Some(running) => copy.running = *running,
                None if is_ordered => {}
                None => _ = keys.deferred.insert(copy.by),
            }
        }
        keys.superseded
            .retain(|copy| locked.contains_key(&copy.id) && !keys.deferred.contains(&copy.by));
        Ok(())
    }

    /// Prevents any further attempt of the superseded copies, and makes the new ones [wait](super::followers) for their calls.
    pub(super) async fn supersede(&mut self, keys: &Keys) -> Result<(), sqlx::Error> {
        if keys.superseded.is_empty() {
            return Ok(());
        }
        for (name, earlier) in [
            (
                "take_places",
                (|copy| Some(copy.id)) as fn(&Superseded) -> _,
            ),
            ("follow", |copy| copy.running),
        ] {
            let pairs = keys.superseded.iter().filter_map(|copy| {
                let new = id_for(copy.by, &copy.subscriber);
                Some(json!([self.text_of(new), self.text_of(earlier(copy)?)]))
            });
            let pairs = Vec::from_iter(pairs);
            if !pairs.is_empty() {
                let pairs = Some(Json::from(pairs).to_string());
                self.change(SQL.statement(name).bind(pairs)).await?;
            }
        }
        let ids = Vec::from_iter(keys.superseded.iter().map(|copy| copy.id));
        for name in ["drop_superseded", "expire_superseded"] {
            self.change(SQL.statement(name).bind(&*ids)).await?;
        }
        Ok(())
    }
}
