//! The topics of a link: their creation, what they follow, and their promotion.

use std::sync::Arc;

use millrace_metadata::command::{ConfigChange, ConfigOp, NewPartitions, NewTopic};
use millrace_metadata::link::{CopyRef, CopyState, Link, LinkState, TopicCopy};
use millrace_metadata::names::is_internal;
use millrace_metadata::record::PartitionDelta;
use millrace_metadata::{ApiError, ConfigResource, ErrorCode, Record, TopicId, TopicImage};

use crate::validation::invalid_request;
use crate::{Cx, Draft, Rollback, configs, create_partitions, create_topics, last_tiered_topic};

/// A topic and its copy's state.
struct Found {
    topic: Arc<TopicImage>,
    copy: Arc<TopicCopy>,
}

fn find(draft: &Draft, id: TopicId) -> Option<Found> {
    let topic = draft.image().topic_by_id(&id)?.clone();
    let copy = topic.copy.clone()?;
    Some(Found { topic, copy })
}

fn find_in(draft: &Draft, wanted: CopyRef, states: &[CopyState]) -> Result<Found, ApiError> {
    match find(draft, wanted.topic) {
        Some(found) if found.copy.version == wanted.version && states.contains(&found.copy.state) => Ok(found),
        _ => Err(ApiError::new(ErrorCode::InvalidUpdateVersion, "The copy was changed concurrently.")),
    }
}

fn all_of(draft: &Draft, link: &Link) -> Vec<Found> {
    draft.image().copies(link.id).map(|(topic, copy)| Found { topic: topic.clone(), copy: copy.clone() }).collect()
}

fn store(draft: &mut Draft, topic: TopicId, copy: TopicCopy) {
    draft.push(Record::TopicCopy { topic, copy: Some(Box::new(copy)) });
}

impl Found {
    fn in_state(&self, state: CopyState, reason: Option<&str>, wall_ms: i64) -> TopicCopy {
        let version = self.copy.version.wrapping_add(1);
        TopicCopy { state, version, since_ms: wall_ms, reason: reason.map(str::to_owned), ..(*self.copy).clone() }
    }

    /// The new leader epoch rejects the appends that were prepared for the former state.
    fn store_and_fence(&self, draft: &mut Draft, copy: TopicCopy) {
        // A consumer that comes from the source must not take its leader epoch for the present one.
        if copy.state == CopyState::Promoted {
            for record in Rollback::new(&draft.image().cluster_id, copy.since_ms).records(draft.image(), &self.topic) {
                draft.push(record);
            }
        }
        store(draft, self.topic.id, copy);

        for (index, partition) in (0..).zip(&self.topic.partitions) {
            let delta = PartitionDelta { leader: Some(partition.leader), ..PartitionDelta::default() };
            draft.push(Record::PartitionChange { topic: self.topic.id, index, delta: Box::new(delta) });
        }
    }
}

pub(super) fn add(
    draft: &mut Draft,
    link: &Link,
    topic: &NewTopic,
    source_id: TopicId,
    tombstone_retention_ms: i64,
    cx: &mut Cx<'_>,
) -> Result<(), ApiError> {
    if is_internal(&topic.name) {
        return Err(invalid_request(format!("{} is internal, and cannot be a copy.", topic.name)));
    }

    let created = create_topics::copy(draft, topic, cx)?;
    let copy = TopicCopy {
        link: link.id,
        source_id,
        state: CopyState::Copying,
        version: 0,
        since_ms: cx.wall_ms,
        reason: None,
        caught_up_ms: cx.wall_ms,
        tombstone_retention_ms,
        promoted_ends: Vec::new(),
    };
    store(draft, created.id, copy);
    Ok(())
}

pub(super) fn update(
    draft: &mut Draft,
    wanted: CopyRef,
    partitions: i32,
    ops: &[ConfigOp],
    tombstone_retention_ms: i64,
    cx: &mut Cx<'_>,
) -> Result<(), ApiError> {
    let Found { topic, copy } = find_in(draft, wanted, &[CopyState::Copying, CopyState::Promoting])?;

    if partitions > 0 && topic.partition(partitions - 1).is_none() {
        let more = NewPartitions { name: topic.name.to_string(), count: partitions, assignments: None };
        create_partitions::for_owner(draft, &more, cx)?;
    }

    if !ops.is_empty() {
        let change = ConfigChange { resource: ConfigResource::topic(&*topic.name), ops: ops.to_vec(), replace: false };
        configs::alter_one(draft, &change, cx.defaults)?;
    }

    if tombstone_retention_ms != copy.tombstone_retention_ms {
        store(draft, topic.id, TopicCopy { tombstone_retention_ms, ..(*copy).clone() });
    }
    Ok(())
}

pub(super) fn caught_up(draft: &mut Draft, copies: &[CopyRef], at_ms: i64) {
    for wanted in copies {
        if let Ok(Found { topic, copy }) = find_in(draft, *wanted, &[CopyState::Copying])
            && at_ms > copy.caught_up_ms
        {
            store(draft, topic.id, TopicCopy { caught_up_ms: at_ms, ..(*copy).clone() });
        }
    }
}

pub(super) fn fail(draft: &mut Draft, wanted: CopyRef, reason: &str, wall_ms: i64) -> Result<(), ApiError> {
    let found = find_in(draft, wanted, &[CopyState::Copying])?;

    store(draft, wanted.topic, found.in_state(CopyState::Failed, Some(reason), wall_ms));
    Ok(())
}

pub(super) fn delete(draft: &mut Draft, wanted: CopyRef) -> Result<(), ApiError> {
    find_in(draft, wanted, &[CopyState::Copying])?;

    last_tiered_topic::remove_topic(draft, wanted.topic)
}

pub(super) fn retry_failed(draft: &mut Draft, link: &Link, wall_ms: i64) {
    for found in all_of(draft, link).into_iter().filter(|found| found.copy.state == CopyState::Failed) {
        store(draft, found.topic.id, found.in_state(CopyState::Copying, None, wall_ms));
    }
}

pub(super) fn promote(
    draft: &mut Draft,
    link: &Link,
    topics: &[TopicId],
    is_forced: bool,
    wall_ms: i64,
) -> Result<(), ApiError> {
    if !is_forced && link.state == LinkState::Paused {
        return Err(invalid_request(format!("The link {} is paused; resume it, or force the promotion.", link.name)));
    }

    for id in topics {
        let found = find(draft, *id).filter(|found| found.copy.link == link.id).ok_or(ErrorCode::UnknownTopicId)?;
        let state = match (found.copy.state, is_forced) {
            (CopyState::Forcing | CopyState::Promoted, _) | (CopyState::Promoting, false) => continue,
            (CopyState::Copying | CopyState::Failed | CopyState::Promoting, true) => CopyState::Forcing,
            (CopyState::Copying, false) => CopyState::Promoting,
            (CopyState::Failed, false) => {
                let name = &found.topic.name;
                return Err(invalid_request(format!(
                    "The copy of {name} has failed; delete the topic to copy it again, or force the promotion."
                )));
            }
        };

        found.store_and_fence(draft, found.in_state(state, None, wall_ms));
    }
    Ok(())
}

pub(super) fn cancel_promotion(draft: &mut Draft, copies: &[CopyRef], reason: &str, wall_ms: i64) {
    for wanted in copies {
        if let Ok(found) = find_in(draft, *wanted, &[CopyState::Promoting]) {
            found.store_and_fence(draft, found.in_state(CopyState::Copying, Some(reason), wall_ms));
        }
    }
}

pub(super) fn finish_promotion(
    draft: &mut Draft,
    copies: &[(CopyRef, Vec<i64>)],
    wall_ms: i64,
) -> Result<(), ApiError> {
    for (wanted, ends) in copies {
        let found = find_in(draft, *wanted, &[CopyState::Promoting, CopyState::Forcing])?;
        if ends.len() != found.topic.partitions.len() {
            return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, "The copy has gained partitions."));
        }

        let promoted = TopicCopy { promoted_ends: ends.clone(), ..found.in_state(CopyState::Promoted, None, wall_ms) };
        found.store_and_fence(draft, promoted);
    }
    Ok(())
}

/// A promoted topic keeps its [`TopicCopy`], which the retention of its copied records and offsets needs.
pub(super) fn delete_unpromoted(draft: &mut Draft, link: &Link, is_allowed: bool) -> Result<(), ApiError> {
    for Found { topic, .. } in all_of(draft, link).into_iter().filter(|found| found.copy.is_read_only()) {
        if is_allowed {
            last_tiered_topic::remove_topic(draft, topic.id)?;
        } else {
            let why = format!(
                "The topic {} is not promoted. Keep the copies with `millrace link promote {}`, or delete them with --delete-copies.",
                topic.name, link.name
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, why));
        }
    }
    Ok(())
}
