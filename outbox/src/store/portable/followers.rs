//! Followers: messages from `replace` that wait for the call of the message that they have superseded.
//!
//! A follower has that message's id in `follows`, and looks like a row whose lease has expired before its first attempt. So claims miss it
//! without a further condition, and the reclaim finds it. While the earlier message is in flight, the reclaim puts the follower off. Its
//! wait grows with its age up to a second, so a short call costs little time, and a long one few statements.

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
    /// Finds the followers among these locked rows, and puts off those that cannot start. If only its due time keeps a follower from
    /// starting, it becomes an ordinary delayed row.
    pub(in crate::store) async fn sort_followers(
        &mut self,
        ids: &[Uuid],
    ) -> Result<Followers, sqlx::Error> {
        let [mut waiting, mut delayed, mut ready] = [const { Vec::new() }; 3];
        for row in self.rows(SQL.statement("describe").bind(ids)).await? {
            match (row.flag(1)?, row.flag(2)?) {
                (true, _) => waiting.push(row.id(0)?),
                (false, true) => delayed.push(row.id(0)?),
                (false, false) => ready.push(row.id(0)?),
            }
        }
        for (name, ids) in [("put_off", &waiting), ("release", &delayed)] {
            if !ids.is_empty() {
                self.change(SQL.statement(name).bind(&**ids)).await?;
            }
        }
        Ok(Followers {
            ready,
            put_off: [waiting, delayed].concat(),
        })
    }
}
