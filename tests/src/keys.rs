//! A seal whose keys a test can add while relays run.

use std::sync::{Arc, Mutex};

use outbox::{
    Outbox,
    seal::{Seal, SealError, Sealed},
};

use crate::Db;

/// The names of the keys that a process has. The last key seals. The cipher only inverts bits, so it provides no security.
#[derive(Debug, Clone)]
pub struct Keys(Arc<Mutex<Vec<String>>>);

impl Keys {
    /// A seal with one key of this name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self(Arc::new(Mutex::new(vec![name.to_owned()])))
    }

    /// Adds a key.
    pub fn add(&self, name: &str) {
        self.0.lock().expect("not poisoned").push(name.to_owned());
    }

    /// The outbox of this database, with this seal.
    #[must_use]
    pub fn outbox(&self, db: &Db) -> Outbox {
        db.outbox_builder()
            .seal(self.clone(), outbox::seal::ShortForm::NotSealed)
            .build()
            .expect("an outbox")
    }
}

impl Seal for Keys {
    fn seal(&self, topic: &str, payload: &[u8]) -> Result<Sealed, SealError> {
        let name = self.0.lock().expect("not poisoned").last().cloned();
        Ok(Sealed {
            key_name: name.ok_or_else(SealError::missing_key)?,
            bytes: topic
                .bytes()
                .chain(payload.iter().map(|byte| !byte))
                .collect(),
        })
    }

    fn open(&self, topic: &str, sealed: Sealed) -> Result<Vec<u8>, SealError> {
        assert_ne!(sealed.key_name, "panics");
        if !self
            .0
            .lock()
            .expect("not poisoned")
            .contains(&sealed.key_name)
        {
            return Err(SealError::missing_key());
        }
        let payload = sealed.bytes.strip_prefix(topic.as_bytes());
        let payload = payload.ok_or_else(|| SealError::failed("it is of another topic"))?;
        Ok(payload.iter().map(|byte| !byte).collect())
    }
}
