//! The traffic section of a topic's page: charts of the history, or the same figures as a table.

use std::time::Duration;

use maud::{Html, html};
use outbox::{
    Error,
    operator::{TopicStatus, Traffic, Trend},
};

use crate::{
    around::Visit,
    chart::{Figure, Series, start_of},
    fields::Fields,
    shown::{age, clock, duration, foreign, rate, thousands},
};

/// The periods that a visitor can choose, in minutes.
const PERIODS: [u64; 4] = [15, 60, 180, 360];

/// How the visitor wants to see the history.
#[derive(Debug, Clone, Copy)]
pub(super) struct View {
    minutes: u64,
    /// The visitor has not chosen a period.
    is_default: bool,
    as_table: bool,
}

impl View {
    pub(super) fn of(query: &Fields) -> Self {
        let minutes = query.number("minutes");
        Self {
            minutes: if PERIODS.contains(&minutes) {
                minutes
            } else {
                180
            },
            is_default: !PERIODS.contains(&minutes),
            as_table: query.number("table") == 1,
        }
    }

    pub(super) fn period(self) -> Duration {
        Duration::from_secs(60 * self.minutes)
    }

    /// Uses the shortest period that covers all reports, by default. The charts of a new outbox would otherwise be almost empty.
    fn fitted(mut self, mut traffic: Traffic) -> (Self, Traffic) {
        let reported = traffic
            .minutes
            .iter()
            .skip_while(|minute| minute.is_none())
            .count() as u64;
        let shortest = PERIODS
            .into_iter()
            .find(|period| (reported..self.minutes).contains(period));
        if let Some(minutes) = shortest.filter(|_| self.is_default) {
            let hidden = traffic.minutes.len().saturating_sub(minutes as usize);
            traffic.minutes.drain(..hidden);
            traffic.since += Duration::from_secs(60 * hidden as u64);
            self.minutes = minutes;
        }
        (self, traffic)
    }

    fn link(self, visit: &Visit, topic: &str) -> String {
        let page = visit.links().with("topic", "name", topic);
        format!(
            "{page}&minutes={}&table={}",
            self.minutes,
            u8::from(self.as_table)
        )
    }
}

pub(super) fn section(
    visit: &Visit,
    topic: &TopicStatus<'_>,
    traffic: &Traffic,
    view: View,
) -> Html {
    let (view, ref traffic) = view.fitted(traffic.clone());
    let other = View {
        as_table: !view.as_table,
        ..view
    };
    html! {
        @if let Some(activity) = topic.activity {
            p {
                "In the last 30 s: " (rate(activity.delivered_per_hour)) " delivered, " (rate(activity.failed_per_hour)) " failed, "
                (duration(activity.call_time)) " for each call."
            }
        }
        p.choices {
            @for choice in PERIODS.map(|minutes| View { minutes, ..view }) {
                @if choice.minutes == view.minutes {
                    strong aria-current="true" { (age(choice.period())) }
                } @else {
                    a href=(choice.link(visit, topic.name)) { (age(choice.period())) }
                }
            }
            a href=(other.link(visit, topic.name)) { @if other.as_table { "Show as a table" } @else { "Show as charts" } }
        }
        @if view.as_table {
            (table(traffic))
        } @else {
            div.charts { @for figure in Figure::ALL { (Series::new(figure, traffic).chart()) } }
            small { "Times are in UTC. In a grey period, no relay reported." }
        }
    }
}

/// Explains why a page has no charts. The rest of the page works without the history.
pub(super) fn unreadable(error: &Error) -> Html {
    html! { p.note { "The traffic history is not available: " (foreign(&error.to_string())) } }
}

/// Says since when a topic has had a backlog, and whether it is getting better.
pub(super) fn outlook(topic: &TopicStatus<'_>, traffic: &Traffic) -> Option<String> {
    // The history may be a minute old.
    let since = traffic
        .behind_since()
        .filter(|_| topic.due + topic.running > 0)?;
    let since = if since == traffic.since {
        format!("Since before {} UTC.", clock(since))
    } else {
        format!("Since {} UTC.", clock(since))
    };
    // The history can still show growth when the backlog has already begun to fall.
    let counted = traffic
        .minutes
        .iter()
        .flatten()
        .rev()
        .find_map(|minute| minute.backlog)?
        .messages;
    let current = topic.due + topic.running;
    let has_fallen = current < counted && topic.limit.is_none_or(|limit| current < limit);
    Some(match traffic.trend() {
        Some(Trend::Shrinking { .. }) if topic.is_stopped() => since,
        Some(Trend::Shrinking { gone_in }) => {
            let rounded =
                Duration::from_secs(gone_in.as_secs().div_ceil(60).max(1).saturating_mul(60));
            format!(
                "{since} Shrinking: at this pace, it will be gone in about {}.",
                age(rounded)
            )
        }
        _ if has_fallen => {
            format!(
                "{since} It has fallen from {} to {} since the last count.",
                thousands(counted),
                thousands(current)
            )
        }
        Some(Trend::Growing { per_minute }) => {
            format!("{since} Growing by {} a minute.", thousands(per_minute))
        }
        Some(Trend::Steady) => format!("{since} Not shrinking."),
        _ => since,
    })
}

/// Lists the minutes that have ended, newest first. A gap takes one row.
fn table(traffic: &Traffic) -> Html {
    let minutes: Vec<_> = traffic.minutes.iter().enumerate().rev().skip(1).collect();
    html! {
        table {
            thead {
                tr {
                    th scope="col" { "UTC" }
                    @for figure in Figure::ALL { th.number scope="col" { (figure.title()) } }
                }
            }
            tbody {
                @for run in minutes.chunk_by(|(_, a), (_, b)| a.is_none() && b.is_none()) {
                    @let (number, minute) = run[run.len() - 1];
                    tr {
                        th scope="row" { (clock(start_of(traffic, number))) }
                        @if let Some(minute) = minute {
                            @for figure in Figure::ALL { td.number { (figure.text(minute)) } }
                        } @else {
                            td.none colspan="4" { "No relay reported for " (run.len()) " min" }
                        }
                    }
                }
            }
        }
    }
}
