//! The result of a check.

use std::collections::BTreeSet;

use serde::{Serialize, Serializer};
use serde_json::Value;

use super::Options;

/// Separates a finding's description from its payload. A new field would break the programs that construct a `Finding`.
const PAYLOAD: &str = "\nFor example: ";
/// The longest payload that is printed in full, in bytes.
const LONGEST_SHOWN: usize = 600;

/// The result of a check. Serialized, it is the output of `outbox check --json`.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// The checked service.
    pub service: String,
    /// The services with which it was compared.
    pub against: BTreeSet<String>,
    /// The number of running relays, in a live check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relays: Option<usize>,
    /// The worst verdict of the findings that are not allowed.
    pub verdict: Verdict,
    /// The services that must be changed and deployed before this build.
    pub deploy_first: BTreeSet<String>,
    /// The findings, worst first.
    pub findings: Vec<Finding>,
}

/// Whether a deploy is safe. The worst verdict sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// A message can fail, wait indefinitely, or lose a value or a guarantee.
    Breaks,
    /// The files do not suffice for a verdict.
    Unknown,
    /// Nothing breaks. A finding with this verdict is only a note.
    Safe,
}

/// The subject of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A service or a relay has no service file.
    MissingFile,
    /// A reader does not read a published version.
    Version,
    /// A reader rejects a payload.
    Payload,
    /// A reader gets no value for an optional field.
    LostField,
    /// The key, the order, the tenant or the seal differs.
    Delivery,
    /// The outcome depends on custom code.
    CustomCode,
    /// Stored messages may have no reader any more.
    Stored,
    /// No service reads a topic.
    Unread,
    /// No service publishes or forwards a topic.
    Unpublished,
}

/// One thing that a check has found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    /// Whether the user has accepted the finding.
    pub allowed: bool,
    /// What the finding means for the deploy.
    pub verdict: Verdict,
    /// The topic.
    pub topic: Option<String>,
    /// The message's version.
    pub version: Option<u32>,
    /// The path of the field.
    pub field: Option<String>,
    /// The subject.
    pub kind: Kind,
    /// The service that is affected.
    pub service: Option<String>,
    /// A description. Its last line can hold a payload that shows the break, which is serialized as `payload`.
    #[serde(flatten, serialize_with = "serialize_description")]
    pub what: String,
    /// What to do about it.
    pub advice: Option<String>,
    /// The service whose deploy must come first.
    pub deploy_first: Option<String>,
    /// The number of stored messages that are affected.
    pub count: Option<u64>,
    /// The ids of some of them.
    pub ids: Vec<String>,
    /// The other places that have the same finding.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub also_at: Vec<String>,
    /// The line that allows the finding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

impl Finding {
    /// A payload, as JSON text, that the writer's schema allows and the reader's schema rejects.
    #[must_use]
    pub fn payload(&self) -> Option<&str> {
        split(&self.what).1
    }

    pub(super) fn new(verdict: Verdict, kind: Kind, what: String) -> Self {
        Self {
            allowed: false,
            verdict,
            topic: None,
            version: None,
            field: None,
            kind,
            service: None,
            what,
            advice: None,
            deploy_first: None,
            count: None,
            ids: Vec::new(),
            also_at: Vec::new(),
            id: None,
        }
    }

    pub(super) fn of_version(self, version: u32) -> Self {
        Self {
            version: Some(version),
            ..self
        }
    }

    pub(super) fn at(self, field: &str) -> Self {
        Self {
            field: (!field.is_empty()).then(|| field.to_owned()),
            ..self
        }
    }

    pub(super) fn shown_by(mut self, payload: Option<&Value>) -> Self {
        self.what
            .extend(payload.map(|payload| format!("{PAYLOAD}{payload}")));
        self
    }

    pub(super) fn affects(self, service: &str) -> Self {
        Self {
            service: Some(service.to_owned()),
            ..self
        }
    }

    pub(super) fn advise(self, advice: impl Into<String>) -> Self {
        Self {
            advice: Some(advice.into()),
            ..self
        }
    }

    /// Advises to deploy `service` first. `that` says what its next build must do.
    pub(super) fn after(self, service: &str, that: &str) -> Self {
        Self {
            deploy_first: Some(service.to_owned()),
            ..self.advise(format!(
                "Undo the change, or first deploy a build of {service} that {that}."
            ))
        }
    }

    pub(super) fn description(&self) -> &str {
        split(&self.what).0
    }

    pub(super) fn place(&self) -> String {
        let mut place = self.topic.clone().unwrap_or_default();
        place.extend(self.version.map(|version| format!(" v{version}")));
        place.extend(self.field.as_ref().map(|field| format!(", `{field}`")));
        place
    }

    fn lines(&self) -> Vec<String> {
        let label = match self.verdict {
            _ if self.allowed => "allowed",
            Verdict::Breaks => "BREAKS",
            Verdict::Unknown => "UNKNOWN",
            Verdict::Safe => "note",
        };
        let mut place = self.place();
        place.extend(self.also_at.iter().map(|other| format!("; {other}")));
        let ids = (!self.ids.is_empty()).then(|| format!("For example: {}", self.ids.join(", ")));
        let advice = self.advice.clone().filter(|_| !self.allowed);
        let (what, payload) = split(&self.what);
        let payload = payload.map(|payload| {
            match payload.split_at(payload.floor_char_boundary(LONGEST_SHOWN)) {
                (all, "") => format!("For example: {all}"),
                (start, _) => format!("For example: {start}… (--json prints all of it)"),
            }
        });
        let lines = [place, what.to_owned()]
            .into_iter()
            .chain(payload)
            .chain(ids)
            .chain(advice)
            .filter(|line| !line.is_empty());
        lines
            .enumerate()
            .map(|(n, line)| format!("{:9}{line}", if n == 0 { label } else { "" }))
            .collect()
    }
}

impl Report {
    pub(super) fn new(
        service: &str,
        against: BTreeSet<String>,
        mut findings: Vec<Finding>,
        options: &Options,
    ) -> Self {
        for finding in &mut findings {
            finding.allowed = finding
                .id
                .as_ref()
                .is_some_and(|id| options.allowances.contains(id));
        }
        // Several builds of one service often give the same finding.
        findings.sort();
        findings.dedup();
        let counted = || findings.iter().filter(|finding| !finding.allowed);
        Self {
            service: service.to_owned(),
            against,
            relays: None,
            verdict: counted()
                .map(|finding| finding.verdict)
                .min()
                .unwrap_or(Verdict::Safe),
            deploy_first: counted()
                .filter_map(|finding| finding.deploy_first.clone())
                .collect(),
            findings,
        }
    }

    /// Adds the finding that a place which should have service files has none.
    pub fn lacks_files(&mut self, place: &str) {
        let finding = Finding::new(
            Verdict::Unknown,
            Kind::MissingFile,
            format!("`{place}` matches no file of a deployed service"),
        );
        self.findings
            .push(finding.advise("Correct the path after --against."));
        self.findings.sort();
        self.verdict = self.verdict.min(Verdict::Unknown);
    }

    /// Formats the report for a person. A line can contain any character from a service file, so escape it for a terminal.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let list =
            |names: &BTreeSet<String>| Vec::from_iter(names.iter().map(String::as_str)).join(", ");
        // A note without advice is the same in each run, and would bury the other findings.
        let (routine, shown): (Vec<_>, Vec<_>) = self
            .findings
            .iter()
            .partition(|finding| finding.verdict == Verdict::Safe && finding.advice.is_none());
        let mut lines: Vec<_> = shown.into_iter().flat_map(Finding::lines).collect();
        lines.extend((!lines.is_empty()).then(String::new));
        lines.extend((!self.against.is_empty()).then(|| {
            format!(
                "Compared with the deployed builds of {}.",
                list(&self.against)
            )
        }));
        lines.extend(self.relays.map(|relays| {
            format!("Compared with the stored messages, and with the running relays ({relays}).")
        }));
        lines.extend((!routine.is_empty()).then(|| {
            format!(
                "Notes that need no action are left out ({}); --json lists them.",
                routine.len()
            )
        }));
        if self.verdict == Verdict::Safe && routine.iter().any(|note| note.kind == Kind::CustomCode)
        {
            lines.push("Your functions were only tried on samples, so an edit that changes no sample is not noticed.".to_owned());
        }
        let service = &self.service;
        lines.push(match self.verdict {
            Verdict::Safe if self.findings.iter().any(|finding| finding.allowed) => {
                format!(
                    "This build of {service} is safe to deploy, apart from the allowed findings."
                )
            }
            Verdict::Safe => format!("This build of {service} is safe to deploy."),
            Verdict::Unknown => {
                format!("It is unknown whether this build of {service} is safe to deploy.")
            }
            Verdict::Breaks if self.deploy_first.is_empty() => {
                format!("This build of {service} is not safe to deploy.")
            }
            Verdict::Breaks => format!(
                "This build of {service} is not safe to deploy. Change and deploy {} first.",
                list(&self.deploy_first)
            ),
        });
        lines
    }
}

fn split(what: &str) -> (&str, Option<&str>) {
    let parts = what
        .rsplit_once(PAYLOAD)
        .filter(|(_, payload)| payload.parse::<Value>().is_ok());
    parts.map_or((what, None), |(what, payload)| (what, Some(payload)))
}

fn serialize_description<S: Serializer>(what: &str, serializer: S) -> Result<S::Ok, S::Error> {
    let (what, payload) = split(what);
    let payload = payload.map(|payload| ("payload", payload));
    serializer.collect_map([("what", what)].into_iter().chain(payload))
}
