//! Leader elections: requested by ElectLeaders, triggered by broker changes, or periodic.

use std::collections::BTreeMap;

use millrace_metadata::command::PartitionKey;
use millrace_metadata::limits::ELECTIONS_PER_SWEEP_MAX;
use millrace_metadata::{ApiError, ErrorCode, PartitionImage, Record, TopicImage};

use crate::draft::{indexed, unclean_allowed};
use crate::partition_change::{ChangeBuilder, Election};
use crate::validation::{unknown_partition, unknown_topic};
use crate::{Defaults, Draft};

/// Elects leaders for the listed partitions, or for all that need an election (`electLeaders`).
pub(crate) fn leaders(
    draft: &mut Draft,
    unclean: bool,
    partitions: Option<&[(String, Vec<i32>)]>,
    defaults: &Defaults,
) -> BTreeMap<PartitionKey, Result<(), ApiError>> {
    let all = partitions.is_none();
    let requested: Vec<PartitionKey> = match partitions {
        Some(list) => list.iter().flat_map(|(t, ps)| ps.iter().map(move |p| (t.clone(), *p))).collect(),
        None => indexed(draft.image().topics()).map(|(topic, index, _)| (topic.name.to_string(), index)).collect(),
    };
    let mut results = BTreeMap::new();

    for key in requested {
        let result = elect_one(draft, &key, unclean, defaults);
        let needed = !matches!(&result, Err(e) if e.code == ErrorCode::ElectionNotNeeded);
        if needed || !all {
            results.insert(key, result);
        }
    }
    results
}

fn elect_one(
    draft: &mut Draft,
    (name, index): &PartitionKey,
    unclean: bool,
    defaults: &Defaults,
) -> Result<(), ApiError> {
    let topic = draft.image().topic(name).ok_or_else(|| unknown_topic(name))?;
    let partition = topic.partition(*index).ok_or_else(|| unknown_partition(name, *index))?;
    let done = if unclean { partition.has_leader() } else { partition.replicas.first() == Some(&partition.leader) };
    if done {
        return Err(ErrorCode::ElectionNotNeeded.into());
    }

    let election = if unclean { Election::Forced } else { Election::Preferred };
    let change = ChangeBuilder::new(draft, topic, *index, defaults).map(|c| c.election(election));
    let unavailable =
        if unclean { ErrorCode::EligibleLeadersNotAvailable } else { ErrorCode::PreferredLeaderNotAvailable };
    draft.push(change.and_then(ChangeBuilder::build).ok_or(unavailable)?);
    Ok(())
}

/// Applies `change`, and any resulting election, to every partition that `selects` selects.
pub(crate) fn sweep(
    draft: &mut Draft,
    defaults: &Defaults,
    selects: impl Fn(&PartitionImage) -> bool,
    change: impl for<'a> Fn(ChangeBuilder<'a>) -> ChangeBuilder<'a>,
) {
    change_partitions(draft, usize::MAX, |draft, topic, index, partition| {
        if !selects(partition) {
            return None;
        }
        change(ChangeBuilder::new(draft, topic, index, defaults)?).build()
    });
}

/// Runs pending elections and refreshes the ELR of the partitions that `selects` selects, in one topic or in all.
pub(crate) fn sweep_topics(
    draft: &mut Draft,
    defaults: &Defaults,
    only: Option<&str>,
    selects: impl Fn(&PartitionImage) -> bool,
) {
    let image = draft.image();
    let topics = match only {
        Some(name) => Vec::from_iter(image.topic(name)),
        None => Vec::from_iter(image.topics_by_id()),
    };
    let selected = indexed(topics.into_iter()).filter(|(_, _, partition)| selects(partition));
    let changes = selected.filter_map(|(topic, index, _)| ChangeBuilder::new(draft, topic, index, defaults)?.build());
    for record in Vec::from_iter(changes) {
        draft.push(record);
    }
}

/// Adds the first `limit` records that `make` returns. All are derived from the draft as it was before the first.
fn change_partitions(
    draft: &mut Draft,
    limit: usize,
    make: impl Fn(&Draft, &TopicImage, i32, &PartitionImage) -> Option<Record>,
) {
    let changes = indexed(draft.image().topics_by_id())
        .filter_map(|(topic, index, partition)| make(draft, topic, index, partition));
    let records: Vec<Record> = changes.take(limit).collect();
    for record in records {
        draft.push(record);
    }
}

/// Moves leadership back to in-sync preferred replicas (`auto.leader.rebalance.enable`), for at most
/// `ELECTIONS_PER_SWEEP_MAX` partitions.
pub fn balance_leaders(draft: &mut Draft, defaults: &Defaults) {
    change_partitions(draft, ELECTIONS_PER_SWEEP_MAX, |draft, topic, index, partition| {
        // A controller of an earlier release may have elected a broker that is in maintenance mode.
        if partition.replicas.first() == Some(&partition.leader) && !draft.image().is_in_maintenance(partition.leader) {
            return None;
        }
        ChangeBuilder::new(draft, topic, index, defaults)?.election(Election::Preferred).build()
    });
}

/// Runs unclean elections for leaderless partitions that allow them, at most `ELECTIONS_PER_SWEEP_MAX`.
pub fn elect_unclean(draft: &mut Draft, defaults: &Defaults) {
    change_partitions(draft, ELECTIONS_PER_SWEEP_MAX, |draft, topic, index, partition| {
        if partition.has_leader() || !unclean_allowed(draft.image(), topic, defaults) {
            return None;
        }
        ChangeBuilder::new(draft, topic, index, defaults)?.build()
    });
}
