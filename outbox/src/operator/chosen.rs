//! Filters for dead letters (topic, key, error and age), and pagination.

use std::{fmt, str::FromStr, time::Duration};

use crate::{
    Error,
    operator::DeadLetters,
    store::{Cursor, DbTime, DeadLetter, Discarded},
};

/// A position in the list of dead letters or of discarded messages, for [`DeadLetters::after`]. It stays the same when its message
/// changes. `Display` and `FromStr` convert it to and from text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLettersCursor(Cursor);

/// The year 10000 in microseconds. Databases reject later times.
const END_OF_TIME: i64 = 253_402_300_800_000_000;

/// Filters. A dead letter must match every filter that you set. Without filters, all dead letters are selected.
impl DeadLetters {
    /// Selects only dead letters of this topic, including the copies for all its subscribers. To select one subscriber, pass a name
    /// such as `orders.placed@mailer`. The topic does not have to be valid, because plain SQL can insert any topic.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let letters = outbox.dead_letters(pool).topic("orders.placed").list().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.filter.topic = Some(topic.into());
        self
    }

    /// Selects only dead letters with this key.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let of_customer_7 = outbox.dead_letters(pool).topic("orders.placed").key("7").list().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.filter.key = Some(key.into());
        self
    }

    /// Selects only dead letters whose last error contains this exact text. If the text is one of the
    /// [`reasons`](Self::reasons) and contains `<id>` or `<n>`, it selects the dead letters with that reason.
    ///
    /// A bulk change refuses an empty text.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.dead_letters(pool).error_contains("timeout").redrive_all().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn error_contains(mut self, text: impl Into<String>) -> Self {
        self.filter.error = Some(text.into());
        self
    }

    /// Selects only dead letters whose whole last error equals this one. The placeholders `<id>` and `<n>` match any id or number.
    ///
    /// Together with [`topic`](Self::topic), it selects exactly one of the [`reasons`](Self::reasons). The topic then does not
    /// include its subscribers, whose reasons are listed separately.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let letters = outbox::Outbox::default().dead_letters(pool).topic("orders.placed");
    /// letters.with_reason("order <id> was not found").redrive_all().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_reason(mut self, error: impl Into<String>) -> Self {
        self.filter.reason = Some(error.into());
        self
    }

    /// Makes [`error_contains`](Self::error_contains), [`with_reason`](Self::with_reason) and [`reasons`](Self::reasons) ignore each
    /// error's [detail](crate::HandlerError::detail), which can quote the payload. Use it for readers who may not see payloads, and
    /// show them a dead letter's errors through [`Failure::without_detail`](crate::operator::Failure::without_detail).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let reasons = outbox::Outbox::default().dead_letters(pool).ignore_details().reasons().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn ignore_details(mut self) -> Self {
        self.filter.hides_details = true;
        self
    }

    /// Selects only messages that were dead-lettered at least `age` ago, by the database's clock.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let old = outbox::Outbox::default().dead_letters(pool).older_than(Duration::from_hours(90 * 24));
    /// old.discard_all("out of date").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn older_than(mut self, age: Duration) -> Self {
        self.older_than = Some(age);
        self
    }

    /// Selects only messages that were dead-lettered within the last `age`, by the database's clock.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let of_last_hour = outbox.dead_letters(pool).younger_than(Duration::from_hours(1)).list().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn younger_than(mut self, age: Duration) -> Self {
        self.younger_than = Some(age);
        self
    }

    /// Limits the number of entries that [`list`](Self::list) and [`discarded`](Self::discarded) return (default: 100), and the
    /// number of messages that [`redrive_all`](Self::redrive_all) and [`discard_all`](Self::discard_all) change (default: no
    /// limit).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let latest = outbox.dead_letters(pool).limit(20).list().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn limit(mut self, limit: u32) -> Self {
        self.limit = Some(limit);
        self
    }

    /// Continues the list after this dead letter or [cursor](DeadLettersCursor). Pass the last entry of a page to get the next page.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let mut page = outbox.dead_letters(pool).list().await?;
    /// while let Some(last) = page.last() {
    ///     println!("{} dead letters, ending with {}", page.len(), last.id);
    ///     page = outbox.dead_letters(pool).after(last).list().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn after(mut self, last: impl Into<DeadLettersCursor>) -> Self {
        self.after = Some(last.into().0);
        self
    }

    /// Like [`after`](Self::after), but for the pages of [`discarded`](Self::discarded).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let mut page = outbox.dead_letters(pool).discarded().await?;
    /// while let Some(last) = page.last() {
    ///     println!("{} discarded messages", page.len());
    ///     page = outbox.dead_letters(pool).after_discarded(last).discarded().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn after_discarded(self, last: &Discarded) -> Self {
        self.after(last)
    }
}

impl From<&DeadLetter> for DeadLettersCursor {
    fn from(letter: &DeadLetter) -> Self {
        Self(Cursor {
            at: letter.died_at.into(),
            id: letter.id,
        })
    }
}

impl From<&Discarded> for DeadLettersCursor {
    fn from(record: &Discarded) -> Self {
        Self(Cursor {
            at: record.discarded_at.into(),
            id: record.letter.id,
        })
    }
}

impl fmt::Display for DeadLettersCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0.at.micros(), self.0.id.simple())
    }
}

impl FromStr for DeadLettersCursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = || {
            let (micros, id) = text.split_once('.')?;
            let micros = micros
                .parse()
                .ok()
                .filter(|micros| (0..END_OF_TIME).contains(micros));
            Some(Self(Cursor {
                at: DbTime::from_micros(micros?),
                id: id.parse().ok()?,
            }))
        };
        parse().ok_or_else(|| {
            Error::config("the cursor of the dead letters is not valid; use the cursor that came with the previous page")
        })
    }
}
