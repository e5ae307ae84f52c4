//! Drains a broker or one of its log directories, and blocks new replicas there. A broker's replicas are reassigned in
//! batches. A directory's replicas are moved by their broker, which reads the drained set from the image.
//!
//! The steps of a broker's drain are the targets that it has found full. They get no further replica from it.

use std::collections::BTreeSet;

use millrace_metadata::command::Reassignment;
use millrace_metadata::operation::{Operation, OperationKind, OperationState, ReplicaLocation, Step, StepState};
use millrace_metadata::{ApiError, DirId, ErrorCode, Image, NodeId, PartitionImage, Record};

use super::health::{cannot_copy, is_full, lost_brokers, must_wait};
use super::{cancel_reassignments, leaders, throttle};
use crate::draft::indexed;
use crate::election::sweep;
use crate::partition_change::Election;
use crate::placement::Loads;
use crate::validation::invalid_request;
use crate::{Cx, Defaults, Draft, reassignment};

/// Partitions that move concurrently (Amazon MSK's recommendation for one reassignment).
const BATCH_PARTITIONS: usize = 10;

pub(super) fn plan(
    image: &Image,
    holder: ReplicaLocation,
    path: &str,
    bytes_per_second: i64,
) -> Result<OperationKind, ApiError> {
    let id = holder.broker;
    let broker = image.broker(id).ok_or_else(|| {
        ApiError::new(ErrorCode::BrokerIdNotRegistered, format!("No broker with id {id} is registered."))
    })?;
    let elsewhere = match holder.dir {
        None => image.brokers().any(|b| b.id != id && !is_drained(image, b.id, None)),
        Some(own) => broker.dirs.iter().any(|dir| *dir != own && !is_drained(image, id, Some(*dir))),
    };
    if !elsewhere {
        return Err(invalid_request(match holder.dir {
            None => format!("There is no other broker that could take the replicas of broker {id}."),
            Some(_) => format!("Broker {id} has no other directory for the replicas in {path}."),
        }));
    }

    // The other partitions of a lost broker lack a replica now, so they move first.
    let mut hosted = indexed(image.topics()).filter(|(_, _, partition)| partition.replicas.contains(&id));
    let is_urgent = !broker.is_active() && hosted.any(|(_, _, p)| p.has_leader() && !is_unmovable(image, p, id));
    if holder.dir.is_none()
        && !is_urgent
        && let Some((partition, factor)) = unmovable_partition(image, id)
    {
        let why = format!(
            "{partition} has {factor} replica(s), and no other broker could take that of broker {id}. Add a broker first, or give the topic fewer replicas."
        );
        return Err(invalid_request(why));
    }

    if bytes_per_second < 0 {
        return Err(invalid_request(format!("The throttle cannot be negative: {bytes_per_second} bytes per second.")));
    }
    Ok(OperationKind::Drain { location: holder, path: path.to_owned(), bytes_per_second, throttled_topics: Vec::new() })
}

pub(super) fn is_drained(image: &Image, broker: NodeId, dir: Option<DirId>) -> bool {
    image.drained().contains(&ReplicaLocation { broker, dir })
}

/// The first partition that already has a replica on every other available broker, with its replica count.
fn unmovable_partition(image: &Image, leaving: NodeId) -> Option<(String, usize)> {
    let (topic, index, partition) =
        indexed(image.topics()).find(|(_, _, partition)| is_unmovable(image, partition, leaving))?;
    Some((format!("{}-{index}", topic.name), partition.replicas.len()))
}

fn is_unmovable(image: &Image, partition: &PartitionImage, leaving: NodeId) -> bool {
    partition.replicas.contains(&leaving)
        && !partition.is_reassigning()
        && image.brokers().all(|b| is_drained(image, b.id, None) || partition.replicas.contains(&b.id))
}

fn count(image: &Image, holder: ReplicaLocation) -> usize {
    image.topics_by_id().flat_map(|topic| &topic.partitions).filter(|p| holder.has_replica(p)).count()
}

fn mark(draft: &mut Draft, holder: ReplicaLocation, drained: bool) {
    if draft.image().drained().contains(&holder) != drained {
        draft.push(Record::Drained { location: holder, drained });
    }
}

pub(super) fn advance(
    draft: &mut Draft,
    operation: &mut Operation,
    holder: ReplicaLocation,
    bytes_per_second: i64,
    cx: &mut Cx<'_>,
) {
    if draft.image().broker(holder.broker).is_none() {
        if operation.state == OperationState::Running {
            remove_throttle(draft, &operation.kind, cx.defaults);
        }

        operation.state = OperationState::Done;
        if let (None, left @ 1..) = (holder.dir, count(draft.image(), holder)) {
            operation.state = OperationState::Failed;
            operation.reason = format!(
                "broker {} was unregistered with {left} replica(s); `millrace rebalance apply` replaces them",
                holder.broker
            );
        }
        return;
    }

    if operation.state == OperationState::Planned {
        if !must_wait(draft.image(), operation, cx.defaults) {
            operation.state = OperationState::Running;
            operation.started_ms = cx.wall_ms;
            operation.replicas = i32::try_from(count(draft.image(), holder)).unwrap_or(i32::MAX);
            mark(draft, holder, true);
            match holder.dir {
                Some(_) => throttle::moves(draft, holder.broker, Some(bytes_per_second), cx.defaults),
                // Move all leaderships at once, so that clients refresh their metadata once instead of after every
                // move.
                None => sweep(draft, cx.defaults, |p| p.leader == holder.broker, |c| c),
            }
        }

        return;
    }

    if holder.dir.is_none() {
        return advance_broker_drain(draft, operation, holder.broker, cx);
    }

    // The broker starts no further move while its directory is unmarked.
    mark(draft, holder, !operation.paused);
    if !operation.paused && count(draft.image(), holder) == 0 {
        remove_throttle(draft, &operation.kind, cx.defaults);
        operation.state = OperationState::Done;
    }
}

fn advance_broker_drain(draft: &mut Draft, operation: &mut Operation, broker: NodeId, cx: &mut Cx<'_>) {
    let drained = lost_brokers(draft.image());

    // The cancellation frees space, so the partition that has filled a disk would otherwise be sent there again.
    for full in cancel_stuck_moves(draft, broker, &drained, cx.defaults) {
        if operation.steps.iter().all(|step| step.broker != full) {
            operation.steps.push(Step { broker: full, state: StepState::Reverted, since_ms: cx.wall_ms });
        }
    }

    // Wait until the new replicas of the current batch are in sync.
    let copying = indexed(draft.image().topics()).filter(|(_, _, p)| p.removing.contains(&broker) && p.has_leader());
    let topics: BTreeSet<String> = copying.map(|(topic, _, _)| topic.name.to_string()).collect();
    if !topics.is_empty() {
        return keep_throttled(draft, operation, topics, cx.defaults);
    }

    if must_wait(draft.image(), operation, cx.defaults) {
        return throttle_topics(draft, operation, BTreeSet::new(), cx.defaults);
    }

    match start_batch(draft, broker, &operation.steps, cx) {
        Ok(topics) => {
            if topics.is_none() && leaders::even_out(draft, cx.defaults) {
                operation.state = OperationState::Done;
            }
            throttle_topics(draft, operation, topics.unwrap_or_default(), cx.defaults);
        }
        Err(error) => {
            stop(draft, &operation.kind, cx.defaults);
            operation.state = OperationState::Failed;
            operation.reason = error.message;

            // Later drains must not wait for a lost broker.
            if drained.contains(&broker) {
                mark(draft, ReplicaLocation { broker, dir: None }, true);
                operation.reason += &format!("; if broker {broker} returns, run `millrace broker undrain {broker}`");
            }
        }
    }
}

/// Cancels the moves of the broker's partitions that await a lost or full replica, whoever started them. Returns the
/// brokers of the full ones.
fn cancel_stuck_moves(draft: &mut Draft, broker: NodeId, lost: &[NodeId], defaults: &Defaults) -> BTreeSet<NodeId> {
    let image = draft.image().clone();
    let mut partitions = BTreeSet::new();
    let mut full = BTreeSet::new();

    for (topic, index, p) in indexed(image.topics()).filter(|(_, _, p)| p.replicas.contains(&broker)) {
        for id in p.replicas.iter().copied().filter(|id| awaits(p, *id)) {
            if cannot_copy(draft, p, id) {
                full.insert(id);
            } else if !is_gone(&image, lost, id) {
                continue;
            }
            partitions.insert((&*topic.name, index));
        }
    }

    cancel_reassignments(draft, defaults, |topic, index, _| partitions.contains(&(topic, index)));
    full
}

/// Whether a broker is unregistered or `lost`. Any drain replaces its replicas too.
fn is_gone(image: &Image, lost: &[NodeId], broker: NodeId) -> bool {
    lost.contains(&broker) || image.broker(broker).is_none()
}

/// A reassignment awaits its new replicas. If it lowers the replication factor, it also awaits those that stay.
fn awaits(partition: &PartitionImage, broker: NodeId) -> bool {
    let stays = partition.replicas.contains(&broker) && !partition.removing.contains(&broker);
    partition.adding.contains(&broker) || (stays && partition.removing.len() > partition.adding.len())
}

/// The throttle of a running batch is gone if its partitions were offline, or if another operation passed the drain.
fn keep_throttled(draft: &mut Draft, operation: &mut Operation, topics: BTreeSet<String>, defaults: &Defaults) {
    let OperationKind::Drain { bytes_per_second: rate @ 1.., throttled_topics, .. } = &operation.kind else { return };
    if topics.iter().all(|topic| throttled_topics.contains(topic)) {
        throttle::resume_rates(draft, *rate, true, defaults);
    } else {
        throttle_topics(draft, operation, topics, defaults);
    }
}

/// Throttles exactly these topics.
fn throttle_topics(draft: &mut Draft, operation: &mut Operation, topics: BTreeSet<String>, defaults: &Defaults) {
    let OperationKind::Drain { bytes_per_second, throttled_topics: held, .. } = &mut operation.kind else { return };
    if *bytes_per_second <= 0 {
        return;
    }

    let finished = held.iter().filter(|topic| !topics.contains(*topic));
    throttle::replicas(draft, finished.map(String::as_str), false, defaults);
    throttle::replicas(draft, topics.iter().map(String::as_str), true, defaults);

    match (held.is_empty(), topics.is_empty()) {
        (true, true) => {}
        (true, false) => throttle::rates(draft, Some(*bytes_per_second), |_| true, defaults),
        (false, true) => throttle::rates(draft, None, |_| true, defaults),
        // A rate that the operator has set during the drain stays.
        (false, false) => {
            throttle::resume_rates(draft, *bytes_per_second, true, defaults);
            throttle::rates(draft, Some(*bytes_per_second), |rate| rate.is_none(), defaults);
        }
    }
    *held = topics.into_iter().collect();
}

/// Starts the next batch of moves and returns its topics, or `None` if no partition is left.
fn start_batch(
    draft: &mut Draft,
    broker: NodeId,
    full_targets: &[Step],
    cx: &mut Cx<'_>,
) -> Result<Option<BTreeSet<String>>, ApiError> {
    let mut loads = Loads::of(draft.image());
    loads.exclude(|id| id == broker || is_full(draft, id) || full_targets.iter().any(|step| step.broker == id));
    let lost = lost_brokers(draft.image());
    let mut moves = Vec::new();
    let mut left = false;
    let mut unplaced = None;

    for (topic, partition, p) in indexed(draft.image().topics()).filter(|(_, _, p)| p.replicas.contains(&broker)) {
        left = true;
        if p.is_reassigning() || !p.has_leader() {
            continue;
        }

        let Some(replicas) = loads.replace(p, broker, cx.rng) else {
            unplaced
                .get_or_insert_with(|| format!("{}-{partition} finds no other broker with room for it", topic.name));
            continue;
        };

        // The same move replaces other lost replicas, as far as there are brokers.
        let mut target = PartitionImage { replicas: replicas.into_iter().collect(), ..p.clone() };
        for gone in p.replicas.iter().filter(|id| **id != broker && is_gone(draft.image(), &lost, **id)) {
            if let Some(replicas) = loads.replace(&target, *gone, cx.rng) {
                target.replicas = replicas.into_iter().collect();
            }
        }

        let replicas = target.replicas.to_vec();
        moves.push(Reassignment { topic: topic.name.to_string(), partition, replicas: Some(replicas) });
        if moves.len() >= BATCH_PARTITIONS {
            break;
        }
    }

    // The drain of a lost broker fails only after all other partitions have their replica again.
    if let Some(why) = unplaced.filter(|_| moves.is_empty() || !lost.contains(&broker)) {
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, why));
    }

    for ((topic, partition), result) in reassignment::partitions(draft, &moves, false, cx.defaults) {
        result.map_err(|error| {
            ApiError::new(error.code, format!("{topic}-{partition} cannot move: {}", error.message))
        })?;
    }
    if !left {
        return Ok(None);
    }
    Ok(Some(moves.into_iter().map(|reassignment| reassignment.topic).collect()))
}

/// Cancels the moves in progress and allows new replicas again.
pub(super) fn stop(draft: &mut Draft, kind: &OperationKind, defaults: &Defaults) {
    let OperationKind::Drain { location: holder, .. } = kind else { return };
    if holder.dir.is_none() {
        cancel_reassignments(draft, defaults, |_, _, p| p.removing.contains(&holder.broker));
    }
    remove_throttle(draft, kind, defaults);
    mark(draft, *holder, false);
    if holder.dir.is_none() {
        sweep(draft, defaults, |p| has_yielded_leadership(p, holder.broker), |c| c.election(Election::Preferred));
    }
}

fn has_yielded_leadership(partition: &PartitionImage, broker: NodeId) -> bool {
    partition.replicas.first() == Some(&broker) && partition.leader != broker
}

/// Removes the throttle only if this operation set one.
pub(super) fn remove_throttle(draft: &mut Draft, kind: &OperationKind, defaults: &Defaults) {
    let OperationKind::Drain { location, bytes_per_second: 1.., throttled_topics, .. } = kind else { return };
    match location.dir {
        None if throttled_topics.is_empty() => {}
        None => {
            throttle::replicas(draft, throttled_topics.iter().map(String::as_str), false, defaults);
            throttle::rates(draft, None, |_| true, defaults);
        }
        Some(_) => throttle::moves(draft, location.broker, None, defaults),
    }
}

/// Allows new replicas again. A no-op if the target is not drained.
pub(super) fn undrain(draft: &mut Draft, holder: ReplicaLocation) -> Result<(), ApiError> {
    let draining = draft.image().operations().iter().find(|o| {
        !o.state.is_finished() && matches!(o.kind, OperationKind::Drain { location, .. } if location == holder)
    });
    if let Some(operation) = draining {
        return Err(invalid_request(format!("Operation {} is draining it; cancel the operation.", operation.id)));
    }
    mark(draft, holder, false);
    Ok(())
}
