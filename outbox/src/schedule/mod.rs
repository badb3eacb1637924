//! Recurring messages: their schedules, and how a message is built from a tick. The relay publishes them.

mod cron;
mod replaced;
#[cfg(feature = "contracts")]
mod service;
mod tick;
mod times;

use std::{
    fmt,
    panic::{AssertUnwindSafe, RefUnwindSafe},
    sync::atomic::AtomicBool,
    time::SystemTime,
};

use serde_json::json;
use uuid::Uuid;

pub use self::tick::Tick;
pub(crate) use self::times::{Due, Times};
use crate::{
    Error, Message, Outbox,
    event::Probe,
    publish::check_json,
    router::{check::HandlerInfo, forwards::kept},
    row::{fnv::hash_64, route::Variant},
    store::{DbTime, Envelope, ScheduleId},
};

/// A list of recurring messages that a relay publishes. Create it with [`schedule!`](crate::schedule!), and pass it to
/// [`RelayBuilder::schedule`](crate::relay::RelayBuilder::schedule).
#[derive(Debug, Clone, Default)]
pub struct Schedule(Vec<Recurring>);

/// One entry of a schedule.
#[derive(Clone, Copy)]
pub struct Recurring {
    topic: &'static str,
    /// `None` if the entry names a topic instead of a message type.
    make: Option<Make>,
    #[cfg(feature = "contracts")]
    message: Option<fn() -> crate::message::MessageInfo>,
    pattern: &'static str,
    zone: &'static str,
    /// Whether all missed ticks are published, instead of only the latest.
    all: bool,
    /// The entry's source location, as `file:line`, or its quoted pattern if it was added at run time.
    at: &'static str,
}

/// Builds the message for a tick.
type Make = &'static (dyn Fn(Tick, &Outbox) -> Result<Envelope, Error> + Sync + RefUnwindSafe);

/// A message that is a struct with one field, of the type `T`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be made from a tick",
    label = "a schedule provides only the time of the tick",
    note = "write `impl From<outbox::Tick> for {Self}`; only a message whose one field is an `outbox::Tick` needs no conversion"
)]
pub trait Wraps<T> {
    /// Builds the message.
    fn outbox_wrap(field: T) -> Self;
}

impl<M: From<Tick>> Probe<M> {
    /// Builds a message with the user's conversion, which therefore takes precedence over [`WrapsTick`].
    #[must_use]
    pub fn from_tick(tick: Tick) -> M {
        tick.into()
    }
}

/// Builds a message that has no conversion from a tick. The macro `message` can't generate `From<Tick>`, because the user may have
/// written it.
pub trait WrapsTick<M> {
    /// Builds the message.
    #[must_use]
    fn from_tick(tick: Tick) -> M
    where
        M: Wraps<Tick>,
    {
        M::outbox_wrap(tick)
    }
}

impl<M> WrapsTick<M> for Probe<M> {}

impl Schedule {
    /// Creates a schedule from these entries.
    #[doc(hidden)]
    pub fn of(entries: impl Into<Vec<Recurring>>) -> Self {
        Self(entries.into())
    }

    /// Adds an entry that is known only at run time. The payload has one field, `at`, which holds the [`Tick`]. Nothing checks that
    /// the topic is one of your messages, so prefer [`schedule!`](crate::schedule!). The three strings stay in memory until the program
    /// exits.
    ///
    /// ```
    /// let schedule = outbox::Schedule::default().topic("reports.daily", "0 6 * * *", "Europe/Berlin")?;
    /// # Ok::<(), outbox::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the topic, the pattern or the time zone is invalid, or if the schedule already has this entry.
    pub fn topic(self, topic: &str, pattern: &str, zone: &str) -> Result<Self, Error> {
        self.with(topic, pattern, zone, false)
    }

    /// Like [`topic`](Self::topic) with `catch_up = "all"`: the relay publishes every missed tick, instead of only the latest.
    ///
    /// # Errors
    ///
    /// The same as for [`topic`](Self::topic).
    pub fn topic_catching_up(self, topic: &str, pattern: &str, zone: &str) -> Result<Self, Error> {
        self.with(topic, pattern, zone, true)
    }

    fn with(mut self, topic: &str, pattern: &str, zone: &str, all: bool) -> Result<Self, Error> {
        Error::check_topic(topic)?;
        let at = kept(&format!("{pattern:?}"));
        self.0.push(Recurring::topic(
            kept(topic),
            kept(pattern),
            kept(zone),
            all,
            at,
        ));
        self.read()?;
        Ok(self)
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Parses the patterns and the time zones, and rejects duplicate entries.
    pub(crate) fn read(&self) -> Result<Vec<Scheduled>, Error> {
        let mut read: Vec<Scheduled> = Vec::new();
        for entry in &self.0 {
            let scheduled = entry.read()?;
            if let Some(other) = read.iter().find(|other| other.id == scheduled.id) {
                let at = other.recurring.at;
                return Err(entry.refused(&format!(
                    "the same entry is also listed at {at}; remove one"
                )));
            }
            read.push(scheduled);
        }
        Ok(read)
    }
}

impl Recurring {
    /// An entry for an untyped message of this topic. The payload has one field, `at`, which holds the tick.
    const fn topic(
        topic: &'static str,
        pattern: &'static str,
        zone: &'static str,
        all: bool,
        at: &'static str,
    ) -> Self {
        Self {
            topic,
            make: None,
            #[cfg(feature = "contracts")]
            message: None,
            pattern,
            zone,
            all,
            at,
        }
    }

    /// An entry for a message of type `M`.
    #[must_use]
    pub fn message<M: Message>(
        from_tick: impl Fn(Tick) -> M + Sync + RefUnwindSafe + 'static,
        pattern: &'static str,
        zone: &'static str,
        all: bool,
        at: &'static str,
    ) -> Self {
        let mut recurring = Self::topic(M::TOPIC, pattern, zone, all, at);
        // The macro passes a function item, which has no size, so this leaks no memory.
        let make = move |tick, outbox: &Outbox| from_tick(tick).publication().unsealed(outbox);
        recurring.make = Some(Box::leak(Box::new(make)));
        #[cfg(feature = "contracts")]
        {
            recurring.message = Some(crate::message::MessageInfo::of::<M>);
        }
        recurring
    }

    fn read(self) -> Result<Scheduled, Error> {
        let times = Times::of(self.pattern, self.zone).map_err(|why| self.refused(&why))?;
        let next = times.after(SystemTime::now().into());
        let (_, sample) = next.ok_or_else(|| {
            let why = format!(
                "{:?} never matches a date; check its day and its month",
                self.pattern
            );
            self.refused(&why)
        })?;
        Ok(Scheduled {
            id: self.id(),
            has_started: AtomicBool::new(false),
            times,
            sample,
            recurring: self,
        })
    }

    /// The key of the entry's row in `outbox_schedules`. It must be the same in every release.
    fn id(&self) -> ScheduleId {
        let fields: Vec<_> = self.pattern.split_whitespace().collect();
        let hash = hash_64(&format!(
            "{} {} {}",
            self.topic,
            fields.join(" "),
            self.zone
        ));
        ScheduleId {
            topic: self.topic.to_owned(),
            pattern_hash: format!("{hash:016x}"),
        }
    }

    fn refused(&self, why: &str) -> Error {
        Error::config(format!(
            "the schedule of `{}` at {}: {why}",
            self.topic, self.at
        ))
    }
}

/// A parsed entry, ready for a relay to use.
pub(crate) struct Scheduled {
    pub(crate) id: ScheduleId,
    /// Whether this relay has checked if it restores the entry after another pattern had replaced it.
    pub(crate) has_started: AtomicBool,
    pub(crate) times: Times,
    /// An upcoming tick, used to check the message at startup.
    sample: Tick,
    recurring: Recurring,
}

impl Scheduled {
    pub(crate) fn topic(&self) -> &'static str {
        self.recurring.topic
    }

    /// Returns the time of the first tick after `time`.
    pub(crate) fn after(&self, time: DbTime) -> Option<DbTime> {
        self.times.after(time).map(|(at, _)| at)
    }

    /// Returns the ticks to publish after `last`.
    pub(crate) fn due(&self, last: DbTime, now: DbTime) -> Option<Due> {
        self.times.due(last, now, self.recurring.all)
    }

    /// Checks that the message can be built, and that its handlers can decode it.
    pub(crate) fn check<'h>(
        &self,
        handlers: impl Iterator<Item = &'h HandlerInfo>,
        outbox: &Outbox,
    ) -> Result<(), Error> {
        let Envelope {
            variant, payload, ..
        } = self.unsealed(self.sample.clone(), outbox)?;
        let topic = self.topic();
        let version = variant.number();
        let mut is_handled = false;
        for handler in handlers.filter(|handler| handler.topic == topic) {
            is_handled = true;
            let Some(read) = handler.reads else {
                continue;
            };
            // This handler does not read that version, but a future deployment may.
            if self.recurring.make.is_some() && handler.lineage.at(version).is_none() {
                continue;
            }
            read(version, &payload).map_err(|why| {
                let repair = match self.recurring.make {
                    None => "; list the message's type in `schedule!` instead, and write `impl From<outbox::Tick>` for it",
                    Some(_) => "",
                };
                self.recurring.refused(&format!(
                    "its handler `{}` can't decode the payload that is built from a tick, {payload}: {why}{repair}",
                    handler.name,
                ))
            })?;
        }
        if !is_handled {
            tracing::info!(
                topic,
                at = self.recurring.at,
                "this relay publishes recurring messages for which it has no handler; another relay must deliver them"
            );
        }
        Ok(())
    }

    /// Describes the pattern and the time zone, for logs.
    pub(crate) fn times(&self) -> String {
        format!("{:?} in {}", self.recurring.pattern, self.recurring.zone)
    }

    /// Builds the message for a tick, and seals it if the outbox has a seal.
    pub(crate) fn message(&self, tick: Tick, outbox: &Outbox) -> Result<Envelope, Error> {
        self.unsealed(tick, outbox)?.sealed(outbox)
    }

    fn unsealed(&self, tick: Tick, outbox: &Outbox) -> Result<Envelope, Error> {
        let topic = self.topic();
        let Some(make) = self.recurring.make else {
            let payload = payload(&tick);
            let depth = check_json(&payload, outbox.settings().max_payload)
                .map_err(|why| self.recurring.refused(&why))?;
            return Ok(Envelope {
                id: Uuid::now_v7(),
                topic,
                lane: 0,
                variant: Variant::new(topic, 1)?,
                key: None,
                payload,
                depth,
                headers: None,
                due: crate::store::Due::In(std::time::Duration::ZERO),
                dedup_key: None,
                dedup_window_ms: None,
                expires: None,
                replaces: false,
                has_own_id: false,
                fresh: true,
            });
        };
        let made = std::panic::catch_unwind(AssertUnwindSafe(|| make(tick, outbox)));
        made.unwrap_or_else(|panic| {
            // Dropping the panic's payload could panic again.
            std::mem::forget(panic);
            Err(self.recurring.refused("its `From<outbox::Tick>` panicked"))
        })
    }
}

impl fmt::Debug for Recurring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recurring")
            .field("topic", &self.topic)
            .field("pattern", &self.pattern)
            .field("zone", &self.zone)
            .field("all", &self.all)
            .field("at", &self.at)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Scheduled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.recurring.fmt(f)
    }
}

fn payload(tick: &Tick) -> String {
    json!({ "at": tick }).to_string()
}
