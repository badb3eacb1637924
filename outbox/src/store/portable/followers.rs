//! Followers: messages from `replace` that wait for the call of the message that they have superseded.
//!
//! A follower has that message's id in `follows`, and looks like a row that has had no attempt, and whose lease expires when it is due. So
//! claims miss it without a further condition, and the reclaim finds it. While the earlier message is in flight, the reclaim puts the
//! follower off. Its wait grows with its age up to a second, so a short call costs little time, and a long one few statements.

use uuid::Uuid;

use super::{
    Executor,
    statement::{File, sql_file},
};
use crate::store::row::Columns as _;

const SQL: &File = sql_file!("followers");

/// The followers among the rows of a reclaim.
#[derive(Debug, Default)]
pub(in crate::store) struct Followers {
    /// Those that start now.
    pub(in crate::store) ready: Vec<Uuid>,
    pub(in crate::store) put_off: Vec<Uuid>,
}

impl Executor<'_> {
    /// Finds the followers among these locked rows, and puts off those that cannot start.
    pub(in crate::store) async fn sort_followers(
        &mut self,
        ids: &[Uuid],
    ) -> Result<Followers, sqlx::Error> {
        let (mut ready, mut put_off) = (Vec::new(), Vec::new());
        for row in self.rows(SQL.statement("describe").bind(ids)).await? {
            if row.flag(1)? {
                put_off.push(row.id(0)?);
            } else {
                ready.push(row.id(0)?);
            }
        }
        if !put_off.is_empty() {
            self.change(SQL.statement("put_off").bind(&*put_off))
                .await?;
        }
        Ok(Followers { ready, put_off })
    }
}
