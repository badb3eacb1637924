//! The problems of all topics, with those that have a common cause taken together.
//!
//! One subscriber often reads several topics, such as the variants of an event. When its dependency fails, a list by topic repeats the
//! same few problems until they hide all others.

use std::{cmp::Reverse, collections::BTreeMap};

use super::{Problem, Stats, TopicStatus};

/// A problem, and the topics that have it for the same reason. Returned by [`Stats::incidents`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Incident<'s> {
    /// The problem.
    pub problem: Problem,
    /// The name of the subscriber, or else of the handler or destination, that reads the topics. `None` if it is not known, or if the
    /// topics share something else: a source, or a pause.
    pub reader: Option<&'s str>,
    /// The affected topics or subscribers, by name. There is at least one.
    pub topics: Vec<TopicStatus<'s>>,
}

/// What the topics of an incident have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Common<'s> {
    Subscriber(&'s str),
    Consumer(&'s str),
    /// The name of a topic, or of a pause.
    Name(&'s str),
}

impl Stats {
    /// Lists the problems of all [handlers](Self::handlers), most severe first. Topics of one subscriber that have the same problem, with
    /// the same error, are one incident. So are the subscribers that share a failing source or a pause.
    ///
    /// ```no_run
    /// # fn example(stats: &outbox::operator::Stats) {
    /// for incident in stats.incidents() {
    ///     println!("{:?} in {} topics", incident.problem, incident.topics.len());
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn incidents(&self) -> Vec<Incident<'_>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for topic in self.handlers() {
            for problem in topic.problems() {
                let group = (problem, common(&topic, problem), cause(&topic, problem));
                groups.entry(group).or_default().push(topic.clone());
            }
        }
        let incidents = groups
            .into_iter()
            .map(|((problem, common, _), mut topics)| {
                topics.sort_by_key(|topic| topic.name);
                let reader = match common {
                    Common::Subscriber(name) | Common::Consumer(name) => Some(name),
                    Common::Name(_) => None,
                };
                Incident {
                    problem,
                    reader,
                    topics,
                }
            });
        let mut incidents = Vec::from_iter(incidents);
        incidents.sort_by_cached_key(|incident| {
            let total = incident.total();
            (
                incident.problem,
                Reverse((total.oldest_due, total.due, total.dead)),
                total.name,
            )
        });
        incidents
    }
}

impl<'s> Incident<'s> {
    /// The status of the first topic, with the counts, versions and earliest times of all the incident's topics.
    #[must_use]
    pub fn total(&self) -> TopicStatus<'s> {
        let mut topics = self.topics.iter();
        let mut total = topics.next().cloned().unwrap_or_default();
        for topic in topics {
            total.versions.extend(&topic.versions);
            total.unrouted.extend(&topic.unrouted);
            total.due += topic.due;
            for (sum, due) in total.due_by_age.iter_mut().zip(topic.due_by_age) {
                *sum += due;
            }
            total.scheduled += topic.scheduled;
            total.failing += topic.failing;
            total.running += topic.running;
            total.dead += topic.dead;
            total.blocked_keys += topic.blocked_keys;
            total.failing_since = total
                .failing_since
                .into_iter()
                .chain(topic.failing_since)
                .min();
            total.oldest_due = total.oldest_due.max(topic.oldest_due);
            total.oldest_ready = total.oldest_ready.max(topic.oldest_ready);
        }
        total
    }
}

fn common<'s>(topic: &TopicStatus<'s>, problem: Problem) -> Common<'s> {
    let (of, subscriber) = topic.name.split_once('@').unwrap_or((topic.name, ""));
    match (problem, topic.paused, topic.consumer) {
        (Problem::SourceFailing, ..) => Common::Name(of),
        (Problem::Paused, Some(pause), _) if subscriber.is_empty() || pause.topic != topic.name => {
            Common::Name(&pause.topic)
        }
        _ if !subscriber.is_empty() => Common::Subscriber(subscriber),
        (.., Some(consumer)) => Common::Consumer(&consumer.name),
        (.., None) => Common::Name(topic.name),
    }
}

/// The text that explains a problem, if it has one.
fn cause<'s>(topic: &TopicStatus<'s>, problem: Problem) -> Option<&'s str> {
    match problem {
        Problem::Unavailable | Problem::WasUnavailable => Some(&topic.unavailable?.why),
        Problem::Failing => topic.last_error,
        Problem::Paused => topic.paused?.reason.as_deref(),
        _ => None,
    }
}
