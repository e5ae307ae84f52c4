//! AlterDocuments: compare-and-swap of documents, and of the topics that they own.

use millrace_metadata::command::{DocumentChange, Layout, NewPartitions};
use millrace_metadata::document::{
    ABSENT, DELETED_LINKS_PREFIX, Document, FIREHOSE_PROGRESS_PREFIX, FIREHOSE_STAGING_PREFIX, LINK_KEY_PREFIX,
    MAPPING_PROGRESS_PREFIX,
};
use millrace_metadata::limits::{
    DELIVERY_RESERVE_BYTES, DOCUMENT_BYTES_MAX, DOCUMENTS_BYTES_MAX, DOCUMENTS_RESERVE_BYTES, follows_rollback,
};
use millrace_metadata::record::PartitionDelta;
use millrace_metadata::{ApiError, ErrorCode, Image, NodeId, Record, TopicId, features, upgrade_epochs};

use crate::validation::{invalid_request, limit_reached};
use crate::{Cx, Draft, create_partitions, create_topics, last_tiered_topic};

const DELIVERY_STATE_PREFIXES: [&str; 3] = [FIREHOSE_PROGRESS_PREFIX, FIREHOSE_STAGING_PREFIX, MAPPING_PROGRESS_PREFIX];

pub(crate) fn alter(draft: &mut Draft, changes: &[DocumentChange], cx: &mut Cx<'_>) -> Result<(), ApiError> {
    features::require_documents(draft.image())?;
    draft.atomically(|draft| changes.iter().try_for_each(|change| alter_one(draft, change, cx)))
}

fn alter_one(draft: &mut Draft, change: &DocumentChange, cx: &mut Cx<'_>) -> Result<(), ApiError> {
    let DocumentChange { key, version, .. } = change;
    let current = draft.image().documents().get(key).cloned();
    let found = current.as_ref().map_or(ABSENT, |document| document.version);
    let wanted = if change.value.is_some() { *version } else { ABSENT };
    if found == wanted {
        return Ok(());
    }
    if found != change.expected {
        return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, format!("{key} was changed concurrently.")));
    }
    let mut topic = current.as_ref().and_then(|old| old.topic);
    let mut shards = current.map(|old| old.shards.clone()).unwrap_or_default();
    let Some(value) = &change.value else {
        match topic {
            Some(id) => last_tiered_topic::remove_topic(draft, id)?,
            None => draft.push(Record::RemoveDocument { key: key.clone() }),
        }
        return Ok(());
    };
    if key.starts_with(LINK_KEY_PREFIX)
        && !key.starts_with(DELETED_LINKS_PREFIX)
        && !draft.image().links().values().any(|link| key.starts_with(&link.document_prefix()))
    {
        return Err(ApiError::new(ErrorCode::ResourceNotFound, "The link has been deleted."));
    }
    if value.len() > DOCUMENT_BYTES_MAX {
        return Err(limit_reached(format!("The description of {key} would exceed {DOCUMENT_BYTES_MAX} bytes.")));
    }
    if let Some(new) = change.create_topic.as_ref().filter(|_| topic.is_none()) {
        for created in create_topics::topics(draft, std::slice::from_ref(new), cx) {
            topic = Some(created.map_err(|(_, error)| error)?.id);
        }
    }
    if let Some((layout, topic)) = change.layout.as_ref().zip(topic) {
        apply_layout(draft, topic, layout, cx)?;
        shards = layout.shards.clone();
    }
    let before = draft.image().documents().bytes();
    let document = Document { key: key.clone(), version: *version, value: value.clone(), topic, shards };
    draft.push(Record::Document(Box::new(document)));

    let limit = total_limit(draft.image(), key);
    if draft.image().documents().bytes() > before.max(limit) {
        let why = format!("The descriptions of all streams would exceed {limit} bytes; delete some.");
        return Err(limit_reached(why));
    }
    Ok(())
}

fn total_limit(image: &Image, key: &str) -> usize {
    let mut limit = DOCUMENTS_BYTES_MAX;
    if image.level(features::MILLRACE_VERSION) >= features::CONFIRMED_POSITIONS {
        limit += DOCUMENTS_RESERVE_BYTES;
    }
    if DELIVERY_STATE_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
        limit += DELIVERY_RESERVE_BYTES;
    }
    limit
}

fn apply_layout(draft: &mut Draft, id: TopicId, layout: &Layout, cx: &mut Cx<'_>) -> Result<(), ApiError> {
    let topic = draft.image().topic_by_id(&id).ok_or(ErrorCode::UnknownTopicId)?.clone();
    if layout.partitions > 0 && topic.partition(layout.partitions - 1).is_none() {
        let more = NewPartitions { name: topic.name.to_string(), count: layout.partitions, assignments: None };
        create_partitions::for_owner(draft, &more, cx)?;
    }
    for &index in &layout.fenced {
        let partition = topic.partition(index).ok_or_else(|| invalid_request(format!("No partition {index}.")))?;
        bump_leader_epoch(draft, id, index, partition.leader);
    }
    Ok(())
}

/// A restored stream continues in a new epoch, so that its next records do not repeat the sequence numbers of lost ones.
pub(crate) fn store_upgrade_epochs(draft: &mut Draft) {
    let Some(document) = upgrade_epochs::document(draft.image()) else { return };
    draft.push(Record::Document(Box::new(document)));

    let owned: Vec<_> = draft.image().topics().filter(|topic| topic.owner.is_some()).cloned().collect();
    for topic in owned {
        for (index, partition) in (0..).zip(topic.partitions.iter()) {
            if partition.has_leader() && follows_rollback(partition.leader_epoch) {
                bump_leader_epoch(draft, topic.id, index, partition.leader);
            }
        }
    }
}

fn bump_leader_epoch(draft: &mut Draft, topic: TopicId, index: i32, leader: NodeId) {
    let delta = PartitionDelta { leader: Some(leader), ..PartitionDelta::default() };
    draft.push(Record::PartitionChange { topic, index, delta: Box::new(delta) });
}
