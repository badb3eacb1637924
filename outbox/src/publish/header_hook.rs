//! The application's hook that adds headers at every publish.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use parking_lot::RwLock;

use crate::Error;

type Hook = Arc<dyn Fn(&mut NewHeaders) + Send + Sync>;

static HOOK: RwLock<Option<Hook>> = RwLock::new(None);

/// Sets the function that adds headers to every message that this process publishes, in any outbox. It replaces an earlier one.
///
/// The hook runs in the caller's task when `publish` is called, not when its future is awaited. It also runs for recurring messages
/// that have a type, outside of your task-locals. A header from [`Publication::header`](crate::publish::Publication::header) takes precedence.
///
/// If the hook panics, or sets a name that begins with `outbox-`, the publish fails with [`Error::is_config`] and writes nothing.
///
/// ```
/// tokio::task_local! { static TENANT: String; }
///
/// outbox::publish::set_header_hook(|headers| {
///     if let Ok(tenant) = TENANT.try_with(String::clone) {
///         headers.insert("tenant", tenant);
///     }
/// });
/// ```
pub fn set_header_hook(hook: impl Fn(&mut NewHeaders) + Send + Sync + 'static) {
    *HOOK.write() = Some(Arc::new(hook));
}

/// The headers that a hook adds to one message. See [`set_header_hook`].
#[derive(Debug)]
pub struct NewHeaders {
    topic: &'static str,
    headers: BTreeMap<String, String>,
}

impl NewHeaders {
    /// The topic of the message.
    pub fn topic(&self) -> &'static str {
        self.topic
    }

    /// Adds a header.
    pub fn insert(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.headers.insert(name.into(), value.into());
    }
}

pub(super) fn inject(
    topic: &'static str,
    headers: &mut BTreeMap<String, String>,
) -> Result<(), Error> {
    let Some(hook) = HOOK.read().clone() else {
        return Ok(());
    };
    let mut new = NewHeaders {
        topic,
        headers: BTreeMap::new(),
    };
    // A panic must not end the relay's task for recurring messages.
    catch_unwind(AssertUnwindSafe(|| hook(&mut new))).map_err(|_| {
        Error::config(format!("the header hook panicked for a message of `{topic}`; if it reads a task-local, use `try_with`"))
    })?;
    for (name, value) in new.headers {
        // HTTP and some brokers ignore the case of a name.
        if name
            .trim_start()
            .to_ascii_lowercase()
            .starts_with("outbox-")
        {
            return Err(Error::config(format!(
                "the header hook sets {name:?}, but names that begin with `outbox-` are reserved; choose another name"
            )));
        }
        headers.entry(name).or_insert(value);
    }
    Ok(())
}
