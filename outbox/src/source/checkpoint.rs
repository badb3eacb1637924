//! What the database has stored of a source, so that a reader can follow it after a restore.
//!
//! The checkpoint is kept in the column `position` of the source's row, with one line `part/value` for each part. The position of a
//! Redis entry, which releases up to 0.1.5 keep there, is therefore a checkpoint with one part.

use std::{
    collections::BTreeMap,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::Arc,
};

use parking_lot::{Mutex, MutexGuard};

/// How far the database has stored a source's records. Cheap to clone.
///
/// A broker remembers what was acknowledged even if the database is then restored from a backup. A reader that gives its records a
/// [`checkpoint`](super::Record::checkpoint) can notice that, and read them again.
///
/// The relay updates this value before it calls [`open`](super::Source::open), again before the first [`read`](super::Reader::read), and
/// before each [`ack`](super::Reader::ack). It includes what other relays had stored by then.
#[derive(Debug, Clone, Default)]
pub struct Checkpoint(Arc<Mutex<State>>);

// parking_lot does not mark its locks as unwind safe. No user code runs while they are held, so a panic leaves nothing half changed.
impl RefUnwindSafe for Checkpoint {}
impl UnwindSafe for Checkpoint {}

#[derive(Debug, Default)]
struct State {
    text: String,
    records: u64,
    expected: u64,
    /// The relay has yet to store this.
    beginning: Option<Beginning>,
}

/// Where a reader has begun without a stored place.
#[derive(Debug, Clone, Default)]
pub(crate) struct Beginning {
    parts: BTreeMap<String, String>,
    position: Option<String>,
}

impl Beginning {
    /// Returns the stored text with what it lacks, or `None` to keep it. Another reader may have stored records meanwhile.
    pub(crate) fn added_to(&self, stored: Option<&str>) -> Option<String> {
        if self.parts.is_empty() {
            return self.position.clone().filter(|_| stored.is_none());
        }
        let mut all = BTreeMap::from_iter(self.parts.iter().map(|(a, b)| (&**a, &**b)));
        all.extend(parts(stored.unwrap_or_default()));
        Some(Checkpoint::merged(None, &all))
    }
}

impl Checkpoint {
    /// The value that was last stored for this part of the source. It is `None` if there is none, or if an operator has cleared the
    /// checkpoint. The reader should then trust the broker.
    #[must_use]
    pub fn get(&self, part: &str) -> Option<String> {
        let state = self.state();
        let (_, value) = parts(&state.text).find(|(own, _)| *own == part)?;
        Some(value.to_owned())
    }

    /// Reports where the reader begins in this part of the source. Call it in [`open`](super::Source::open). Unless the part has a
    /// value, the relay stores this one before the first [`read`](super::Reader::read), so that a backup from before the first record
    /// has a checkpoint too. The limits of [`Record::checkpoint`](super::Record::checkpoint) apply.
    pub fn begin_at(&self, part: impl Into<String>, value: impl Into<String>) {
        let (part, value) = (part.into(), value.into());
        if Self::can_hold(&part, &value) && self.get(&part).is_none() {
            let mut state = self.state();
            let beginning = state.beginning.get_or_insert_default();
            beginning.parts.insert(part, value);
        }
    }

    /// Like [`begin_at`](Self::begin_at), for an exclusive source that has no parts, and has got no [`position`](super::Start::position).
    /// The next reader gets this one, unless a record was stored meanwhile. A position with a NUL is ignored.
    pub fn begin_at_position(&self, position: impl Into<String>) {
        let position = Some(position.into()).filter(|position| !position.contains('\0'));
        self.state().beginning.get_or_insert_default().position = position;
    }

    /// How many records all relays have read from the source. Only a loss of the database's commits lowers this number.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.state().records
    }

    /// Reports that another reader has seen this number of [`records`](Self::records). If the database has a lower one, the relay stores
    /// nothing more from this reader, and opens a new one.
    pub fn expect_records(&self, records: u64) {
        let mut state = self.state();
        state.expected = state.expected.max(records);
    }

    /// The number of records that the database must have. Ask before you read the database, because other relays keep storing.
    pub(crate) fn expected(&self) -> u64 {
        let state = self.state();
        state.expected.max(state.records)
    }

    pub(crate) fn update(&self, text: Option<String>, records: u64) {
        let mut state = self.state();
        state.text = text.unwrap_or_default();
        state.records = records;
    }

    pub(crate) fn beginning(&self) -> Option<Beginning> {
        self.state().beginning.clone()
    }

    pub(crate) fn beginning_stored(&self) {
        self.state().beginning = None;
    }

    pub(super) fn can_hold(part: &str, value: &str) -> bool {
        !part.contains(['\n', '\0']) && !value.contains(['\n', '\0', '/'])
    }

    /// Returns the stored text with these parts added or replaced.
    pub(crate) fn merged(stored: Option<&str>, changes: &BTreeMap<&str, &str>) -> String {
        let mut all = BTreeMap::from_iter(parts(stored.unwrap_or_default()));
        all.extend(changes);
        let lines = all.iter().map(|(part, value)| format!("{part}/{value}"));
        Vec::from_iter(lines).join("\n")
    }

    /// No code panics while holding this lock.
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

fn parts(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split('\n').filter_map(|line| line.rsplit_once('/'))
}
