//! Dead-letters rows whose topic is not valid. Only plain SQL can write such rows, and no relay would ever claim them.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{Access, Executor, dead_letters::SQL};
use crate::{
    row::{
        route::Queue,
        topic::{self, MAX_TOPIC, Malformed},
    },
    store::{Dialect, Session, retry::retry, row::Columns as _, sql::fill},
};

/// The maximum number of rows that one call dead-letters.
const CHUNK: u64 = 200;

/// The maximum number of characters of a topic that an error quotes.
const QUOTED: usize = 60;

/// MySQL uses no range scan for a `NOT IN` with a thousand values.
const SKIPPED: usize = 900;

impl dyn Session + '_ {
    /// Dead-letters at most one chunk of pending rows whose topic is not valid, and returns their ids and errors. If there are none,
    /// it only reads, with one index descent for each topic. On MySQL, each topic that is not `served` also takes a statement.
    pub(crate) async fn dead_letter_undeliverable(
        &mut self,
        served: &[&str],
    ) -> Result<Vec<(Uuid, String)>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let found = find(&mut db, served).await;
        let ids = db.end(found).await?;
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        retry!(self.patience(), "settle", self.try_dead_letter(&ids))
    }

    async fn try_dead_letter(&mut self, ids: &[Uuid]) -> Result<Vec<(Uuid, String)>, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let dead = dead_letter(&mut tx, ids).await;
        tx.end(dead).await
    }
}

async fn find(db: &mut Executor<'_>, served: &[&str]) -> Result<Vec<Uuid>, sqlx::Error> {
    if db.dialect != Dialect::Mysql {
        let rows = db.rows(SQL.statement("undeliverable").bind(CHUNK)).await?;
        return rows.iter().map(|row| row.id(0)).collect();
    }
    // MySQL's index also holds settled rows, and orders rows by state only within a route.
    let mut ids = Vec::new();
    // A valid topic has no character that would need escaping.
    let valid = served
        .iter()
        .copied()
        .filter(|name| topic::check(name).is_ok());
    let valid = valid.take(SKIPPED).collect::<Vec<_>>().join("', '");
    let mut next = SQL.statement("first_topic").render(&db.outbox, db.dialect);
    while let Some(row) = db.run(next).await?.0.pop() {
        let topic = row.text(0)?;
        // MySQL's comparisons ignore trailing spaces, so relays deliver such rows under the topic without them.
        if topic::check(topic.trim_end_matches(' ')).is_err() {
            for route in db.routes(Some(Queue::published(&topic))).await? {
                let waiting = SQL.statement("undeliverable").bind_route(&route);
                let room = CHUNK - ids.len() as u64;
                for row in db.rows(waiting.bind(room)).await? {
                    ids.push(row.id(0)?);
                }
                if ids.len() as u64 >= CHUNK {
                    return Ok(ids);
                }
            }
        }
        next = SQL
            .statement("next_topic")
            .bind(&*topic)
            .render(&db.outbox, db.dialect);
        next.text = fill(&next.text, "valid", &valid);
    }
    Ok(ids)
}

async fn dead_letter(
    tx: &mut Executor<'_>,
    ids: &[Uuid],
) -> Result<Vec<(Uuid, String)>, sqlx::Error> {
    let mut by_error: BTreeMap<String, Vec<Uuid>> = BTreeMap::new();
    let lock = SQL.statement("lock_undeliverable").bind(ids);
    for row in tx.rows(lock).await? {
        if let Some(error) = error_of(&row.text(1)?) {
            by_error.entry(error).or_default().push(row.id(0)?);
        }
    }
    let mut dead = Vec::new();
    for (error, ids) in by_error {
        let statement = SQL.statement("dead_undeliverable").bind(&*ids);
        tx.change(statement.bind(&*error)).await?;
        dead.extend(ids.into_iter().map(|id| (id, error.clone())));
    }
    Ok(dead)
}

/// Says what is wrong with a topic, if anything. The text is the same for all rows of the topic, so that they count as one reason.
/// It is logged, so the topic is shortened and its control characters are escaped.
fn error_of(topic: &str) -> Option<String> {
    let wrong = match topic::check(topic).err()? {
        Malformed::Empty => "it is empty".to_owned(),
        Malformed::TooLong(bytes) => format!("it has {bytes} bytes"),
        // All bytes before this position are ASCII.
        Malformed::Character(at) => format!("it contains {:?}", topic[at..].chars().next()?),
    };
    let quoted = match topic.char_indices().nth(QUOTED) {
        None => format!("{topic:?}"),
        Some((end, _)) => format!("{:?}...", &topic[..end]),
    };
    Some(format!(
        "the topic {quoted} is not valid: {wrong}, but a topic has 1 to {MAX_TOPIC} lowercase ASCII letters, digits, `-`, `_` or \
         `.`; fix the publisher, and correct this message with `outbox dead redrive ID --set-topic TOPIC`"
    ))
}

#[cfg(test)]
mod tests {
    use super::error_of;

    #[test]
    fn the_error_is_short_and_has_no_control_characters() {
        assert_eq!(error_of("orders.placed"), None);
        for (topic, wrong) in [
            ("py.OrderPlaced", "it contains 'O'"),
            ("", "it is empty"),
            ("a\u{1b}[2J\n\0\u{202e}", r"it contains '\u{1b}'"),
            ("zoë", "it contains 'ë'"),
            (&"é".repeat(5_000), "it has 10000 bytes"),
        ] {
            let error = error_of(topic).expect("not valid");
            assert!(error.contains(wrong) && error.len() < 500, "{error}");
            assert!(!error.contains(|c: char| c.is_control() || c == '\u{202e}'));
        }
    }
}
