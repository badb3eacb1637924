//! Order groups: finds the messages that a key has in the other topics of a group.
//!
//! Keys are not indexed. The search reads the places in which a key's rows can be: its lane, its own queue, and the rows that have no
//! lane yet. Rows move between these places, and from the published messages to the subscribers, so one statement reads them all.

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use serde_json::{Value as Json, json};
use uuid::Uuid;

use super::{
    Executor,
    statement::{File, sql_file},
    story::MessageRow,
    topics,
};
use crate::{
    row::{
        lane::LaneKey,
        route::{Queue, UNNAMED, lane_column},
    },
    store::{DbTime, Dialect, Session, row::Columns},
};

const SQL: &File = sql_file!("groups");

/// On MySQL, the number of variants that are searched from the lowest upwards, and from the highest downwards.
const VARIANTS: i64 = 64;

/// A row's place in the order: `available_at`, `seq` and `id`.
pub(crate) type Position = (DbTime, i64, Uuid);

/// The first message of a key that is not delivered yet.
#[derive(Debug, Clone)]
pub(crate) struct Earlier {
    pub(crate) key: String,
    pub(crate) position: Position,
    pub(crate) queue: Queue<String>,
    /// It is a dead letter that blocks its key.
    pub(crate) is_dead: bool,
    pub(crate) is_paused: bool,
    /// The time until it is attempted again, which is zero unless it blocks its key.
    pub(crate) retry_in: Duration,
}

impl Earlier {
    /// Reads the columns in the order of the fields.
    fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        let seq = row.maybe_big(2)?.unwrap_or_default();
        Ok(Self {
            key: row.text(0)?,
            position: (row.time(1)?, seq, row.id(3)?),
            queue: row.queue(4)?,
            is_dead: row.flag(6)?,
            is_paused: row.flag(7)?,
            retry_in: row.maybe_age(8)?.unwrap_or_default(),
        })
    }

    pub(crate) fn id(&self) -> Uuid {
        self.position.2
    }
}

impl dyn Session + '_ {
    /// Returns the message in another topic of its group for which this row has to wait, if there is one.
    pub(crate) async fn predecessor_of(
        &mut self,
        row: &MessageRow,
    ) -> Result<Option<Earlier>, sqlx::Error> {
        let queues = self.group_queues(row.route.queue.borrowed()).await?;
        let key = row.key.as_deref().unwrap_or_default();
        let mut earlier = self.earlier(&queues, &[key], row.due_at).await?.pop();
        if let Some(tied) = earlier.take_if(|earlier| earlier.position.0 == row.due_at) {
            let own = [row.route.queue.clone()];
            let first = self.earlier(&own, &[key], row.due_at).await?.pop();
            earlier = first
                .filter(|first| tied.position < first.position)
                .map(|_| tied);
        }
        Ok(earlier)
    }
}

impl Executor<'_> {
    /// Lists the queues in which the reader of `queue` has messages of the other topics of its group. They include published messages
    /// that still wait for their fan-out.
    pub(in crate::store) async fn group_queues(
        mut self,
        queue: Queue<&str>,
    ) -> Result<Vec<Queue<String>>, sqlx::Error> {
        let queues = async {
            let name = queue.name().unwrap_or_default();
            let mut queues = Vec::new();
            let all = self.all_subscribers().await?;
            for row in self
                .rows(topics::SQL.statement("members").bind(queue.topic))
                .await?
            {
                let topic = row.text(0)?;
                let subscribers: Vec<_> =
                    all.iter().filter(|listed| listed.topic == topic).collect();
                let is_only_handler = name.is_empty() && subscribers.is_empty();
                if is_only_handler || subscribers.iter().any(|listed| listed.name == name) {
                    let own = if name.is_empty() { UNNAMED } else { name };
                    queues.extend(["", own].map(|subscriber| Queue {
                        topic: topic.clone(),
                        subscriber: subscriber.to_owned(),
                    }));
                }
            }
            Ok(queues)
        }
        .await;
        self.end(queues).await
    }

    pub(in crate::store) async fn earlier(
        &mut self,
        queues: &[Queue<String>],
        keys: &[&str],
        until: DbTime,
    ) -> Result<Vec<Earlier>, sqlx::Error> {
        // MySQL cannot hash a list of keys. It searches a text for each row, which has only the keys that can be in that place.
        let is_mysql = self.dialect == Dialect::Mysql;
        let mut places = BTreeMap::<(i16, i64), String>::new();
        for key in keys {
            let hash = LaneKey::of(Some(key));
            let lane = lane_column(Some(hash.lane()));
            for place in [(0, 0), (lane, 0), (lane, hash.column())] {
                let listed = places.entry(place).or_insert_with(|| ",".to_owned());
                if is_mysql {
                    for byte in key.bytes() {
                        let _ = write!(listed, "{byte:02X}");
                    }
                    listed.push(',');
                }
            }
        }
        let places = queues.iter().flat_map(|queue| {
            let of_queue = places.iter();
            of_queue.map(|((lane, hash), keys)| {
                json!([queue.topic, queue.subscriber, lane, hash, keys])
            })
        });
        let places = Json::from_iter(places).to_string();
        let listed = if is_mysql {
            self.variants_in(&places).await?
        } else {
            json!(keys)
        };
        let earlier = SQL.statement("earlier").bind(&*places);
        let rows = self
            .rows(earlier.bind(&*listed.to_string()).bind(until))
            .await?;
        rows.iter().map(Earlier::read).collect()
    }

    /// On MySQL, lists `[version, sealed]` from the lowest to the highest that has rows in any of these places. A row keeps both when
    /// it moves.
    pub(super) async fn variants_in(&mut self, places: &str) -> Result<Json, sqlx::Error> {
        let row = super::one(self.rows(SQL.statement("variants").bind(places)).await?)?;
        let (lowest, highest) = row.maybe_big(0)?.zip(row.maybe_big(1)?).unwrap_or_default();
        let middle = highest.min(lowest + VARIANTS);
        let packed = (lowest..=middle).chain((middle + 1).max(highest - VARIANTS)..=highest);
        Ok(packed
            .map(|packed| json!([packed / 2, packed % 2]))
            .collect())
    }
}
