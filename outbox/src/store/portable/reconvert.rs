//! Redrives the dead letters that hold a broker's record instead of a message.
//!
//! Only the source's relay has the settings to convert such a record. So a redrive just marks the row, which stays dead and keeps
//! blocking its key. The relay then changes the row in place, which preserves its position in the order. It does the same for
//! the *followers*, the records that wait behind the dead letter, which would otherwise die and need a redrive one after another.

use std::time::Instant;

use uuid::Uuid;

use super::{
    Access, Executor,
    dead_letters::{self, Action},
    receive::ReceivedRow,
    received_ids::{CONFLICT, Novelty},
    sources,
    statement::{File, sql_file},
};
use crate::{
    decode::{UNREADABLE, is_record},
    row::route::{Route, UNROUTED},
    seal::Sealer,
    store::{
        Session,
        retry::retry,
        row::{Columns as _, Row},
    },
};

const SQL: &File = sql_file!("reconvert");

const REQUESTED: &str = "redriven; the record waits for a relay of its source to convert it again";

/// A dead letter whose conversion was requested, or one of its followers.
pub(crate) struct DeadRecord {
    pub(crate) route: Route<String>,
    pub(crate) payload: String,
    key: Option<String>,
    source_id: Option<String>,
    message_id: Option<Uuid>,
}

/// What the source's current settings make of a [`DeadRecord`].
pub(crate) enum Conversion {
    Message(Box<ReceivedRow>),
    Ignored,
    /// The row stays dead, with this error.
    Failed(String),
    /// The payload is an ordinary message.
    Unchanged,
}

/// How a source converts its stored records.
pub(crate) struct Reconversion<'a> {
    pub(crate) source: &'a str,
    pub(crate) seal: Option<&'a Sealer>,
    pub(crate) convert: &'a (dyn Fn(&DeadRecord) -> Conversion + Sync),
    /// No follower is converted after this time. The first of the remaining ones becomes the next dead letter.
    pub(crate) until: Instant,
}

impl dyn Session + '_ {
    /// Lists the marked dead letters of a source, in the order in which their records were stored.
    pub(crate) async fn requested_conversions(
        &mut self,
        source: &str,
        topics: &[&str],
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let mut rows = Vec::new();
        for topic in topics {
            let db = self.executor(Access::Read).await?;
            rows.extend(
                db.only(SQL.statement("requested").bind(source).bind(*topic))
                    .await?,
            );
        }
        in_order(&rows)
    }

    /// Converts a dead letter and its followers in one transaction, unless another relay or an operator has changed it first.
    pub(crate) async fn reconvert(
        &mut self,
        id: Uuid,
        how: &Reconversion<'_>,
    ) -> Result<(), sqlx::Error> {
        retry!(self.patience(), "receive", async {
            let mut tx = self.executor(Access::Transaction).await?;
            let converted = tx.reconvert(id, how).await;
            tx.end(converted).await
        })
    }
}

/// Sorts by due time, and then by the id that the record got when it was stored.
fn in_order(rows: &[Row]) -> Result<Vec<Uuid>, sqlx::Error> {
    let places = rows
        .iter()
        .map(|row| Ok::<_, sqlx::Error>((row.time(0)?, row.maybe_id(1)?, row.id(2)?)));
    let mut places = places.collect::<Result<Vec<_>, _>>()?;
    places.sort();
    Ok(places.into_iter().map(|(.., id)| id).collect())
}

impl Executor<'_> {
    /// Marks those of these dead letters that hold a record, and removes them from the list. Returns their number.
    pub(super) async fn request_conversions(
        &mut self,
        ids: &mut Vec<Uuid>,
    ) -> Result<u64, sqlx::Error> {
        let mut records = Vec::new();
        for row in self.rows(SQL.statement("candidates").bind(&**ids)).await? {
            let topic = row.text(1)?;
            let is_sealed = row.flag(2)?;
            let is_marked = row.flag(4)?;
            // An operator has no key to look into a sealed payload.
            let holds_record = if is_sealed {
                is_marked || topic == UNROUTED || row.text(5)?.contains(UNREADABLE)
            } else {
                is_record(&row.text(3)?)
            };
            if holds_record {
                records.push(row.id(0)?);
            }
        }
        if records.is_empty() {
            return Ok(0);
        }
        ids.retain(|id| !records.contains(id));
        self.change(
            SQL.statement("mark")
                .bind(&*records)
                .bind(REQUESTED)
                .bind(true)
                .bind(None::<&str>),
        )
        .await
    }

    async fn reconvert(&mut self, id: Uuid, how: &Reconversion<'_>) -> Result<(), sqlx::Error> {
        self.rows(sources::SQL.statement("lock").bind(how.source))
            .await?;
        let Some(route) = self
            .convert_row(id, false, how)
            .await?
            .filter(|route| route.blocked_key.is_some())
        else {
            return Ok(());
        };
        let followers = SQL
            .statement("followers")
            .bind(how.source)
            .bind_queue(&route.queue)
            .bind(route.lane_column())
            .bind(route.blocked_key_column())
            .bind("{\"outbox-record\"%");
        for id in in_order(&self.rows(followers).await?)? {
            if Instant::now() >= how.until || self.convert_row(id, true, how).await?.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Returns the route that the row had, unless the row is still unreadable or no longer waits for its conversion.
    async fn convert_row(
        &mut self,
        id: Uuid,
        is_follower: bool,
        how: &Reconversion<'_>,
    ) -> Result<Option<Route<String>>, sqlx::Error> {
        let Some(row) = self
            .rows(SQL.statement("lock").bind(id).bind(is_follower))
            .await?
            .pop()
        else {
            return Ok(None);
        };
        let dead = DeadRecord {
            route: row.route(0)?,
            key: row.maybe_text(7)?,
            payload: row.text(8)?,
            source_id: row.maybe_text(9)?,
            message_id: row.maybe_id(10)?,
        };
        let ids = &[id][..];
        // These two match only dead letters, so they leave a follower as it is.
        let redrive = Action::redrive(ids, false);
        let keep_dead = |error: &str, without_detail: Option<&str>| {
            let mark = SQL.statement("mark").bind(ids).bind(error);
            mark.bind(false).bind(without_detail)
        };
        let delete = SQL.statement("delete").bind(id);
        let last = match (how.convert)(&dead) {
            // The reason can quote the record.
            Conversion::Failed(error) => {
                self.change(keep_dead(&error, Some(UNREADABLE))).await?;
                return Ok(None);
            }
            Conversion::Ignored => delete,
            Conversion::Unchanged => redrive,
            Conversion::Message(mut row) => {
                row.earlier_id.clone_from(&dead.source_id);
                let novelty = self.remember_ids(how.source, &[&row], how.seal).await?[0];
                if novelty != Novelty::Repeat {
                    self.replace_record(id, &dead, &row, novelty == Novelty::New)
                        .await?;
                }
                match novelty {
                    Novelty::New => redrive,
                    Novelty::Conflict if is_follower => dead_letters::SQL
                        .statement("give_up")
                        .bind(ids)
                        .bind(CONFLICT),
                    Novelty::Conflict => keep_dead(CONFLICT, None),
                    Novelty::Repeat => delete,
                }
            }
        };
        self.change(last).await?;
        Ok(Some(dead.route))
    }

    async fn replace_record(
        &mut self,
        id: Uuid,
        dead: &DeadRecord,
        row: &ReceivedRow,
        may_block: bool,
    ) -> Result<(), sqlx::Error> {
        self.check_packet(row.bytes()).await?;
        let route = &dead.route;
        let stays = may_block
            && route.queue.topic == row.topic
            && dead.key == row.key
            && route.lane_column() == row.lane;
        let replace = SQL
            .statement("replace")
            .bind(id)
            .bind(row.topic)
            .bind(row.lane)
            .bind(if stays { route.blocked_key_column() } else { 0 })
            .bind(row.version)
            .bind(row.sealed != 0)
            .bind(row.share)
            .bind(row.key.as_deref())
            .bind(&*row.payload)
            .bind(row.headers.as_deref())
            .bind(row.source_id.as_deref());
        if let Some(message) = dead.message_id.filter(|_| row.source_id != dead.source_id) {
            self.change(
                SQL.statement("share_id")
                    .bind(message)
                    .bind(row.source_id.as_deref()),
            )
            .await?;
        }
        self.change(replace).await.map(drop)
    }
}
