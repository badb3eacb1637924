//! A time at which a recurring message is due.

use std::{fmt, str::FromStr, time::SystemTime};

use jiff::{Timestamp, ZonedDateTime};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::store::DbTime;

/// One occurrence of a [`Schedule`](crate::Schedule). In JSON it is an RFC 3339 string with the offset of the schedule's time zone,
/// such as `"2027-01-15T06:00:00+01:00"`.
///
/// ```
/// #[outbox::message(topic = "reports.daily")]
/// struct DailyReport {
///     at: outbox::Tick,
/// }
///
/// let schedule = outbox::schedule![DailyReport at "0 6 * * *" in "Europe/Berlin"];
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Tick {
    time: Timestamp,
    text: String,
}

impl Tick {
    pub(super) fn of(time: &ZonedDateTime) -> Self {
        let offset = time.offset();
        let time = time.timestamp();
        Self {
            time,
            text: time.display_with_offset(offset).to_string(),
        }
    }

    pub(crate) fn at(&self) -> DbTime {
        DbTime::from_micros(self.time.as_microsecond())
    }

    /// Returns the scheduled time. The message may be published later than that, for example after an outage.
    ///
    /// ```
    /// use std::time::{Duration, SystemTime};
    ///
    /// let tick: outbox::Tick = "1970-01-01T06:00:00+01:00".parse().expect("a time");
    /// assert_eq!(tick.time(), SystemTime::UNIX_EPOCH + Duration::from_hours(5));
    /// ```
    #[must_use]
    pub fn time(&self) -> SystemTime {
        self.at().into()
    }

    /// Returns the date in the schedule's time zone, such as `2027-01-15`.
    ///
    /// ```
    /// let tick: outbox::Tick = "2027-01-15T00:30:00+01:00".parse().expect("a time");
    /// assert_eq!(tick.date(), "2027-01-15");
    /// ```
    #[must_use]
    pub fn date(&self) -> &str {
        self.text
            .split_once(['T', 't', ' '])
            .map_or(&*self.text, |(date, _)| date)
    }
}

impl fmt::Display for Tick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Tick {
    type Err = crate::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time = text.parse().map_err(|_| {
            Self::Err::config(
                "not a valid tick; expected a time such as `2027-01-15T06:00:00+01:00`",
            )
        })?;
        Ok(Self {
            time,
            text: text.to_owned(),
        })
    }
}

impl Serialize for Tick {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Tick {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(D::Error::custom)
    }
}

#[cfg(feature = "contracts")]
impl schemars::JsonSchema for Tick {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Tick".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "format": "date-time" })
    }
}
