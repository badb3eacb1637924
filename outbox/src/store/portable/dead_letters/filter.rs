//! Selects dead letters, and chooses the index in which to look for them.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::{
    super::{
        Executor,
        statement::{Statement, Value},
    },
    SQL, of_topic,
    reasons::{has_placeholders, has_reason, literal_parts},
};
use crate::{
    row::route::Queue,
    store::{DbTime, DeadReason, Dialect, row::Columns},
};

/// A topic with at most this many dead letters is searched by their ids. Each statement then reads and sorts all of them.
const FEW: u64 = 2_000;

/// Selects dead letters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Filter {
    pub(crate) topic: Option<String>,
    pub(crate) key: Option<String>,
    /// Part of the last error's text, or a whole reason that contains placeholders.
    pub(crate) error: Option<String>,
    /// The whole last error, apart from placeholders. With a reason, `topic` does not include the topic's subscribers.
    pub(crate) reason: Option<String>,
    /// Only messages dead-lettered at or before this time.
    pub(crate) until: Option<DbTime>,
    /// Only messages dead-lettered at or after this time.
    pub(crate) since: Option<DbTime>,
    pub(crate) skips_erased: bool,
    /// Whether `error`, `reason` and the grouping by reason see each error without its detail.
    pub(crate) hides_details: bool,
}

impl Filter {
    /// Whether the statements only preselect rows, which `accepts` must then check.
    pub(super) fn is_by_reason(&self) -> bool {
        self.reason.is_some()
            || self
                .error
                .as_deref()
                .is_some_and(|text| self.hides_details || has_placeholders(text))
    }

    /// Whether a row of the statement `list` or `sweep` matches.
    pub(super) fn accepts(&self, row: &impl Columns) -> Result<bool, sqlx::Error> {
        if !self.is_by_reason() {
            return Ok(true);
        }
        let DeadReason { topic, error, .. } = DeadReason::of_listed(row, self.hides_details)?;
        let error = error.unwrap_or_default();
        let has_text = |text: &str| error.contains(text) || has_reason(&error, text);
        let has_topic = self.topic.as_deref().is_none_or(|name| name == topic);
        let is_in_group = |reason: &str| has_topic && has_reason(&error, reason);
        Ok(self.error.as_deref().is_none_or(has_text)
            && self.reason.as_deref().is_none_or(is_in_group))
    }
}

/// A filter, and where its statements look.
///
/// Only the index of all dead letters is sorted by time, so a topic's few letters would be found behind those of every other topic.
pub(super) struct Search<'f> {
    pub(super) filter: &'f Filter,
    /// All dead letters of the filter's topic, if it has few.
    ids: Option<Vec<Uuid>>,
}

impl<'f> Search<'f> {
    pub(super) fn by_time(filter: &'f Filter) -> Self {
        Self { filter, ids: None }
    }

    pub(super) async fn prepare(
        db: &mut Executor<'_>,
        filter: &'f Filter,
    ) -> Result<Self, sqlx::Error> {
        let Some(name) = filter.topic.as_deref().filter(|name| name.is_ascii()) else {
            return Ok(Self::by_time(filter));
        };
        // See `of_topic` for why both count.
        let topics = [name, Queue::parse(name).topic];
        let mut statements = Vec::new();
        if db.dialect == Dialect::Mysql {
            for topic in BTreeSet::from(topics) {
                let ranges = db.ranges(Some(topic)).await?;
                statements.extend(
                    ranges
                        .iter()
                        .map(|range| range.statement(SQL, ["of_route", "of_range"])),
                );
            }
        } else {
            statements.push(SQL.statement("of_topics").bind(topics[0]).bind(topics[1]));
        }
        // A row can move to another route between two statements.
        let mut ids = BTreeSet::new();
        for statement in statements {
            for row in db.rows(statement.bind(FEW + 1)).await? {
                ids.insert(row.id(0)?);
            }
            if ids.len() as u64 > FEW {
                return Ok(Self::by_time(filter));
            }
        }
        Ok(Self {
            filter,
            ids: Some(ids.into_iter().collect()),
        })
    }

    /// The statement of this name, with its first nine parameters.
    pub(super) fn statement(&self, name: &'static str) -> Statement {
        let filter = self.filter;
        // The database looks for the longest text that every match must contain.
        let texts = filter.error.iter().chain(&filter.reason);
        let literal = texts
            .flat_map(|text| literal_parts(text))
            .max_by_key(|part| part.len());
        let letters = if self.ids.is_some() {
            "by_id"
        } else {
            "by_time"
        };
        of_topic(
            SQL.statement(name).with_part("letters", letters),
            filter.topic.as_deref(),
        )
        .bind(filter.key.as_deref())
        .bind(literal)
        .bind(filter.until)
        .bind(Value::Since(filter.since))
        .bind(filter.skips_erased)
        .bind(self.ids.as_deref().unwrap_or_default())
    }
}
