//! Ends a planned promotion. Its new leader epochs have stopped the copying, so the comparison here is final.

use std::collections::BTreeSet;

use millrace_metadata::link::{CopyRef, LinkCommand};
use millrace_metadata::{TopicId, TopicImage};

use super::groups::GroupSync;
use super::pass::Pass;
use crate::comparison::{Differences, Kind};
use crate::context::promoting;
use crate::error::LinkError;
use crate::findings::Severity;
use crate::group_offsets::Stability;
use crate::source::ends::Ends;
use crate::source::leaders::{self, Unconfirmed};

/// Why the promotion does not end in this round.
enum Obstacle {
    /// A leader or a coordinator on either side has not responded, or has uncommitted records. Or a leader here has yet to
    /// compare its last batch with the source.
    Pending,
    /// The topics return to copying.
    Different(String),
    Failed(LinkError),
}

pub(super) struct Promotion<'a> {
    pass: Pass<'a>,
    copies: Vec<CopyRef>,
    topics: Vec<&'a TopicImage>,
}

impl<'a> Promotion<'a> {
    /// `copies` were being promoted before the round read the source. `None` if there are none, or others now.
    pub fn new(pass: Pass<'a>, copies: Vec<CopyRef>) -> Option<Promotion<'a>> {
        let topics = copies.iter().filter_map(|copy| Some(&**pass.image.topic_by_id(&copy.topic)?)).collect();
        let is_current = !copies.is_empty() && copies == promoting(pass.image, pass.cx.link.id);
        is_current.then_some(Promotion { pass, copies, topics })
    }

    /// All its topics if they have all records of the source, and otherwise none.
    pub fn complete_topics(&self) -> BTreeSet<TopicId> {
        let is_complete = self.equal_ends(&self.pass.snapshot.ends).is_ok();
        self.topics.iter().filter(|_| is_complete).map(|topic| topic.id).collect()
    }

    /// Promotes all topics, returns them all to copying, or leaves them for the next round.
    pub async fn decide(
        self,
        differences: &Differences,
        groups: &mut GroupSync,
        has_offsets: bool,
    ) -> Result<Option<LinkCommand>, LinkError> {
        match self.reconcile(differences, groups, has_offsets).await {
            Ok(ends) => Ok(Some(LinkCommand::FinishPromotion { copies: self.copies.into_iter().zip(ends).collect() })),
            Err(Obstacle::Different(reason)) => Ok(Some(LinkCommand::CancelPromotion { copies: self.copies, reason })),
            Err(Obstacle::Pending) => Ok(None),
            Err(Obstacle::Failed(error)) => Err(error),
        }
    }

    async fn reconcile(
        &self,
        differences: &Differences,
        groups: &mut GroupSync,
        has_offsets: bool,
    ) -> Result<Vec<Vec<i64>>, Obstacle> {
        let snapshot = self.pass.snapshot;
        self.equal_ends(&snapshot.ends)?;
        self.check_differences(differences)?;
        if !has_offsets {
            return Err(Obstacle::Pending);
        }

        // An application that still runs has committed offsets or written records meanwhile.
        self.check_groups(groups).await?;
        let metadata = snapshot.narrowed(self.topics.iter().copied());
        let ends = self.equal_ends(&Ends::read(&snapshot.client, &metadata).await)?;

        // A former leader lacks the records that its successor has received.
        match leaders::confirm(&snapshot.client, &metadata).await {
            Ok(()) => Ok(ends),
            Err(Unconfirmed::Replaced) => Err(Obstacle::Pending),
            Err(Unconfirmed::NoResponse(error)) => Err(Obstacle::Failed(error)),
        }
    }

    fn check_differences(&self, differences: &Differences) -> Result<(), Obstacle> {
        let names: BTreeSet<&str> = self.topics.iter().map(|topic| &*topic.name).collect();

        for (kind, finding) in differences.iter() {
            let is_blocking = finding.severity == Severity::Problem || kind == Kind::Keys;
            if is_blocking && kind.topic(finding).is_none_or(|topic| names.contains(topic)) {
                return Err(Obstacle::Different(finding.text()));
            }
        }
        Ok(())
    }

    async fn check_groups(&self, groups: &mut GroupSync) -> Result<(), Obstacle> {
        let now = groups.read(self.pass.cx, Stability::Stable).await.map_err(Obstacle::Failed)?;
        if !now.failures.is_empty() {
            return Err(Obstacle::Pending);
        }

        let names: BTreeSet<&str> = self.topics.iter().map(|topic| &*topic.name).collect();
        for (id, group) in now.groups.iter().filter(|(id, _)| !groups.known().moved.contains_key(*id)) {
            if group.offsets.error.is_some() || group.offsets.topic_errors.keys().any(|it| names.contains(it.as_str()))
            {
                return Err(Obstacle::Pending);
            }

            let copied = self.pass.groups.groups.get(id).map(|group| &group.offsets.topics);
            let mut promoted = group.offsets.topics.iter().filter(|(name, _)| names.contains(name.as_str()));
            if promoted.any(|(name, positions)| copied.and_then(|topics| topics.get(name)) != Some(positions)) {
                return Err(Obstacle::Different(format!("the group {id} still commits offsets at the source")));
            }
        }
        Ok(())
    }

    /// The end offsets of each topic, if both sides have the same.
    fn equal_ends(&self, ends: &Ends) -> Result<Vec<Vec<i64>>, Obstacle> {
        self.topics.iter().map(|topic| self.equal_ends_of(topic, ends)).collect()
    }

    fn equal_ends_of(&self, topic: &TopicImage, ends: &Ends) -> Result<Vec<i64>, Obstacle> {
        let source = self
            .pass
            .snapshot
            .source_of(topic)
            .ok_or_else(|| different(topic, "the source no longer has the topic"))?;
        if source.partitions.len() != topic.partitions.len() {
            return Err(different(topic, "the source has another number of partitions"));
        }

        let partitions = self.pass.ends.committed(topic).ok_or(Obstacle::Pending)?;
        for local in &partitions {
            let source = ends.get(&topic.name, local.index).ok_or(Obstacle::Pending)?;

            if source.last_stable != source.high_watermark {
                return Err(different(topic, "a transaction is open at the source"));
            }
            if local.high_watermark > source.high_watermark {
                return Err(different(topic, "the source ends before the copy"));
            }
            if local.high_watermark < source.high_watermark {
                return Err(different(topic, "the source has received further records"));
            }
            if local.last_stable_offset != local.high_watermark {
                return Err(different(topic, "the copy has an open transaction"));
            }
            if local.log_start_offset < source.log_start {
                return Err(different(topic, "the source has deleted further records"));
            }
        }

        if partitions.iter().any(|local| local.is_unverified) {
            return Err(Obstacle::Pending);
        }
        Ok(partitions.iter().map(|local| local.high_watermark).collect())
    }
}

fn different(topic: &TopicImage, what: &str) -> Obstacle {
    Obstacle::Different(format!("{}: {what}", topic.name))
}
