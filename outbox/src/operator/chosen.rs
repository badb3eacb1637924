//! Filters for dead letters (topic, key, error and age), and pagination.

use std::time::Duration;

use crate::{
    operator::DeadLetters,
    store::{Cursor, DeadLetter, Discarded},
};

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
    /// [`reasons`](Self::reasons) and contains `<id>`, it selects the dead letters with that reason.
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

    /// Selects only dead letters whose whole last error equals this one, apart from ids.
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

    /// Selects only messages that were dead-lettered at least `age` ago, by the database's clock.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let old = outbox::Outbox::default().dead_letters(pool).older_than(Duration::from_secs(90 * 86_400));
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
    /// let of_last_hour = outbox.dead_letters(pool).younger_than(Duration::from_secs(3_600)).list().await?;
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

    /// Continues the list after this dead letter. Pass the last entry of a page to get the next page.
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
    pub fn after(mut self, letter: &DeadLetter) -> Self {
        self.after = Some(Cursor {
            at: letter.died_at.into(),
            id: letter.id,
        });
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
    pub fn after_discarded(mut self, last: &Discarded) -> Self {
        self.after = Some(Cursor {
            at: last.discarded_at.into(),
            id: last.letter.id,
        });
        self
    }
}
