//! Draws one figure of a topic's history as inline SVG, with a text alternative.

use std::{
    fmt::Write as _,
    time::{Duration, SystemTime},
};

use maud::{Html, html};
use outbox::operator::{Minute, Traffic};

use crate::shown::{clock, duration, rate, thousands};

/// The height of a picture in its own units. Each minute is one unit wide.
const HEIGHT: u64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Figure {
    Deliveries,
    Failures,
    Backlog,
    Delay,
}

impl Figure {
    pub(crate) const ALL: [Self; 4] =
        [Self::Deliveries, Self::Failures, Self::Backlog, Self::Delay];

    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Deliveries => "Deliveries",
            Self::Failures => "Failures",
            Self::Backlog => "Backlog",
            Self::Delay => "Delay",
        }
    }

    /// The figure's value in a minute, with its unit.
    pub(crate) fn text(self, minute: &Minute) -> String {
        match (self, minute.backlog) {
            (Self::Deliveries, _) => rate(minute.delivered.saturating_mul(60)),
            (Self::Failures, _) => rate(minute.failed.saturating_mul(60)),
            (Self::Backlog, Some(count)) => {
                thousands(count.messages) + if count.is_capped { "+" } else { "" }
            }
            (Self::Backlog, None) => "not counted".to_owned(),
            (Self::Delay, _) => duration(minute.delay),
        }
    }

    fn value(self, minute: &Minute) -> Option<u64> {
        match self {
            Self::Deliveries => Some(minute.delivered),
            Self::Failures => Some(minute.failed),
            Self::Backlog => minute.backlog.map(|count| count.messages),
            Self::Delay => minute.delay.as_millis().try_into().ok(),
        }
    }

    /// The lowest top of a sparkline's scale. Without it, a few milliseconds or messages would look like an incident.
    fn least_scale(self) -> u64 {
        match self {
            Self::Deliveries | Self::Failures => 1,
            Self::Backlog => 50,
            Self::Delay => 10_000,
        }
    }
}

/// One figure over time.
pub(crate) struct Series<'t> {
    figure: Figure,
    traffic: &'t Traffic,
    /// The minutes to draw.
    minutes: &'t [Option<Minute>],
}

impl<'t> Series<'t> {
    pub(crate) fn new(figure: Figure, traffic: &'t Traffic) -> Self {
        // The current minute may not have a report yet, and its incomplete sums would look like a drop.
        let is_sum = matches!(figure, Figure::Deliveries | Figure::Failures);
        let minutes = match traffic.minutes.split_last() {
            Some((current, ended)) if is_sum || current.is_none() => ended,
            _ => &traffic.minutes,
        };
        Self {
            figure,
            traffic,
            minutes,
        }
    }

    /// A small picture without labels.
    pub(crate) fn sparkline(&self) -> Html {
        self.picture("sparkline", self.figure.least_scale())
    }

    /// A picture with a title and labelled axes.
    pub(crate) fn chart(&self) -> Html {
        let length = self.traffic.minutes.len();
        html! {
            figure {
                figcaption {
                    strong { (self.figure.title()) }
                    @if let Some(latest) = self.latest() { " " (latest) }
                    @if let Some(peak) = self.peak() { small { (peak) } }
                }
                (self.picture("chart", 1))
                small.axis aria-hidden="true" {
                    @for third in 0..3 { span { (clock(start_of(self.traffic, length * third / 3))) } }
                    span { "now" }
                }
            }
        }
    }

    /// The minutes that have a value: their number, their figures and the value.
    fn points(&self) -> impl Iterator<Item = (usize, &Minute, u64)> {
        let minutes = self.minutes.iter().enumerate();
        minutes.filter_map(|(number, minute)| {
            let minute = minute.as_ref()?;
            Some((number, minute, self.figure.value(minute)?))
        })
    }

    /// The last value, with its time unless it is current.
    fn latest(&self) -> Option<String> {
        let (number, minute, _) = self.points().last()?;
        let value = self.figure.text(minute);
        Some(match self.traffic.minutes.len() - number {
            ..=2 => value,
            _ => format!("{value} at {} UTC", clock(start_of(self.traffic, number))),
        })
    }

    fn peak(&self) -> Option<String> {
        let (number, minute, value) = self.points().max_by_key(|(.., value)| *value)?;
        (value > 0).then(|| {
            format!(
                "peak {} at {} UTC",
                self.figure.text(minute),
                clock(start_of(self.traffic, number))
            )
        })
    }

    fn description(&self) -> String {
        let mut text = format!(
            "{} since {} UTC: ",
            self.figure.title(),
            clock(self.traffic.since)
        );
        text += &match (self.latest(), self.peak()) {
            (Some(latest), Some(peak)) => format!("latest {latest}, {peak}"),
            (Some(_), None) => "none".to_owned(),
            (None, _) => "no data".to_owned(),
        };
        match self
            .minutes
            .iter()
            .filter(|minute| minute.is_none())
            .count()
        {
            0 => text,
            gap => format!("{text}; no relay reported for {gap} min"),
        }
    }

    fn picture(&self, size: &str, least_scale: u64) -> Html {
        let top = self
            .points()
            .map(|(.., value)| value)
            .fold(least_scale, u64::max);
        // Consecutive points form a line of steps, and an area beneath it.
        let points: Vec<_> = self.points().collect();
        let mut line = String::new();
        let mut area = String::new();
        for run in points.chunk_by(|(a, ..), (b, ..)| a + 1 == *b) {
            let y = |value: u64| HEIGHT - value.saturating_mul(HEIGHT) / top;
            let (start, _, first) = run[0];
            let mut steps = format!("M{start} {}", y(first));
            for level in run.chunk_by(|(.., a), (.., b)| y(*a) == y(*b)) {
                let _ = write!(steps, "V{}h{}", y(level[0].2), level.len());
            }
            let _ = write!(area, "{steps}V{HEIGHT}H{start}z");
            line += &steps;
        }
        let mut gaps = String::new();
        let mut start = 0;
        for run in self.minutes.chunk_by(|a, b| a.is_some() == b.is_some()) {
            if run[0].is_none() {
                let _ = write!(gaps, "M{start} 0h{}V{HEIGHT}H{start}z", run.len());
            }
            start += run.len();
        }
        // A flat line at the bottom is drawn without colour.
        let is_flat = points
            .iter()
            .all(|(.., value)| value.saturating_mul(10) < top);
        let colour = if is_flat {
            "flat".to_owned()
        } else {
            self.figure.title().to_lowercase()
        };
        html! {
            svg class={ (size) " " (colour) } role="img" viewBox={ "0 0 " (self.traffic.minutes.len()) " " (HEIGHT) } preserveAspectRatio="none" {
                title { (self.description()) }
                path.gap d=(gaps) {}
                path.area d=(area) {}
                path.line d=(line) {}
            }
        }
    }
}

/// The start of the minute with this number.
pub(crate) fn start_of(traffic: &Traffic, minute: usize) -> SystemTime {
    traffic.since + Duration::from_secs(60 * minute as u64)
}
