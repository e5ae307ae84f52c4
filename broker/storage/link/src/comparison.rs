//! How this cluster differs from the source. The coordinator renews it in each round, and every command reads it.

use std::collections::BTreeMap;

use millrace_metadata::TopicId;
use millrace_replica::copy::SourceEnds;
use millrace_wire::extensions::LinkDifference;
use serde::{Deserialize, Serialize};

use crate::findings::{Finding, Findings, Severity};

/// The name of the document.
pub(crate) const COMPARISON: &str = "comparison";
const MAX_FINDINGS_PER_KIND: usize = 5_000;

/// What a finding is about. Each kind has its own step in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Source,
    Topic,
    Records,
    Keys,
    Group,
    Settings,
    Acl,
    Quota,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Source => "source",
            Kind::Topic => "topic",
            Kind::Records => "records",
            Kind::Keys => "keys",
            Kind::Group => "group",
            Kind::Settings => "settings",
            Kind::Acl => "acl",
            Kind::Quota => "quota",
        }
    }

    /// The topic that a finding of this kind concerns.
    pub fn topic(self, finding: &Finding) -> Option<&str> {
        match self {
            Kind::Topic | Kind::Records | Kind::Keys => Some(finding.name.as_str()).filter(|name| !name.is_empty()),
            Kind::Source | Kind::Group | Kind::Settings | Kind::Acl | Kind::Quota => finding.topic.as_deref(),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Differences(BTreeMap<Kind, Findings>);

impl Differences {
    pub fn of(&mut self, kind: Kind) -> &mut Findings {
        self.0.entry(kind).or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = (Kind, &Finding)> {
        self.0.iter().flat_map(|(kind, findings)| findings.0.iter().map(|finding| (*kind, finding)))
    }

    pub fn problems(&self) -> impl Iterator<Item = (Kind, &Finding)> {
        self.iter().filter(|(_, finding)| finding.severity == Severity::Problem)
    }

    pub fn retain(&mut self, keep: impl Fn(Kind, &Finding) -> bool) {
        for (kind, findings) in &mut self.0 {
            findings.0.retain(|finding| keep(*kind, finding));
        }
    }

    pub fn truncate(&mut self) {
        for findings in self.0.values_mut() {
            findings.truncate(MAX_FINDINGS_PER_KIND);
        }
    }

    pub fn to_wire(&self) -> Vec<LinkDifference> {
        let differences = self.iter().map(|(kind, finding)| LinkDifference {
            severity: finding.severity.name().to_owned(),
            kind: kind.name().to_owned(),
            name: finding.name.clone(),
            topic: kind.topic(finding).map(str::to_owned),
            what: finding.what.clone(),
            remedy: finding.remedy.clone(),
            command: finding.command.clone(),
        });
        differences.collect()
    }
}

/// Times are wall-clock time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// When the last round began that reached the source.
    pub compared_ms: Option<i64>,
    /// The copies have the records and offsets that the source had at this time.
    pub copied_ms: Option<i64>,
    pub differences: Differences,
    /// By the id of the copy and by partition: the source's log start offset, last stable offset and high watermark.
    pub ends: BTreeMap<String, BTreeMap<i32, [i64; 3]>>,
    /// The groups whose offsets are copied.
    pub groups: usize,
    /// Some of those that have members at the source.
    pub active_groups: Vec<String>,
    /// By share group, topic and partition: the source's start offsets, to which a forced promotion returns.
    #[serde(default)]
    pub share_starts: BTreeMap<String, BTreeMap<String, BTreeMap<i32, i64>>>,
    /// By group and topic: the sum of the copied offsets. Applications change those here once a topic is promoted.
    #[serde(skip)]
    pub copied_sums: BTreeMap<String, BTreeMap<String, i64>>,
}

impl Comparison {
    pub fn source_ends(&self, topic: TopicId, index: i32) -> Option<SourceEnds> {
        let [log_start, last_stable, high_watermark] = *self.ends.get(&topic.to_string())?.get(&index)?;
        Some(SourceEnds { log_start, last_stable, high_watermark })
    }
}
