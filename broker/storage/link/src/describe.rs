//! A link as this broker sees it.

use std::sync::atomic::Ordering;

use millrace_metadata::link::{CopyState, Link, LinkState, TopicCopy};
use millrace_metadata::{Image, TopicImage};
use millrace_replica::Partition;
use millrace_replica::copy::CopiedTxn;
use millrace_wire::extensions::{
    CopiedPartition, CopiedTransaction, CopyDescription, LinkDescription, LinkProperty, link_state,
};

use crate::comparison::Comparison;
use crate::findings::summarize;
use crate::host::LinkHost;
use crate::reports::{CoordinatorReport, CopyAttempt, PartitionReport, Reports, coordinator};
use crate::{differences, gaps};

const MAX_FINDINGS: usize = 100;

pub(crate) fn link(host: &dyn LinkHost, image: &Image, link: &Link, reports: &Reports) -> LinkDescription {
    let coordinator = coordinator(image, link).unwrap_or(-1);
    let CoordinatorReport { is_refreshed, comparison } = reports.report(image, link, host.id());
    let differences = differences::all(image, link, &comparison);

    let state = match link.state {
        LinkState::Active => link_state::ACTIVE,
        LinkState::Paused => link_state::PAUSED,
        LinkState::Promoted => link_state::PROMOTED,
    };

    LinkDescription {
        name: link.name.clone(),
        state: state.to_owned(),
        bootstrap_servers: link.spec.bootstrap_servers.clone(),
        source_cluster_id: link.source_cluster_id.clone(),
        created_ms: link.created_ms,
        settings: link
            .spec
            .settings
            .iter()
            .map(|(key, value)| LinkProperty { key: key.clone(), value: Some(value.clone()) })
            .collect(),
        copied_bytes: reports.copied_bytes.load(Ordering::Relaxed).cast_signed(),
        coordinator,
        refreshed_ms: comparison.compared_ms.filter(|_| is_refreshed).unwrap_or(-1),
        groups: i32::try_from(comparison.groups).unwrap_or(i32::MAX),
        active_groups: comparison.active_groups.clone(),
        findings: summarize(differences.iter().map(|(_, finding)| finding), MAX_FINDINGS),
        topics: image
            .copies(link.id)
            .map(|(local, copy)| topic(host, link, local, copy, reports, &comparison))
            .collect(),
    }
}

fn topic(
    host: &dyn LinkHost,
    link: &Link,
    topic: &TopicImage,
    copy: &TopicCopy,
    reports: &Reports,
    comparison: &Comparison,
) -> CopyDescription {
    // The partitions that were added after the promotion have no source.
    let count = if copy.is_read_only() { topic.partitions.len() } else { copy.promoted_ends.len() };

    let mut partitions = Vec::new();
    for (index, known) in (0..).zip(&topic.partitions).take(count).filter(|(_, known)| known.leader == host.id()) {
        let Ok(led) = host.replicas().partition_by_id(&topic.id, index) else { continue };

        // The epoch comes first, so that the offsets are not older than it.
        if led.leader_epoch() == known.leader_epoch && led.is_leader() {
            let mut report = reports.partitions.lock().get(&led.key()).cloned().unwrap_or_default();
            let is_fetching =
                link.state == LinkState::Active && copy.state == CopyState::Copying && report.error.is_none();
            if !is_fetching && report.source.map(|(_, seen_ms)| seen_ms) < comparison.compared_ms {
                let compared = comparison.source_ends(topic.id, index).zip(comparison.compared_ms);
                report.source = report.source.into_iter().chain(compared).max_by_key(|(ends, _)| ends.high_watermark);
            }
            report.error.take_if(|_| !matches!(copy.state, CopyState::Copying | CopyState::Promoting));
            let promoted_end_offset = copy.promoted_ends.get(index as usize).copied().unwrap_or(-1);

            let leader_epoch = known.leader_epoch;
            let attempt = CopyAttempt { link_version: link.version, copy_version: copy.version, leader_epoch };
            let needs_proof = matches!(copy.state, CopyState::Copying | CopyState::Promoting | CopyState::Failed);
            let verified = report.verified.filter(|verified| needs_proof && verified.attempt == attempt);
            // A leader stores an unproven tail before it reports a verification, so this image must be the newer one.
            let gaps = gaps::read(&host.image(), link, led.key()).ok();
            partitions.push(CopiedPartition {
                promoted_end_offset,
                is_unverified: needs_proof && (verified.is_none() || gaps.is_none()),
                verified_source_epoch: verified.map_or(-1, |verified| verified.source_epoch),
                verified_age_ms: verified.map_or(0, |verified| verified.sent_at.elapsed().as_millis() as i64),
                unproven_tail_id: gaps.map_or(0, |gaps| gaps.unproven_tail_id),
                ..partition(&led, leader_epoch, report)
            });
        }
    }

    let state = match copy.state {
        CopyState::Copying => link_state::COPYING,
        CopyState::Failed => link_state::FAILED,
        CopyState::Promoting | CopyState::Forcing => link_state::PROMOTING,
        CopyState::Promoted => link_state::PROMOTED,
    };

    CopyDescription {
        name: topic.name.to_string(),
        state: state.to_owned(),
        since_ms: copy.since_ms,
        reason: copy.reason.clone(),
        partition_count: count as i32,
        partitions,
    }
}

fn partition(partition: &Partition, leader_epoch: i32, report: PartitionReport) -> CopiedPartition {
    let source = report.source.map(|(ends, _)| ends);

    CopiedPartition {
        index: partition.index(),
        leader_epoch,
        log_start_offset: partition.log_start_offset(),
        last_stable_offset: partition.last_stable_offset(),
        high_watermark: partition.high_watermark(),
        log_end_offset: partition.log_end_offset(),
        promoted_end_offset: -1,
        source_start_offset: source.map_or(-1, |ends| ends.log_start),
        source_stable_offset: source.map_or(-1, |ends| ends.last_stable),
        source_end_offset: source.map_or(-1, |ends| ends.high_watermark),
        source_seen_ms: report.source.map_or(-1, |(_, seen_ms)| seen_ms),
        error: report.error,
        aborted: report.aborted.into_iter().map(transaction).collect(),
        open: partition.open_copied_transactions().into_iter().map(transaction).collect(),
        is_unverified: false,
        verified_source_epoch: -1,
        verified_age_ms: 0,
        unproven_tail_id: 0,
    }
}

fn transaction(txn: CopiedTxn) -> CopiedTransaction {
    CopiedTransaction { producer_id: txn.producer_id, first_offset: txn.first_offset }
}
