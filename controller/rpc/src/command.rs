//! Converts commands to and from protobuf.

use millrace_metadata::command::{
    ConfigChange, ConfigOp, ConfigOpKind, DirAssignment, FeatureChange, FeatureChangeKind, Heartbeat, IsrChange,
    NewPartitions, NewTopic, Reassignment, TopicRef,
};
use millrace_metadata::operation::OperationCommand;
use millrace_metadata::{Command, NodeId};

use crate::convert::{Convert, enumeration, message, oneof, required};
use crate::pb::BrokerEpoch;
use crate::pb::command::Kind;
use crate::pb::topic_ref::By;
use crate::{DecodeError, pb};

pub fn command_to_pb(command: &Command) -> pb::Command {
    pb::Command { kind: command.to_pb() }
}

pub fn command_from_pb(command: pb::Command) -> Result<Command, DecodeError> {
    Command::from_pb(command.kind)
}

oneof! {
    Command <=> Kind, "kind of command";
    CreateTopics { topics, validate_only } <=> CreateTopics(pb::CreateTopics { topics, validate_only }),
    DeleteTopics { topics } <=> DeleteTopics(pb::DeleteTopics { topics }),
    CreatePartitions { topics, validate_only } <=> CreatePartitions(pb::CreatePartitions { topics, validate_only }),
    AlterConfigs { changes, validate_only } <=> AlterConfigs(pb::AlterConfigs { changes, validate_only }),
    ElectLeaders { unclean, partitions } <=> ElectLeaders(pb::ElectLeaders { unclean, partitions }),
    AlterPartitionReassignments { partitions, allow_rf_change }
        <=> AlterReassignments(pb::AlterReassignments { partitions, allow_rf_change }),
    UpdateFeatures { changes, validate_only } <=> UpdateFeatures(pb::UpdateFeatures { changes, validate_only }),
    AllocateProducerIds { broker, broker_epoch }
        <=> AllocateProducerIds(pb::AllocateProducerIds { broker: Some(BrokerEpoch { broker, epoch: broker_epoch }) }),
    RegisterBroker { cluster_id, registration, unclean }
        <=> RegisterBroker(pb::RegisterBrokerRequest { cluster_id, registration, unclean }),
    BrokerHeartbeat(heartbeat) <=> Heartbeat(heartbeat),
    UnregisterBroker { broker } <=> UnregisterBroker(broker),
    FenceBroker { broker, broker_epoch } <=> FenceBroker(BrokerEpoch { broker, epoch: broker_epoch }),
    AlterPartition { broker, broker_epoch, changes }
        <=> AlterPartition(pb::AlterPartition { broker: Some(BrokerEpoch { broker, epoch: broker_epoch }), changes }),
    AssignReplicasToDirs { broker, broker_epoch, dirs }
        <=> AssignDirs(pb::AssignDirs { broker: Some(BrokerEpoch { broker, epoch: broker_epoch }), dirs }),
    ReportLogs { broker, broker_epoch, reports } <=> ReportLogs(pb::ReportLogs { broker, broker_epoch, reports }),
    RegisterController(registration) <=> RegisterController(registration),
    CreateAcls { acls } <=> CreateAcls(pb::Acls { acls }),
    DeleteAcls { filters } <=> DeleteAcls(pb::AclFilters { filters }),
    AlterScram { deletions, upsertions } <=> AlterScram(pb::AlterScram { deletions, upsertions }),
    AlterClientQuotas { changes, validate_only }
        <=> AlterClientQuotas(pb::AlterClientQuotas { changes, validate_only }),
    DelegationToken(command) <=> DelegationToken(command),
    Configuration { command, validate_only }
        <=> Configuration(pb::ConfigurationCommand { action: command, validate_only }),
    AlterDocuments { changes } <=> AlterDocuments(pb::AlterDocuments { changes }),
    Tiering { broker, broker_epoch, command } <=> Tiering(pb::TieringCommand { broker, broker_epoch, action: command }),
    Link { link, command, validate_only } <=> Link(pb::LinkCommand { link, action: command, validate_only }),
    ;
    to_pb {
        Command::Operation { command, validate_only } => Kind::Operation(pb::OperationCommand {
            requester: command.requester.clone(),
            action: command.action.to_pb(),
            validate_only: *validate_only,
            paused: command.paused,
        }),
    }
    from_pb {
        Kind::Operation(pb::OperationCommand { requester, action, validate_only, paused }) => {
            let command = OperationCommand { requester, action: Convert::from_pb(action)?, paused };
            Command::Operation { command, validate_only }
        }
        Kind::AllocateProducerIds(_) | Kind::AlterPartition(_) | Kind::AssignDirs(_) => {
            return Err(DecodeError::Unknown("broker"));
        }
    }
}

message!(NewTopic { name, partitions, replication_factor as "replication factor", assignments, configs } <=> NewTopic);
message!((partition: i32, replicas: Vec<NodeId>) <=> Assignment);
message!((key: String, value: Option<String>) <=> KeyValue);

oneof! {
    TopicRef <=> By, "topic";
    Name(name) <=> Name(name),
    Id(id) <=> Id(id),
}
message!((by: TopicRef) <=> TopicRef);
required!(TopicRef, TopicRef, "topic");

message!(NewPartitions { name, count, assignments } <=> MorePartitions);
message!((replicas: Vec<Vec<NodeId>>) <=> Assignments);

message!(ConfigChange { resource, ops, replace } <=> ConfigChange);
message!(ConfigOp { key, op, value } <=> ConfigOp);
enumeration!(ConfigOpKind { Set, Delete, Append, Subtract }, "config operation");

message!((topics: Vec<(String, Vec<i32>)>) <=> PartitionList);
message!((topic: String, partitions: Vec<i32>) <=> TopicPartitions);

message!(Reassignment { topic, partition, replicas } <=> Reassignment);

message!(FeatureChange { name, kind, level as "feature level" } <=> FeatureChange);
enumeration!(FeatureChangeKind { Upgrade, SafeDowngrade, UnsafeDowngrade }, "kind of feature change");

message!(IsrChange { topic, partition, leader_epoch, partition_epoch, isr, recovering } <=> IsrChange);
message!((node: NodeId, epoch: i64) <=> BrokerState);

message!(DirAssignment { dir, partitions } <=> DirAssignment);

impl Convert<pb::Heartbeat> for Heartbeat {
    fn to_pb(&self) -> pb::Heartbeat {
        pb::Heartbeat {
            broker: Some(BrokerEpoch { broker: self.broker, epoch: self.broker_epoch }),
            applied: self.applied,
            want_fence: self.want_fence,
            want_shutdown: self.want_shutdown,
            offline_dirs: self.offline_dirs.to_pb(),
            full_dirs: self.full_dirs.to_pb(),
            min_insync_replicas: self.min_insync_replicas,
        }
    }

    fn from_pb(beat: pb::Heartbeat) -> Result<Self, DecodeError> {
        let BrokerEpoch { broker, epoch } = beat.broker.ok_or(DecodeError::Unknown("broker"))?;
        Ok(Heartbeat {
            broker,
            broker_epoch: epoch,
            applied: beat.applied,
            want_fence: beat.want_fence,
            want_shutdown: beat.want_shutdown,
            offline_dirs: Convert::from_pb(beat.offline_dirs)?,
            full_dirs: Convert::from_pb(beat.full_dirs)?,
            min_insync_replicas: beat.min_insync_replicas,
        })
    }
}
