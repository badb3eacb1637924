//! Recurring messages: which ones, when, and what they are made of. The relay publishes them.

mod cron;
mod replaced;
mod tick;
mod times;

use std::{fmt, panic::AssertUnwindSafe, sync::atomic::AtomicBool, time::SystemTime};

use serde_json::json;
use uuid::Uuid;

pub use self::tick::Tick;
pub(crate) use self::times::{Due, Times};
use crate::{
    Error, Message, Outbox,
    fnv::hash_64,
    publish::check_json,
    router::check::HandlerInfo,
    store::{DbTime, Envelope, MessageVersion},
};

/// Messages that a relay publishes by the clock; made by [`schedule!`](crate::schedule!) for
/// [`RelayBuilder::schedule`](crate::RelayBuilder::schedule).
#[derive(Debug, Clone, Default)]
pub struct Schedule(Vec<Recurring>);

/// One entry of the list.
#[derive(Debug, Clone, Copy)]
pub struct Recurring {
    topic: &'static str,
    /// None where only the topic is known.
    make: Option<Make>,
    pattern: &'static str,
    zone: &'static str,
    /// All missed ticks are published.
    all: bool,
    /// Its place in the source, as `file:line`.
    at: &'static str,
}

/// Makes the message of a tick.
type Make = fn(Tick, &Outbox) -> Result<Envelope, Error>;

/// A message that can be made from a tick.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be made from a tick",
    label = "a schedule has nothing but the time",
    note = "write `impl From<outbox::Tick> for {Self}`"
)]
pub trait FromTick {
    /// Makes it.
    fn from_tick(tick: Tick) -> Self;
}

#[diagnostic::do_not_recommend]
impl<M: From<Tick>> FromTick for M {
    fn from_tick(tick: Tick) -> Self {
        tick.into()
    }
}

impl Schedule {
    /// The list of these entries.
    #[doc(hidden)]
    pub fn of(entries: impl Into<Vec<Recurring>>) -> Self {
        Self(entries.into())
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Reads the patterns and the time zones. No two entries may be the same.
    pub(crate) fn read(&self) -> Result<Vec<Scheduled>, Error> {
        let mut read: Vec<Scheduled> = Vec::new();
        for entry in &self.0 {
            let scheduled = entry.read()?;
            if let Some(other) = read.iter().find(|other| other.name == scheduled.name) {
                let at = other.recurring.at;
                return Err(entry.refused(&format!("it is listed at {at}, too; remove one")));
            }
            read.push(scheduled);
        }
        Ok(read)
    }
}

impl Recurring {
    /// A message of this topic, whose only field `at` is the tick.
    #[must_use]
    pub const fn topic(
        topic: &'static str,
        pattern: &'static str,
        zone: &'static str,
        all: bool,
        at: &'static str,
    ) -> Self {
        Self {
            topic,
            make: None,
            pattern,
            zone,
            all,
            at,
        }
    }

    /// A message of this type.
    #[must_use]
    pub const fn message<M: Message + FromTick>(
        pattern: &'static str,
        zone: &'static str,
        all: bool,
        at: &'static str,
    ) -> Self {
        let mut recurring = Self::topic(M::TOPIC, pattern, zone, all, at);
        recurring.make = Some(|tick, outbox| M::from_tick(tick).publication().unsealed(outbox));
        recurring
    }

    fn read(self) -> Result<Scheduled, Error> {
        let times = Times::of(self.pattern, self.zone).map_err(|why| self.refused(&why))?;
        let next = times.after(SystemTime::now().into());
        let (_, sample) = next.ok_or_else(|| {
            let why = format!(
                "{:?} never comes; check its day and its month",
                self.pattern
            );
            self.refused(&why)
        })?;
        let name = self.name();
        Ok(Scheduled {
            enabled_name: replaced::enabled_name(&name),
            has_started: AtomicBool::new(false),
            name,
            times,
            sample,
            recurring: self,
        })
    }

    /// Its row among the duties of relays. No lane and no other duty begins with a slash.
    fn name(&self) -> String {
        const LONGEST: usize = 255 - "/schedule/0123456789abcdef/".len();
        let fields: Vec<_> = self.pattern.split_whitespace().collect();
        let hash = hash_64(&format!(
            "{} {} {}",
            self.topic,
            fields.join(" "),
            self.zone
        ));
        let topic = self.topic.get(..LONGEST).unwrap_or(self.topic);
        format!("/schedule/{hash:016x}/{topic}")
    }

    fn refused(&self, why: &str) -> Error {
        Error::config(format!(
            "the schedule of `{}` at {}: {why}",
            self.topic, self.at
        ))
    }
}

/// An entry that a relay can go by.
pub(crate) struct Scheduled {
    pub(crate) name: String,
    /// The row that says when the entry was added, or came back after another pattern had replaced it.
    pub(crate) enabled_name: String,
    /// Whether this relay has brought that row up to date.
    pub(crate) has_started: AtomicBool,
    times: Times,
    /// A time that it will have.
    sample: Tick,
    recurring: Recurring,
}

impl Scheduled {
    pub(crate) fn topic(&self) -> &'static str {
        self.recurring.topic
    }

    /// When it is due next.
    pub(crate) fn after(&self, time: DbTime) -> Option<DbTime> {
        self.times.after(time).map(|(at, _)| at)
    }

    /// The ticks to publish after the last one. Those up to `replaced_until` were not missed, so they are not caught up on.
    pub(crate) fn due(
        &self,
        last: DbTime,
        replaced_until: Option<DbTime>,
        now: DbTime,
    ) -> Option<Due> {
        let from = replaced_until.map_or(last, |until| until.max(last));
        let due = self.times.due(from, now, self.recurring.all);
        // The latest tick is always published, in case the other pattern was no replacement.
        due.or_else(|| self.times.due(last, now, false))
    }

    /// Warns of day fields that a crontab reads differently. Changing their meaning would change schedules that already run.
    fn warn_of_day_fields(&self) {
        let fields: Vec<_> = self.recurring.pattern.split_whitespace().collect();
        let [_, _, day, _, weekday] = fields[..] else {
            return;
        };
        let is_any = |field: &str| matches!(field.split(',').next(), Some("*" | "?"));
        let has_step = day.starts_with("*/") || weekday.starts_with("*/");
        if has_step && !is_any(day) && !is_any(weekday) && !weekday.starts_with('+') {
            tracing::warn!(
                topic = self.topic(),
                at = self.recurring.at,
                "the pattern {:?} is due when either day field matches, but a crontab would require both; to require both, write \
                 `+{weekday}` as the day of the week; to keep it as it is, write the step with a range in place of `*`",
                self.recurring.pattern
            );
        }
    }

    /// Refuses a message that can't be made, or that its handler can't read.
    pub(crate) fn check<'h>(
        &self,
        handlers: impl Iterator<Item = &'h HandlerInfo>,
        outbox: &Outbox,
    ) -> Result<(), Error> {
        self.warn_of_day_fields();
        let Envelope {
            version, payload, ..
        } = self.unsealed(self.sample.clone(), outbox)?;
        let (topic, version) = (self.topic(), version.number());
        let mut is_handled = false;
        for handler in handlers.filter(|handler| handler.topic == topic) {
            is_handled = true;
            let Some(read) = handler.reads else {
                continue;
            };
            // A build that is to come may read a later one.
            if self.recurring.make.is_some() && handler.lineage.path_of(version).is_none() {
                continue;
            }
            read(version, &payload).map_err(|why| {
                let repair = match self.recurring.make {
                    None => "; name the message's type in place of the topic, and write `impl From<outbox::Tick>` for it",
                    Some(_) => "",
                };
                self.recurring.refused(&format!(
                    "its handler `{}` can't read what is made from a tick, {payload}: {why}{repair}",
                    handler.name,
                ))
            })?;
        }
        if !is_handled {
            tracing::info!(
                topic,
                at = self.recurring.at,
                "this relay publishes recurring messages for which it has no handler: another one has to deliver them"
            );
        }
        Ok(())
    }

    /// Which one it is, for a log.
    pub(crate) fn times(&self) -> String {
        format!("{:?} in {}", self.recurring.pattern, self.recurring.zone)
    }

    /// The message of a tick.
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
                place: topic.into(),
                version: MessageVersion::new(topic, 1)?,
                key: None,
                payload,
                depth,
                headers: None,
                due: crate::store::Due::In(std::time::Duration::ZERO),
                dedup_key: None,
                fresh: true,
            });
        };
        let made = std::panic::catch_unwind(AssertUnwindSafe(|| make(tick, outbox)));
        made.unwrap_or_else(|panic| {
            // It may panic as it is dropped.
            std::mem::forget(panic);
            Err(self.recurring.refused("its `From<outbox::Tick>` panicked"))
        })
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
