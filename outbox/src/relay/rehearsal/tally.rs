//! Groups the findings of a rehearsal, in memory that does not grow with the number of rows.

use std::collections::BTreeMap;

use super::{
    RehearsalGroup, RehearsalReport,
    readers::{Finding, Problem},
};
use crate::{
    relay::support::error_text::ErrorTexts,
    store::{SAMPLE_IDS, ScannedRow},
};

/// Upper limit on the reasons for one topic, subscriber and version, so that one topic can't fill the report.
const MAX_REASONS: usize = 20;

/// The reason of the group that counts the rows beyond [`MAX_REASONS`].
const OTHER_REASONS: &str = "other reasons";

/// Upper limit on the groups in each of the report's two lists.
const MAX_GROUPS: usize = 1_000;

pub(super) struct Tally {
    error_texts: ErrorTexts,
    passed: u64,
    failed: Groups,
    unread: Groups,
}

#[derive(Default)]
struct Groups {
    messages: u64,
    /// The keys are the topic, the subscriber and the version.
    by_version: BTreeMap<(String, Option<String>, u32), Vec<RehearsalGroup>>,
    groups: usize,
    is_truncated: bool,
}

impl Tally {
    pub(super) fn new(error_texts: ErrorTexts) -> Self {
        Self {
            error_texts,
            passed: 0,
            failed: Groups::default(),
            unread: Groups::default(),
        }
    }

    pub(super) fn messages(&self) -> u64 {
        self.passed + self.failed.messages + self.unread.messages
    }

    pub(super) fn add(&mut self, row: &ScannedRow, findings: Vec<Finding<'_>>) {
        if findings.is_empty() {
            self.passed += 1;
        } else if findings
            .iter()
            .any(|(_, problem)| matches!(problem, Problem::Fails(_)))
        {
            self.failed.messages += 1;
        } else {
            self.unread.messages += 1;
        }
        for (subscriber, problem) in findings {
            let (groups, reason) = match problem {
                Problem::Fails(reason) => (&mut self.failed, reason),
                Problem::Unread(reason) => (&mut self.unread, reason),
            };
            groups.add(row, subscriber, self.error_texts.of(&reason));
        }
    }

    pub(super) fn into_report(self) -> RehearsalReport {
        RehearsalReport {
            passed: self.passed,
            failed: self.failed.messages,
            unread: self.unread.messages,
            is_truncated: self.failed.is_truncated || self.unread.is_truncated,
            failed_groups: self.failed.by_version.into_values().flatten().collect(),
            unread_groups: self.unread.by_version.into_values().flatten().collect(),
        }
    }
}

impl Groups {
    fn add(&mut self, row: &ScannedRow, subscriber: Option<&str>, mut reason: String) {
        let key = (
            row.route.queue.topic.clone(),
            subscriber.map(str::to_owned),
            row.route.variant.number(),
        );
        let known = self
            .by_version
            .get_mut(&key)
            .map(Vec::as_mut_slice)
            .unwrap_or_default();
        if known.len() >= MAX_REASONS && known.iter().all(|group| group.reason != reason) {
            reason = OTHER_REASONS.to_owned();
        }
        if let Some(group) = known.iter_mut().find(|group| group.reason == reason) {
            group.count += 1;
            group.dead += u64::from(row.is_dead);
            if group.ids.len() < SAMPLE_IDS {
                group.ids.push(row.id);
            }
        } else if self.groups < MAX_GROUPS {
            self.groups += 1;
            let (topic, subscriber, version) = key.clone();
            self.by_version
                .entry(key)
                .or_default()
                .push(RehearsalGroup {
                    topic,
                    subscriber,
                    version,
                    reason,
                    count: 1,
                    dead: row.is_dead.into(),
                    ids: vec![row.id],
                });
        } else {
            self.is_truncated = true;
        }
    }
}
