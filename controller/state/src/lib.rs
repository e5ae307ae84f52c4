//! The controller's state machine: turns a command into metadata records and a reply, without I/O. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod acls;
mod alter_partition;
mod brokers;
mod bucket_restore;
mod compat;
mod configs;
mod create_partitions;
mod create_topics;
mod delegation_tokens;
mod delete_topics;
mod disable_tiering;
mod documents;
mod draft;
mod election;
mod features;
mod last_tiered_topic;
mod links;
mod log_dirs;
mod log_election;
mod log_reports;
mod maintenance;
mod named_configs;
mod operations;
mod partition_change;
mod placement;
mod producer_ids;
mod quorum_recovery;
mod quotas;
mod read_only;
mod reassignment;
mod rollback;
mod scram;
mod service_topics;
mod sessions;
mod snapshot;
#[cfg(test)]
mod tests;
mod tiering;
mod validation;

use millrace_metadata::config::BrokerDefaults;
use millrace_metadata::features::{Feature, TABLE};
use millrace_metadata::{Command, Image, NodeId, Record, Reply};
use rand_09::RngCore;

#[doc(hidden)]
pub use crate::compat::*;
pub use bucket_restore::{RestoredMetadata, place_restored_replicas};
pub use delegation_tokens::remove_expired as remove_expired_tokens;
pub use draft::{Draft, min_isr_of};
pub use election::{balance_leaders, elect_unclean};
pub use features::{QuorumMember, bootstrap};
pub use operations::{advance_operation, current_operation, health_problem, unavailable_broker, wait_reason};
pub use quorum_recovery::{new_quorum_records, partitions_at_risk};
pub use rollback::Rollback;
pub use scram::bootstrap_users;
pub use sessions::{Session, Sessions};
pub use snapshot::records as snapshot_records;

const DAY_MS: i64 = 24 * 3600 * 1000;

/// The controller settings that decisions depend on.
#[derive(Debug, Clone, PartialEq)]
pub struct Defaults {
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub replication_factor: i16,
    /// Static defaults of the topic settings, among them `min.insync.replicas` and `unclean.leader.election.enable`.
    pub topic: BrokerDefaults,
    /// `delegation.token.max.lifetime.ms`.
    pub token_lifetime_ms: i64,
    /// `delegation.token.expiry.time.ms`.
    pub token_renewal_ms: i64,
    /// The features that this version supports.
    pub features: &'static [Feature],
}

impl Default for Defaults {
    fn default() -> Self {
        Defaults {
            num_partitions: 1,
            replication_factor: 1,
            topic: BrokerDefaults::default(),
            token_lifetime_ms: 7 * DAY_MS,
            token_renewal_ms: DAY_MS,
            features: TABLE,
        }
    }
}

/// The inputs of a decision other than the image.
pub struct Cx<'a> {
    /// The id of the active controller.
    pub me: NodeId,
    /// Monotonic time, for broker sessions.
    pub now_ms: i64,
    /// Wall-clock time in ms since the Unix epoch.
    pub wall_ms: i64,
    pub rng: &'a mut dyn RngCore,
    pub defaults: &'a Defaults,
    pub sessions: &'a Sessions,
    /// The quorum members, for commands that check feature support.
    pub quorum: &'a [QuorumMember],
}

/// Decides one command. Returns its records and the reply to send once they are committed.
///
/// A rejected command generates no records. A batch generates the records of its accepted items.
pub fn decide(image: &Image, command: &Command, cx: &mut Cx<'_>) -> (Vec<Record>, Reply) {
    let mut draft = Draft::new(image.clone()).with_full_dirs(cx.sessions);
    let reply = decide_into(&mut draft, command, cx);
    (draft.into_records(), reply)
}

/// Like [`decide`], on top of uncommitted decisions. All records of the draft commit atomically.
pub fn decide_into(draft: &mut Draft, command: &Command, cx: &mut Cx<'_>) -> Reply {
    match command {
        Command::CreateTopics { topics, validate_only } => Reply::CreateTopics(
            draft.decide_or_validate(*validate_only, |draft| create_topics::topics(draft, topics, cx)),
        ),
        Command::DeleteTopics { topics } => {
            let results = delete_topics::topics(draft, topics);
            operations::forget_deleted_topics(draft, cx.wall_ms);
            Reply::DeleteTopics(results)
        }
        Command::CreatePartitions { topics, validate_only } => Reply::CreatePartitions(
            draft.decide_or_validate(*validate_only, |draft| create_partitions::topics(draft, topics, cx)),
        ),
        Command::AlterConfigs { changes, validate_only } => Reply::AlterConfigs(
            draft.decide_or_validate(*validate_only, |draft| configs::alter(draft, changes, cx.defaults)),
        ),
        Command::ElectLeaders { unclean, partitions } => {
            Reply::ElectLeaders(election::leaders(draft, *unclean, partitions.as_deref(), cx.defaults))
        }
        Command::AlterPartitionReassignments { partitions, allow_rf_change } => {
            let results = reassignment::partitions(draft, partitions, *allow_rf_change, cx.defaults);
            operations::apply_manual_reassignments(draft, partitions, &results, cx);
            Reply::AlterPartitionReassignments(results)
        }
        Command::UpdateFeatures { changes, validate_only } => Reply::UpdateFeatures(
            draft.decide_or_validate(*validate_only, |draft| features::update(draft, changes, cx)),
        ),
        Command::AllocateProducerIds { broker, broker_epoch } => {
            Reply::AllocateProducerIds(producer_ids::allocate(draft, *broker, *broker_epoch, cx.wall_ms))
        }
        Command::RegisterBroker { cluster_id, registration, unclean } => {
            Reply::RegisterBroker(brokers::register(draft, cluster_id, registration, *unclean, cx))
        }
        Command::BrokerHeartbeat(beat) => Reply::BrokerHeartbeat(brokers::heartbeat(draft, beat, cx)),
        Command::UnregisterBroker { broker } => {
            Reply::UnregisterBroker(brokers::unregister(draft, *broker, cx.defaults))
        }
        Command::FenceBroker { broker, broker_epoch } => {
            Reply::FenceBroker(brokers::fence_command(draft, *broker, *broker_epoch, cx))
        }
        Command::AlterPartition { broker, broker_epoch, changes } => {
            Reply::AlterPartition(alter_partition::alter(draft, *broker, *broker_epoch, changes, cx.defaults))
        }
        Command::AssignReplicasToDirs { broker, broker_epoch, dirs } => {
            Reply::AssignReplicasToDirs(log_dirs::assign(draft, *broker, *broker_epoch, dirs, cx.defaults))
        }
        Command::ReportLogs { broker, broker_epoch, reports } => {
            Reply::ReportLogs(log_reports::report(draft, *broker, *broker_epoch, reports, cx.defaults))
        }
        Command::RegisterController(registration) => Reply::RegisterController(features::register(draft, registration)),
        Command::CreateAcls { acls } => Reply::CreateAcls(acls::create(draft, acls)),
        Command::DeleteAcls { filters } => Reply::DeleteAcls(acls::delete(draft, filters)),
        Command::AlterScram { deletions, upsertions } => {
            Reply::AlterScram(scram::alter(draft, deletions, upsertions, cx.rng))
        }
        Command::AlterClientQuotas { changes, validate_only } => {
            Reply::AlterClientQuotas(draft.decide_or_validate(*validate_only, |draft| quotas::alter(draft, changes)))
        }
        Command::DelegationToken(command) => Reply::DelegationToken(delegation_tokens::decide(draft, command, cx)),
        Command::Configuration { command, validate_only } => Reply::Configuration(
            draft.decide_or_validate(*validate_only, |draft| named_configs::decide(draft, command, cx)),
        ),
        Command::Operation { command, validate_only } => {
            Reply::Operation(draft.decide_or_validate(*validate_only, |draft| operations::decide(draft, command, cx)))
        }
        Command::AlterDocuments { changes } => {
            let result = documents::alter(draft, changes, cx);
            operations::forget_deleted_topics(draft, cx.wall_ms);
            Reply::AlterDocuments(result)
        }
        Command::Tiering { broker, broker_epoch, command } => {
            let result = tiering::decide(draft, *broker, *broker_epoch, command, cx);
            // The last tiered topic may have waited for an internal one.
            disable_tiering::finish(draft);
            Reply::Tiering(result)
        }
        Command::Link { link, command, validate_only } => {
            let result = draft.decide_or_validate(*validate_only, |draft| links::decide(draft, *link, command, cx));
            operations::forget_deleted_topics(draft, cx.wall_ms);
            Reply::Link(result)
        }
    }
}
