//! Copies the committed offsets of the source's groups, through this cluster's group coordinators.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::{StreamExt, stream};
use millrace_client::{Broker, str_bytes, topic_name};
use millrace_metadata::link::{COPIED_OFFSET_EPOCH, CopyState, MOVED_OFFSET_EPOCH};
use millrace_metadata::{ErrorCode, Image, TopicId, TopicImage};
use millrace_wire::messages::older::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use super::snapshot::Snapshot;
use crate::context::{Context, CoordinatorReport};
use crate::error::LinkError;
use crate::findings::Findings;
use crate::local::LocalEnds;
use crate::source::groups::{self, GroupOffsets, SourceOffset};

const CONCURRENT_COMMITS: usize = 16;
/// Unchanged offsets are written again after this long, in case someone has deleted them here.
const REWRITE_INTERVAL_MS: i64 = 600_000;
const MAX_ACTIVE_GROUPS: usize = 100;

/// The inputs of one pass over all groups.
#[derive(Clone, Copy)]
pub(super) struct Pass<'a> {
    pub cx: &'a Context,
    pub image: &'a Image,
    pub snapshot: &'a Snapshot,
    pub ends: &'a LocalEnds,
}

#[derive(Default)]
pub(super) struct OffsetSync {
    groups: HashMap<String, Known>,
}

/// By partition of a copy.
type Known = HashMap<(TopicId, i32), KnownOffset>;

#[derive(Clone)]
struct KnownOffset {
    source: i64,
    /// The offset that was committed here, and when. `None` if the group had members.
    written: Option<(i64, i64)>,
}

/// One group's commit, and what is known once it has succeeded.
#[derive(Default)]
struct Commit {
    topics: Vec<OffsetCommitRequestTopic>,
    known: Known,
    has_copies: bool,
    /// The offsets that a promotion waits for, by topic and partition.
    awaited: Vec<((String, i32), i64)>,
}

enum Outcome {
    Written,
    /// The group has members here, so the commit was refused.
    HasMembers {
        /// It lacks an awaited offset.
        is_behind: bool,
    },
    Failed(String),
}

impl OffsetSync {
    /// Returns whether every group has its offsets here, for the topics that are being promoted.
    pub async fn copy(&mut self, pass: &Pass<'_>, report: &mut CoordinatorReport) -> Result<bool, LinkError> {
        if !pass.cx.settings.follows_offsets {
            return Ok(true);
        }

        let mut is_complete = pass.snapshot.has_all_groups;
        let mut commits = Vec::new();
        let mut unlisted: BTreeSet<String> = self.groups.keys().cloned().collect();
        let mut found = Vec::new();
        let mut active = BTreeSet::new();

        // A broker that is down must not keep the groups of the others from being copied.
        let mut failure = None;
        for broker in pass.snapshot.metadata.brokers.iter().map(Broker::from) {
            match read_groups(pass, &broker, &mut active).await {
                Ok(groups) => found.extend(groups),
                Err(error) => failure = Some(error),
            }
        }

        for (group, _) in &found {
            unlisted.remove(group);
        }
        // A listing misses a group whose coordinator is moving, and a deleted one.
        for group in unlisted.into_iter().filter(|_| failure.is_none()) {
            let client = &pass.snapshot.client;
            let coordinator = client.broker(&client.coordinator(&group).await?).connection().await?;
            let offsets = groups::offsets(&coordinator, &[&group]).await?;
            found.extend(offsets.into_iter().map(|offsets| (group.clone(), offsets)));
        }

        report.groups = 0;
        report.active_groups.clear();
        for (group, offsets) in found {
            is_complete &= check_source(pass, &group, &offsets, &mut report.findings);

            let commit = plan(pass, &offsets.offsets, self.groups.get(&group));
            if !commit.has_copies {
                if offsets.error.is_none() && offsets.topic_errors.is_empty() {
                    self.groups.remove(&group);
                }
                continue;
            }

            report.groups += 1;
            if active.contains(&group) && report.active_groups.len() < MAX_ACTIVE_GROUPS {
                report.active_groups.push(group.clone());
            }
            if !commit.topics.is_empty() {
                commits.push(send(pass.cx, group, commit));
            }
        }

        let results: Vec<_> = stream::iter(commits).buffer_unordered(CONCURRENT_COMMITS).collect().await;
        for (group, commit, outcome) in results {
            is_complete &= self.record(group, commit, outcome, &mut report.findings);
        }

        match failure {
            Some(error) => Err(error),
            None => Ok(is_complete),
        }
    }

    /// Returns false if a promotion must wait for the group.
    fn record(&mut self, group: String, mut commit: Commit, outcome: Outcome, findings: &mut Findings) -> bool {
        match outcome {
            Outcome::Written => {}
            Outcome::HasMembers { is_behind: false } => {
                let what = "the group has members on this cluster, so its offsets are not copied";
                let remedy = "That is right once its consumers have moved here. Otherwise stop them.";
                findings.warning(&group, what, remedy);

                for offset in commit.known.values_mut() {
                    offset.written = None;
                }
            }
            Outcome::HasMembers { is_behind: true } => {
                let what =
                    "the promotion waits, because the group has members here and is behind its offsets at the source";
                findings.warning(
                    &group,
                    what,
                    "Stop its consumers here until the promotion has ended, or exclude the group.",
                );
                return false;
            }
            Outcome::Failed(why) => {
                let remedy =
                    "The link retries by itself. If the error stays, run `millrace doctor`, or exclude the group.";
                findings.warning(&group, format!("failed to commit the group's offsets here: {why}"), remedy);
                return commit.awaited.is_empty();
            }
        }

        self.groups.entry(group).or_default().extend(commit.known);
        true
    }
}

/// The selected groups that `broker` coordinates. Adds those with members to `active`.
async fn read_groups(
    pass: &Pass<'_>,
    broker: &Broker,
    active: &mut BTreeSet<String>,
) -> Result<Vec<(String, GroupOffsets)>, LinkError> {
    let client = &pass.snapshot.client;
    let mut listed = groups::list(client, broker).await?;
    listed.retain(|group| !group.is_share && pass.cx.settings.selects_group(&group.id));
    active.extend(listed.iter().filter(|group| group.has_members).map(|group| group.id.clone()));

    let ids: Vec<&str> = listed.iter().map(|group| group.id.as_str()).collect();
    let offsets = groups::offsets(&*client.broker(broker).connection().await?, &ids).await?;
    Ok(listed.into_iter().map(|group| group.id).zip(offsets).collect())
}

/// Returns whether the source has returned all offsets of the group that a promotion may need.
fn check_source(pass: &Pass<'_>, group: &str, offsets: &GroupOffsets, findings: &mut Findings) -> bool {
    if let Some(code) = offsets.error {
        report_missing(group, code, findings);
        return false;
    }

    let mut is_complete = true;
    for (topic, code) in &offsets.topic_errors {
        let Some(topic) = followed(pass, topic) else { continue };

        is_complete &= !is_promoting(topic);
        if is_promoting(topic) || *code != ErrorCode::UnstableOffsetCommit {
            report_missing(group, *code, findings);
        }
    }
    is_complete
}

fn report_missing(group: &str, code: ErrorCode, findings: &mut Findings) {
    match code {
        ErrorCode::UnstableOffsetCommit => findings.warning(
            group,
            "the promotion waits for a transaction that commits the group's offsets",
            "Stop the application at the source, or exclude the group.",
        ),
        ErrorCode::GroupAuthorizationFailed => findings.problem(
            group,
            format!("the source refuses the group's offsets ({})", code.name()),
            "Allow the link's user Describe on the group, or exclude the group.",
        ),
        _ => findings.warning(
            group,
            format!("the source did not return the group's offsets ({})", code.name()),
            "The link retries by itself.",
        ),
    }
}

fn is_promoting(topic: &TopicImage) -> bool {
    topic.copy.as_ref().is_some_and(|copy| copy.state == CopyState::Promoting)
}

/// The copy of `topic`, if its groups follow the source's.
fn followed<'a>(pass: &Pass<'a>, topic: &str) -> Option<&'a TopicImage> {
    let local = pass.image.topic(topic)?;
    let copy = local.copy.as_ref().filter(|copy| copy.link == pass.cx.link.id)?;

    let is_followed = matches!(copy.state, CopyState::Copying | CopyState::Promoting);
    (is_followed && pass.snapshot.source_of(local).is_some()).then_some(local)
}

fn plan(pass: &Pass<'_>, offsets: &[SourceOffset], before: Option<&Known>) -> Commit {
    let now_ms = pass.cx.host.now_ms();
    let mut commit = Commit::default();
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();

    for source in offsets {
        let Some(topic) = followed(pass, &source.topic) else { continue };
        commit.has_copies = true;
        let Some(local) = pass.ends.partition(topic, source.index) else { continue };

        // A consumer would take an offset beyond the end for a truncation, and reset it.
        let offset = source.offset.min(local.high_watermark);
        let key = (topic.id, source.index);
        let known = before.and_then(|before| before.get(&key));
        let has_moved = known.is_some_and(|known| known.source != source.offset);
        let written = known.and_then(|known| known.written);
        let is_current = written.is_some_and(|(it, at_ms)| it == offset && now_ms - at_ms < REWRITE_INTERVAL_MS);
        if is_promoting(topic) {
            commit.awaited.push(((source.topic.clone(), source.index), offset));
        } else if is_current && !has_moved {
            continue;
        }

        commit.known.insert(key, KnownOffset { source: source.offset, written: Some((offset, now_ms)) });
        topics.entry(&source.topic).or_default().push(
            OffsetCommitRequestPartition::default()
                .with_partition_index(source.index)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(if has_moved { MOVED_OFFSET_EPOCH } else { COPIED_OFFSET_EPOCH })
                .with_committed_metadata(Some(str_bytes(&source.metadata))),
        );
    }

    for (name, partitions) in topics {
        commit.topics.push(OffsetCommitRequestTopic::default().with_name(topic_name(name)).with_partitions(partitions));
    }
    commit
}

async fn send(cx: &Context, group: String, mut commit: Commit) -> (String, Commit, Outcome) {
    let outcome = match cx.local.commit(&group, std::mem::take(&mut commit.topics)).await {
        Ok(ErrorCode::None) => Outcome::Written,
        Ok(ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound | ErrorCode::RebalanceInProgress) => {
            Outcome::HasMembers { is_behind: is_behind(cx, &group, &commit).await }
        }
        Ok(code) => Outcome::Failed(code.name().to_owned()),
        Err(error) => Outcome::Failed(error.to_string()),
    };
    (group, commit, outcome)
}

async fn is_behind(cx: &Context, group: &str, commit: &Commit) -> bool {
    if commit.awaited.is_empty() {
        return false;
    }

    let committed = cx.local.committed(group).await;
    commit.awaited.iter().any(|(partition, offset)| committed.get(partition).is_none_or(|local| local < offset))
}
