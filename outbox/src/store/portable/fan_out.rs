//! Makes the subscribers' copies of messages that the caller has selected and locked.

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed};

use serde_json::{Value as Json, json};
use uuid::Uuid;

use super::{
    Executor,
    copy_keys::Share,
    statement::{File, Statement, Value, sql_file},
    subscriptions::Subscribed,
};
use crate::{
    row::{
        copy_id::id_of_copy,
        fnv::hash_64,
        lane::LaneKey,
        route::{Route, UNNAMED, Variant, lane_column},
    },
    store::{
        Announcement, DbTime, Dialect, OrderedFanOut, OwnSubscribers,
        interface::subscribers::{Fresh, FreshInOrder},
    },
};

pub(super) const SQL: &File = sql_file!("copies");

/// A row to insert for a subscriber.
struct NewRow<'a> {
    original: Uuid,
    id: Uuid,
    subscriber: &'a str,
    /// Whether the row gets the original's dedup key and window.
    has_key: bool,
}

impl Executor<'_> {
    /// Gives each named subscriber a copy of these messages. The original rows move to the unnamed handler if it is subscribed, and
    /// are deleted otherwise, unless they [stay as stubs](super::copy_keys). Returns `None`, and leaves the messages waiting, if the topic
    /// has no subscribers, or has lost some in a restore. Otherwise returns the number of messages, without those that have to wait for a
    /// locked copy.
    pub(in crate::store) async fn fan_out(
        &mut self,
        route: Route<&str>,
        own: &OwnSubscribers,
        messages: &[Fresh],
    ) -> Result<Option<u64>, sqlx::Error> {
        let topic = route.queue.topic;
        let announcement = Announcement::of_copies(topic, route.variant, route.lane_column());
        self.copy_for_all(topic, own, messages, announcement, false)
            .await
    }

    async fn copy_for_all(
        &mut self,
        topic: &str,
        own: &OwnSubscribers,
        messages: &[Fresh],
        announcement: Announcement,
        is_ordered: bool,
    ) -> Result<Option<u64>, sqlx::Error> {
        // The list is read after the messages were selected, so every subscriber that joined before a message was published gets it.
        let list = || SQL.statement("subscribers").bind(topic);
        let rows = self.rows(list()).await?;
        let subscribers = Subscribed::read_all(&rows)?;
        let is_listed = |name: &&str| subscribers.iter().any(|listed| listed.name == *name);
        if !own.names.iter().all(is_listed) {
            // The relay may have registered again since the list was read. Its row then exists, but the list is outdated.
            let is_unsubscribed = match own.relay {
                Some((relay, since)) => {
                    self.part().has_relay(relay, since).await?
                        && self.rows(list()).await?.len() == rows.len()
                }
                None => false,
            };
            if !is_unsubscribed {
                own.are_lost.store(true, Relaxed);
                return Ok(None);
            }
        }
        let Some(as_of) = subscribers.iter().map(|listed| listed.since).max() else {
            return Ok(None);
        };
        let keyed = messages.iter().filter(|(_, has_dedup_key)| *has_dedup_key);
        let keyed: Vec<_> = keyed.map(|(id, _)| *id).collect();
        let keys = self.keys_of(&keyed, is_ordered).await?;
        let mut ids: Vec<_> = messages.iter().map(|(id, _)| *id).collect();
        ids.retain(|id| !keys.is_deferred(*id));

        let count = i32::try_from(subscribers.len()).unwrap_or(i32::MAX);
        let mut copies = Vec::new();
        for Subscribed { name, .. } in &subscribers {
            let subscriber = if name.is_empty() { UNNAMED } else { name };
            let name_hash = hash_64(subscriber);
            for &id in ids.iter().filter(|id| !name.is_empty() || keys.stays(**id)) {
                let share = keys.share(id, subscriber);
                copies.extend((share != Share::Nothing).then(|| NewRow {
                    original: id,
                    id: id_of_copy(id, name_hash),
                    subscriber,
                    has_key: share == Share::WithKey,
                }));
            }
        }
        if !copies.is_empty() {
            let copy = self.copy(&copies, Some((count, as_of)), true);
            self.change(copy).await?;
        }

        let has_unnamed = subscribers.iter().any(|listed| listed.name.is_empty());
        let [mut stubs, mut keyless, mut moved, mut deleted] = [const { Vec::new() }; 4];
        for &id in &ids {
            match keys.share(id, UNNAMED) {
                _ if keys.stays(id) => stubs.push(id),
                Share::WithKey if has_unnamed => moved.push(id),
                Share::WithoutKey if has_unnamed => {
                    keyless.push(id);
                    moved.push(id);
                }
                _ => deleted.push(id),
            }
        }
        // Each original is changed by one of these statements, so they also wake the relays for the copies.
        for (name, originals) in [
            ("to_stub", stubs),
            ("free_dedup_keys", keyless),
            ("to_unnamed", moved),
            ("delete", deleted),
        ] {
            if !originals.is_empty() {
                let change = SQL.statement(name).bind(&*originals);
                self.change(change.bind(count).bind(as_of).announcing(announcement))
                    .await?;
            }
        }
        self.supersede(&keys).await?;
        Ok(Some(ids.len() as u64))
    }

    /// Fans out the next rows of an ordered topic, and moves the rows of blocked keys to their keys' queues instead. Returns the
    /// total number of rows of both kinds.
    pub(in crate::store) async fn fan_out_in_order(
        &mut self,
        fan_out: &OrderedFanOut,
        rows: Vec<FreshInOrder>,
    ) -> Result<u64, sqlx::Error> {
        let mut fresh = Vec::new();
        let mut blocked = BTreeMap::<LaneKey, Vec<Uuid>>::new();
        for (message, key) in rows {
            let key = LaneKey::of(key.as_deref());
            if fan_out.blocked.contains(&key) {
                blocked.entry(key).or_default().push(message.0)
            } else {
                fresh.push(message)
            }
        }
        let mut messages = 0;
        for (key, ids) in blocked {
            let block = SQL.statement("block").bind(&*ids);
            let block = block.bind(lane_column(Some(key.lane()))).bind(key.column());
            self.change(block).await?;
            messages += ids.len() as u64;
        }
        if !fresh.is_empty() {
            let topic = fan_out.next.queue.topic;
            let lane = match &*fan_out.next.scans {
                [scan] => lane_column(Some(scan.number)),
                _ => Announcement::ANY_LANE,
            };
            let announcement = Announcement::of_copies(topic, Variant::FIRST, lane);
            let fanned_out = self
                .copy_for_all(topic, &fan_out.own, &fresh, announcement, true)
                .await?;
            messages += fanned_out.unwrap_or_default();
        }
        Ok(messages)
    }

    /// Gives a subscriber new copies of these rows, except for erased ones. Returns the number of copies.
    pub(super) async fn replay(
        &mut self,
        ids: &[Uuid],
        subscriber: &str,
        in_order: bool,
    ) -> Result<u64, sqlx::Error> {
        // The subscriber may have had the message before, and must not recognize the replay as a duplicate.
        let copies = ids.iter().map(|id| NewRow {
            original: *id,
            id: Uuid::from_u64_pair(id.as_u64_pair().0, Uuid::new_v4().as_u64_pair().1),
            subscriber,
            has_key: false,
        });
        let copy = self.copy(&Vec::from_iter(copies), None, in_order);
        self.change(copy).await
    }

    /// Builds the INSERT. `fan_out` holds the values of the columns `copies` and `subscribers_as_of`, and is `None` for a replay.
    fn copy(
        &self,
        rows: &[NewRow<'_>],
        fan_out: Option<(i32, DbTime)>,
        keeps_due_time: bool,
    ) -> Statement {
        let (count, as_of) = fan_out.unzip();
        let copy = SQL.statement("copy").bind(Value::Int(count)).bind(as_of);
        if self.dialect == Dialect::Postgres {
            let subscribers = rows.iter().map(|row| row.subscriber.to_owned());
            return copy
                .bind(Value::Ids(
                    rows.iter().map(|row| row.original).collect::<Vec<_>>(),
                ))
                .bind(Value::Ids(
                    rows.iter().map(|row| row.id).collect::<Vec<_>>(),
                ))
                .bind(Value::Texts(subscribers.collect::<Vec<_>>()))
                .bind(keeps_due_time)
                .bind(Value::Bools(rows.iter().map(|row| row.has_key).collect()));
        }
        let rows = rows.iter().map(|row| {
            json!([
                self.text_of(row.original),
                self.text_of(row.id),
                row.subscriber,
                u8::from(row.has_key)
            ])
        });
        copy.bind(Some(Json::from_iter(rows).to_string()))
            .bind(keeps_due_time)
    }

    /// Formats an id for a parameter in JSON.
    pub(super) fn text_of(&self, id: Uuid) -> String {
        match self.dialect {
            Dialect::Mysql => id.simple().to_string(),
            Dialect::Postgres | Dialect::Sqlite => id.to_string(),
        }
    }
}
