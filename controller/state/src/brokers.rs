//! Broker registration, heartbeats, fencing and controlled shutdown (`ClusterControlManager`,
//! `BrokerHeartbeatManager`).

use std::collections::BTreeSet;

use millrace_metadata::command::{Heartbeat, HeartbeatState, Registered};
use millrace_metadata::limits::DIRS_PER_BROKER_MAX;
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::{ApiError, BrokerImage, DirId, ErrorCode, Image, NodeId, PartitionImage, Record};

use crate::configs::init_cluster_min_isr;
use crate::draft::elr_enabled;
use crate::election::sweep;
use crate::features::supports;
use crate::{Cx, Defaults, Draft, disable_tiering, maintenance, operations, tiering};

/// Registers a new incarnation or amends the current one. A new incarnation stays fenced until a heartbeat shows that
/// it has caught up.
pub(crate) fn register(
    draft: &mut Draft,
    cluster_id: &str,
    registration: &BrokerRegistration,
    unclean: bool,
    cx: &mut Cx<'_>,
) -> Result<Registered, ApiError> {
    let id = registration.id;
    if *cluster_id != *draft.image().cluster_id {
        let text = format!("This is cluster {}, not {cluster_id}.", draft.image().cluster_id);
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, text));
    }

    let existing = draft.image().broker(id).cloned();
    let same = existing.as_ref().filter(|b| b.incarnation == registration.incarnation);
    if existing.is_some() && same.is_none() && cx.sessions.is_live(id, cx.now_ms) {
        let text = format!("Another broker with id {id} is alive.");
        return Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, text));
    }

    check_dirs(draft.image(), registration)?;
    supports(draft.image(), &registration.features)?;
    let (epoch, fenced, in_controlled_shutdown) = match same {
        Some(b) => (b.epoch, b.fenced, b.in_controlled_shutdown),
        None => (next_epoch(draft.image()), true, false),
    };
    if same.is_none() && existing.as_ref().is_some_and(|b| !b.fenced) {
        fence_with_suspects(draft, id, cx);
    }

    draft.push(Record::RegisterBroker {
        registration: Box::new(registration.clone()),
        epoch,
        fenced,
        in_controlled_shutdown,
        index: same.map_or(0, |b| b.registered_at),
        shutdown_at: same.map_or(0, |b| b.shutdown_at),
    });

    let vanished: Vec<DirId> =
        existing.iter().flat_map(|b| &b.dirs).copied().filter(|d| !registration.dirs.contains(d)).collect();
    if same.is_none() {
        remove_from_isrs(draft, id, unclean, cx.defaults);
        let replaced = existing.as_ref().is_some_and(|b| registration.dirs.iter().any(|dir| !b.dirs.contains(dir)));
        drop_lost_replicas(draft, id, DirChanges { vanished: !vanished.is_empty(), replaced }, cx.defaults);
    } else {
        remove_dirs_from_isrs(draft, id, &vanished, cx.defaults);
    }

    Ok(Registered { epoch })
}

/// Uses the Raft index as the epoch, as Kafka does, unless that would not increase the epoch.
fn next_epoch(image: &Image) -> i64 {
    let index = i64::try_from(image.index + 1).unwrap_or(i64::MAX);
    index.max(image.last_broker_epoch + 1)
}

fn check_dirs(image: &Image, registration: &BrokerRegistration) -> Result<(), ApiError> {
    let dirs = &registration.dirs;
    if dirs.is_empty() || dirs.len() > DIRS_PER_BROKER_MAX {
        return Err(invalid_registration(format!(
            "A broker registers with 1 to {DIRS_PER_BROKER_MAX} log directories."
        )));
    }
    if dirs.iter().any(|d| *d == DirId::UNASSIGNED || *d == DirId::LOST) {
        return Err(invalid_registration("A log directory has a reserved id."));
    }
    if dirs.iter().collect::<BTreeSet<_>>().len() != dirs.len() {
        return Err(invalid_registration("Two log directories have the same id."));
    }

    let others = image.brokers().filter(|b| b.id != registration.id);
    match others.flat_map(|b| b.dirs.iter().map(move |d| (b.id, d))).find(|(_, d)| dirs.contains(d)) {
        Some((owner, dir)) => Err(invalid_registration(format!("Log directory {dir} belongs to broker {owner}."))),
        None => Ok(()),
    }
}

fn invalid_registration(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRegistration, why)
}

/// Removes a broker from all ISRs and leaderships. If `unclean`, it may have lost committed records and also leaves the
/// ELRs.
fn remove_from_isrs(draft: &mut Draft, id: NodeId, unclean: bool, defaults: &Defaults) {
    if unclean {
        sweep(draft, defaults, |p| p.isr.contains(&id) || p.elr.contains(&id), |c| c.unclean_shutdown(id));
    } else {
        sweep(draft, defaults, |p| p.isr.contains(&id) || p.leader == id, |c| c.without(id));
    }
}

/// How a broker's log directories changed since its previous registration.
#[derive(Debug, Clone, Copy)]
struct DirChanges {
    /// An online directory is missing. Unassigned and withdrawn replicas may have been in it.
    vanished: bool,
    /// The broker has a new directory, where the replicas of the lost one restart. Their directory stays unassigned
    /// until the broker reports it, so that a fresh copy is not mistaken for one in the lost directory.
    replaced: bool,
}

/// Marks the replicas in missing directories as lost, even after a clean shutdown: a replica that restarts in another
/// directory is empty.
fn drop_lost_replicas(draft: &mut Draft, id: NodeId, changes: DirChanges, defaults: &Defaults) {
    let Some(broker) = draft.image().broker(id).cloned() else {
        return;
    };
    sweep(
        draft,
        defaults,
        |p| is_replica_lost(p, &broker, &changes),
        |change| {
            if changes.replaced { change.lost(id).dir(id, DirId::UNASSIGNED) } else { change.lost(id) }
        },
    );
}

fn is_replica_lost(partition: &PartitionImage, broker: &BrokerImage, changes: &DirChanges) -> bool {
    match partition.dir_of(broker.id) {
        Some(DirId::UNASSIGNED | DirId::LOST) => changes.vanished,
        Some(dir) => !broker.dirs.contains(&dir),
        None => false,
    }
}

fn change_broker(broker: &BrokerImage, fenced: Option<bool>, in_controlled_shutdown: Option<bool>) -> Record {
    Record::BrokerChange { id: broker.id, epoch: broker.epoch, fenced, in_controlled_shutdown, dirs: None }
}

fn fence(draft: &mut Draft, broker: &BrokerImage, defaults: &Defaults) {
    draft.push(change_broker(broker, Some(true), None));
    remove_from_isrs(draft, broker.id, false, defaults);
}

fn unfence(draft: &mut Draft, broker: &BrokerImage, defaults: &Defaults) {
    draft.push(change_broker(broker, Some(false), None));
    sweep(draft, defaults, |p| !p.has_leader(), |c| c);
}

fn start_shutdown(draft: &mut Draft, broker: &BrokerImage, defaults: &Defaults) {
    if !broker.in_controlled_shutdown {
        draft.push(change_broker(broker, None, Some(true)));
    }
    remove_from_isrs(draft, broker.id, false, defaults);
}

/// Fences a broker whose session expired.
pub(crate) fn fence_command(draft: &mut Draft, id: NodeId, epoch: i64, cx: &Cx<'_>) -> Result<(), ApiError> {
    let broker = draft.broker_at(id, epoch)?.clone();
    if !broker.fenced && !fence_with_suspects(draft, id, cx) {
        fence(draft, &broker, cx.defaults);
    }
    Ok(())
}

/// Fences brokers that crashed together in one change, and returns whether there were several. Fenced one by one, the
/// first would leave a full ISR and miss the ELR, although it may have the only undamaged replica.
fn fence_with_suspects(draft: &mut Draft, id: NodeId, cx: &Cx<'_>) -> bool {
    let crashed = draft.image().brokers().filter(|b| !b.fenced && (b.id == id || cx.sessions.is_suspect(b.id)));
    let (ids, records): (Vec<_>, Vec<_>) = crashed.map(|b| (b.id, change_broker(b, Some(true), None))).unzip();
    if ids.len() < 2 || !elr_enabled(draft.image()) {
        return false;
    }
    for record in records {
        draft.push(record);
    }
    sweep(
        draft,
        cx.defaults,
        |p| ids.iter().any(|id| p.isr.contains(id) || p.leader == *id),
        |change| ids.iter().fold(change, |change, id| change.without(*id)),
    );
    true
}

pub(crate) fn unregister(draft: &mut Draft, id: NodeId, defaults: &Defaults) -> Result<(), ApiError> {
    let Some(broker) = draft.image().broker(id).cloned() else {
        let text = format!("Broker {id} is not registered.");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text));
    };
    draft.push(change_broker(&broker, Some(true), None));
    remove_from_isrs(draft, id, true, defaults);
    operations::release_broker(draft, id, defaults);
    maintenance::release_broker(draft, id);
    draft.push(Record::UnregisterBroker { id, epoch: broker.epoch });
    disable_tiering::release_broker(draft, defaults);
    tiering::resume_reassignments(draft, defaults);
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BrokerState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

/// Handles a heartbeat (`BrokerHeartbeatManager.calculateNextBrokerState`).
pub(crate) fn heartbeat(draft: &mut Draft, request: &Heartbeat, cx: &mut Cx<'_>) -> Result<HeartbeatState, ApiError> {
    let broker = draft.broker_at(request.broker, request.broker_epoch)?.clone();
    init_cluster_min_isr(draft, request, cx.defaults);
    let caught_up = request.applied >= broker.registered_at;
    let current = match (broker.fenced, broker.in_controlled_shutdown) {
        (true, _) => BrokerState::Fenced,
        (false, true) => BrokerState::ControlledShutdown,
        (false, false) => BrokerState::Unfenced,
    };
    let next = next_state(draft.image(), current, request, caught_up, cx);

    if next != current {
        match next {
            BrokerState::ShutdownNow if broker.fenced => {}
            BrokerState::Fenced | BrokerState::ShutdownNow => fence(draft, &broker, cx.defaults),
            BrokerState::Unfenced => unfence(draft, &broker, cx.defaults),
            BrokerState::ControlledShutdown => start_shutdown(draft, &broker, cx.defaults),
        }
    }

    dirs_offline(draft, request, cx.defaults);
    dirs_full(draft, request, cx.defaults);
    let fenced = matches!(next, BrokerState::Fenced | BrokerState::ShutdownNow);
    Ok(HeartbeatState { caught_up, fenced, should_shutdown: next == BrokerState::ShutdownNow })
}

fn next_state(image: &Image, current: BrokerState, request: &Heartbeat, caught_up: bool, cx: &Cx<'_>) -> BrokerState {
    match current {
        BrokerState::Fenced if request.want_shutdown => BrokerState::ShutdownNow,
        BrokerState::Fenced if !request.want_fence && caught_up => BrokerState::Unfenced,
        BrokerState::Fenced => BrokerState::Fenced,
        BrokerState::Unfenced if request.want_fence && request.want_shutdown => BrokerState::ShutdownNow,
        BrokerState::Unfenced if request.want_fence => BrokerState::Fenced,
        BrokerState::Unfenced if request.want_shutdown && is_leader(image, request.broker) => {
            BrokerState::ControlledShutdown
        }
        BrokerState::Unfenced if request.want_shutdown => BrokerState::ShutdownNow,
        BrokerState::Unfenced => BrokerState::Unfenced,
        BrokerState::ControlledShutdown if is_leader(image, request.broker) => BrokerState::ControlledShutdown,
        BrokerState::ControlledShutdown | BrokerState::ShutdownNow => {
            // The other brokers must have applied the leader changes, or they would still direct clients and fetches to
            // this one.
            let others = image.brokers().filter(|b| b.is_active() && b.id != request.broker).map(|b| b.id);
            let shutdown_at = image.broker(request.broker).map_or(0, |b| b.shutdown_at);
            if cx.sessions.lowest_applied(others) >= shutdown_at {
                BrokerState::ShutdownNow
            } else {
                BrokerState::ControlledShutdown
            }
        }
    }
}

fn is_leader(image: &Image, broker: NodeId) -> bool {
    image.topics_by_id().any(|t| t.partitions.iter().any(|p| p.leader == broker))
}

/// A failed directory takes only its own replicas offline.
fn dirs_offline(draft: &mut Draft, request: &Heartbeat, defaults: &Defaults) {
    let Some(broker) = draft.image().broker(request.broker).cloned() else {
        return;
    };

    let lost: Vec<DirId> = broker.dirs.iter().copied().filter(|d| request.offline_dirs.contains(d)).collect();
    if lost.is_empty() {
        return;
    }

    let online = broker.dirs.iter().copied().filter(|d| !lost.contains(d)).collect();
    draft.push(Record::BrokerChange {
        id: broker.id,
        epoch: broker.epoch,
        fenced: None,
        in_controlled_shutdown: None,
        dirs: Some(online),
    });
    remove_dirs_from_isrs(draft, broker.id, &lost, defaults);
}

/// Replicas on a full disk yield leadership and ISR membership to replicas with free space. No record stores which
/// disks are full; every heartbeat reports it.
fn dirs_full(draft: &mut Draft, request: &Heartbeat, defaults: &Defaults) {
    let Some(broker) = draft.image().broker(request.broker).cloned() else {
        return;
    };
    draft.set_full_dirs(&broker, &request.full_dirs);
    if !request.full_dirs.is_empty() {
        sweep(
            draft,
            defaults,
            |p| p.isr.len() > 1 && p.isr.contains(&broker.id) && is_in_dirs(p, broker.id, &request.full_dirs),
            |c| c.full(broker.id),
        );
    }
}

/// Removes the broker's replicas in these directories from their ISRs and leaderships.
fn remove_dirs_from_isrs(draft: &mut Draft, id: NodeId, dirs: &[DirId], defaults: &Defaults) {
    let Some(offline) = dirs.first() else { return };
    sweep(draft, defaults, |p| is_in_dirs(p, id, dirs), |c| c.without(id));

    // A withdrawn replica counts as part of an offline directory until its broker reports it again.
    sweep(draft, defaults, |p| p.dir_of(id) == Some(DirId::LOST), |c| c.dir(id, *offline));
}

fn is_in_dirs(partition: &PartitionImage, broker: NodeId, dirs: &[DirId]) -> bool {
    partition.dir_of(broker).is_some_and(|dir| dirs.contains(&dir))
}
