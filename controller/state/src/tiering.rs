//! The claim of the bucket, the commits of uploads, and the checks of the settings of tiered topics.

use millrace_metadata::config::TopicConfig;
use millrace_metadata::features::{self, BUCKET_LEASES, TIERED_STORAGE};
use millrace_metadata::names::is_service_state;
use millrace_metadata::tiering::{
    BucketClaim, BucketLease, Damage, DamageUpdate, Generation, HeadUpdate, NO_HEAD, RemoteHead, TieringCommand,
};
use millrace_metadata::{ApiError, Image, NodeId, Record, TopicId};

use crate::partition_change::update_partition;
use crate::validation::invalid_config;
use crate::{Cx, Defaults, Draft, last_tiered_topic};

const FEATURE: &str = "Tiered topics";

/// Ignores what is outdated. The sender sees the outcome in its image.
pub(crate) fn decide(
    draft: &mut Draft,
    node: NodeId,
    broker_epoch: i64,
    command: &TieringCommand,
    cx: &mut Cx<'_>,
) -> Result<(), ApiError> {
    features::require(draft.image(), TIERED_STORAGE, FEATURE)?;
    draft.broker_at(node, broker_epoch)?;
    if matches!(
        command,
        TieringCommand::Renew { .. } | TieringCommand::Release { .. } | TieringCommand::SetDamage { .. }
    ) {
        features::require(draft.image(), BUCKET_LEASES, "Leases on the bucket")?;
    }

    let newest_token = draft.image().tiering().newest_token();
    match (command, draft.image().tiering().claim()) {
        (TieringCommand::Begin, None) => new_claim(draft, 0, cx),
        (TieringCommand::Reclaim { incarnation }, Some(claim))
            if claim.is_rolled_back && *incarnation >= claim.generation.incarnation =>
        {
            new_claim(draft, *incarnation, cx);
        }
        (TieringCommand::OpenGeneration { generation }, Some(claim)) => {
            let next = Generation { number: claim.generation.number + 1, ..claim.generation };
            // Opening the newest one again postpones the next.
            if [claim.generation, next].contains(generation) && !claim.is_rolled_back {
                draft.push(Record::BucketClaim(Box::new(BucketClaim {
                    generation: *generation,
                    opened_ms: cx.wall_ms,
                    ..claim
                })));
                resume_reassignments(draft, cx.defaults);
            }
        }
        (TieringCommand::Commit { updates }, Some(claim)) => {
            for update in updates {
                if let Some(record) = commit(draft.image(), node, claim, update) {
                    draft.push(record);
                    last_tiered_topic::end_recovery(draft, node, update.topic, update.partition);
                }
            }
        }
        (TieringCommand::Renew { token }, Some(claim)) if newest_token == Some(*token) && !claim.is_rolled_back => {
            renew(draft, node, cx);
        }
        (TieringCommand::Release { token }, Some(claim)) if newest_token == Some(*token) && !claim.is_rolled_back => {
            draft.push(Record::BucketClaim(Box::new(BucketClaim { is_rolled_back: true, ..claim })));
        }
        (TieringCommand::SetDamage { updates }, Some(_)) => {
            for update in updates {
                set_damage(draft, update, cx.defaults);
            }
        }
        _ => {}
    }
    Ok(())
}

fn new_claim(draft: &mut Draft, incarnation: u32, cx: &mut Cx<'_>) {
    let generation = Generation { incarnation, number: 0 };
    let claim = BucketClaim { generation, token: cx.rng.next_u64(), opened_ms: cx.wall_ms, is_rolled_back: false };
    draft.push(Record::BucketClaim(Box::new(claim)));
}

fn renew(draft: &mut Draft, holder: NodeId, cx: &mut Cx<'_>) {
    let lease = BucketLease {
        sequence: draft.image().tiering().lease().map_or(1, |lease| lease.sequence + 1),
        token: cx.rng.next_u64(),
        holder,
        last_broker_epoch: draft.image().last_broker_epoch,
    };
    draft.push(Record::BucketLease(Box::new(lease)));
}

fn set_damage(draft: &mut Draft, update: &DamageUpdate, defaults: &Defaults) {
    let current = draft.image().tiering().damage((update.topic, update.partition));
    let damage = if current == update.expected {
        update.damage
    } else {
        current.into_iter().chain(update.damage).reduce(Damage::union)
    };

    if damage != current {
        draft.push(Record::BucketDamage { topic: update.topic, index: update.partition, damage });
        update_partition(draft, (update.topic, update.partition), defaults);
    }
}

/// Ends the reassignments that no longer need their old replicas, after a takeover or the removal of a broker.
pub(crate) fn resume_reassignments(draft: &mut Draft, defaults: &Defaults) {
    let image = draft.image().clone();
    for (key, _) in image.tiering().heads() {
        if image.partition_by_id(*key).is_some_and(|partition| !partition.removing.is_empty()) {
            update_partition(draft, *key, defaults);
        }
    }
}

fn commit(image: &Image, node: NodeId, claim: BucketClaim, update: &HeadUpdate) -> Option<Record> {
    let key = (update.topic, update.partition);
    let topic = image.topic_by_id(&update.topic)?;
    let partition = topic.partition(update.partition)?;
    let current = image.tiering().head(key);

    // Any broker may move the records of a partition without a leader to other objects.
    let keeps_end = current.zip(update.head.as_ref()).is_some_and(|(current, head)| head.end == current.end);
    // A takeover gives up the lost records that the leader of an internal partition waits for.
    let gives_up =
        update.head.is_none() && claim.is_rolled_back && partition.recovering && is_service_state(&topic.name);
    let may_commit = partition.leader == node || (!partition.has_leader() && keeps_end) || gives_up;

    let is_current = may_commit
        && partition.leader_epoch == update.leader_epoch
        && current.map_or(NO_HEAD, |head| head.version) == update.expected
        && update.generation.is_none_or(|generation| claim.is_open(generation));
    if !is_current || (update.head.is_some() != image.is_uploaded(&topic.name) && !gives_up) {
        return None;
    }

    let mut head = update.head.clone();
    if let (Some(head), Some(current)) = (&mut head, current) {
        if head.end < current.end {
            return None;
        }
        // Deletions do not change the version, so that they do not invalidate an upload.
        head.advance_start(current.start);
    }
    Some(head_record(key, head))
}

/// The record that deletes a partition's uploaded records below `start`, if it has any.
pub(crate) fn advance_start(image: &Image, key: (TopicId, i32), start: i64) -> Option<Record> {
    let mut head = RemoteHead::clone(image.tiering().head(key).filter(|head| head.start < start)?);
    head.advance_start(start);
    Some(head_record(key, Some(head)))
}

fn head_record(key: (TopicId, i32), head: Option<RemoteHead>) -> Record {
    Record::RemoteHead { topic: key.0, index: key.1, head: head.map(Box::new) }
}

/// Checks that topic `name`, which need not exist, may get `config`.
pub(crate) fn check_topic(image: &Image, name: &str, config: &TopicConfig) -> Result<(), ApiError> {
    let is_disabling = image.topic_id(name).is_some_and(|id| image.tiering().is_disabling(&id));
    let was_enabled = image.is_tiered(name) && !is_disabling;

    if was_enabled && !config.remote.is_enabled && !config.remote.deletes_on_disable {
        return Err(invalid_config(format!(
            "Turning off remote.storage.enable deletes the records of {name} that are only in the bucket. To confirm that, also set remote.log.delete.on.disable=true. To keep them and stop uploading, set remote.log.copy.disable=true, local.retention.ms=-2 and local.retention.bytes=-2 instead."
        )));
    }

    if config.remote.is_enabled && image.tiering().claim().is_none() {
        features::require(image, TIERED_STORAGE, FEATURE).map_err(|error| invalid_config(error.message))?;
        return Err(invalid_config(
            "Tiered storage is disabled in this cluster. Start the brokers with remote.log.storage.system.enable=true and rsm.config.url.",
        ));
    }
    Ok(())
}
