//! When the messages arrive, in the benchmarks of steady rates.

use std::{env, error::Error, fmt, time::Duration};

use crate::mix;

const RATES: [u32; 4] = [10, 100, 1_000, 3_000];

/// A steady stream of messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Load {
    /// How the messages are spaced.
    pub arrivals: Arrivals,
    /// Messages a second.
    pub rate: u32,
}

/// How messages are spaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Arrivals {
    /// At equal intervals.
    Even,
    /// As a Poisson process.
    Random,
}

impl Load {
    /// The heaviest load that is measured.
    pub const HIGHEST: Self = Self {
        arrivals: Arrivals::Random,
        rate: RATES[RATES.len() - 1],
    };

    /// The loads that `SPEED_LOADS` names, such as `100,1000-random`. A rate alone selects both kinds of arrivals.
    ///
    /// # Errors
    ///
    /// If it names an unknown load.
    pub fn selected() -> Result<Vec<Self>, Box<dyn Error>> {
        let all = [Arrivals::Even, Arrivals::Random]
            .map(|arrivals| RATES.map(|rate| Self { arrivals, rate }));
        let mut loads = all.concat();
        let Ok(selection) = env::var("SPEED_LOADS") else {
            return Ok(loads);
        };
        let names: Vec<_> = selection.split(',').map(str::trim).collect();
        let is_known = |name: &str| loads.iter().any(|load| load.is_named(name));
        if let Some(name) = names.iter().find(|name| !is_known(name)) {
            return Err(format!(
                "SPEED_LOADS names `{name}`, expected one of {RATES:?}, optionally followed by `-even` or `-random`"
            )
            .into());
        }
        loads.retain(|load| names.iter().any(|name| load.is_named(name)));
        Ok(loads)
    }

    fn is_named(self, name: &str) -> bool {
        let Self { arrivals, rate } = self;
        name == rate.to_string() || name == format!("{rate}-{arrivals}")
    }

    /// The time of each arrival in microseconds. All candidates of a round get the same schedule.
    #[must_use]
    pub fn schedule(self, window: Duration, round: usize) -> Vec<u64> {
        let micros = window.as_micros() as u64;
        let messages = micros * u64::from(self.rate) / 1_000_000;
        let seed = mix(round as u64) ^ (u64::from(self.rate) << 32);
        let arrival = |n| match self.arrivals {
            Arrivals::Even => n * micros / messages,
            // A Poisson process with a given number of arrivals places each of them uniformly at random.
            Arrivals::Random => mix(seed.wrapping_add(n)) % micros,
        };
        let mut schedule: Vec<_> = (0..messages).map(arrival).collect();
        schedule.sort_unstable();
        schedule
    }
}

impl fmt::Display for Arrivals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Even => "even",
            Self::Random => "random",
        })
    }
}

/// The length of one measurement, from `SPEED_SECONDS`.
///
/// # Errors
///
/// If that is not a number from 0.1 to 600.
pub fn window() -> Result<Duration, Box<dyn Error>> {
    let seconds = env::var("SPEED_SECONDS").map_or(Ok(2.0), |seconds| seconds.parse());
    match seconds {
        Ok(seconds @ 0.1..=600.0) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err("SPEED_SECONDS must be a number from 0.1 to 600".into()),
    }
}
