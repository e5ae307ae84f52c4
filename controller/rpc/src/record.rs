//! Converts metadata records to and from protobuf.

use std::collections::BTreeMap;

use millrace_metadata::record::{
    BrokerRegistration, ConfigChange, ControllerRegistration, FeatureRange, PartitionDelta,
};
use millrace_metadata::{ConfigResource, Endpoint, PartitionImage, Record, ResourceKind};

use crate::convert::{Convert, decode_fields, kafka_code, message, oneof, required};
use crate::pb::record::Kind;
use crate::{DecodeError, pb};

pub fn records_to_pb<'a>(records: impl IntoIterator<Item = &'a Record>) -> Vec<pb::Record> {
    records.into_iter().map(record_to_pb).collect()
}

pub fn records_from_pb(records: Vec<pb::Record>) -> Result<Vec<Record>, DecodeError> {
    records.into_iter().map(record_from_pb).collect()
}

pub fn record_to_pb(record: &Record) -> pb::Record {
    pb::Record { kind: record.to_pb() }
}

pub fn record_from_pb(record: pb::Record) -> Result<Record, DecodeError> {
    Record::from_pb(record.kind)
}

/// Encodes the feature levels that a node supports.
pub fn ranges_to_pb(ranges: &[FeatureRange]) -> Vec<pb::FeatureRange> {
    ranges.iter().map(FeatureRange::to_pb).collect()
}

pub fn ranges_from_pb(ranges: Vec<pb::FeatureRange>) -> Result<Vec<FeatureRange>, DecodeError> {
    Convert::from_pb(ranges)
}

/// Encodes a cluster's finalized feature levels.
pub fn levels_to_pb(levels: &BTreeMap<String, i16>) -> Vec<pb::FeatureLevel> {
    levels.to_pb()
}

pub fn levels_from_pb(levels: Vec<pb::FeatureLevel>) -> Result<BTreeMap<String, i16>, DecodeError> {
    Convert::from_pb(levels)
}

oneof! {
    Record <=> Kind, "kind of record";
    ClusterId { id } <=> ClusterId(pb::ClusterId { id }),
    RegisterBroker { registration, epoch, fenced, in_controlled_shutdown, index, shutdown_at }
        <=> RegisterBroker(pb::RegisterBroker {
            registration, epoch, fenced, in_controlled_shutdown, index, shutdown_at
        }),
    BrokerChange { id, epoch, fenced, in_controlled_shutdown, dirs }
        <=> BrokerChange(pb::BrokerChange { id, epoch, fenced, in_controlled_shutdown, dirs }),
    UnregisterBroker { id, epoch } <=> UnregisterBroker(pb::UnregisterBroker { id, epoch }),
    Topic { name, id } <=> Topic(pb::Topic { name, id }),
    Partition { topic, index, partition } <=> Partition(pb::NewPartition { topic, index, partition }),
    RemoveTopic { id } <=> RemoveTopic(pb::RemoveTopic { id }),
    Config(change) <=> Config(change),
    FeatureLevel { name, level as "feature level" } <=> FeatureLevel(pb::FeatureLevel { name, level }),
    ProducerIds { broker, broker_epoch, next } <=> ProducerIds(pb::ProducerIds { broker, broker_epoch, next }),
    Counters { last_broker_epoch, features_index } <=> Counters(pb::Counters { last_broker_epoch, features_index }),
    RegisterController(registration) <=> RegisterController(registration),
    Acl(acl) <=> Acl(acl),
    RemoveAcl(acl) <=> RemoveAcl(acl),
    ScramUser(user) <=> ScramUser(user),
    RemoveScramUser { name, mechanism } <=> RemoveScramUser(pb::ScramKey { name, mechanism }),
    ScramDecoy(decoy) <=> ScramDecoy(decoy),
    ClientQuota(quota) <=> ClientQuota(quota),
    DelegationToken(token) <=> DelegationToken(token),
    RemoveDelegationToken { id } <=> RemoveDelegationToken(id),
    Revision(revision) <=> Revision(revision),
    RemoveConfiguration { name } <=> RemoveConfiguration(name),
    AppliedRevision(applied) <=> AppliedRevision(applied),
    RevisionReport(report) <=> RevisionReport(report),
    Operation(operation) <=> Operation(operation),
    RemoveOperation { id } <=> RemoveOperation(id),
    Drained { location, drained } <=> Drained(pb::Drained { holder: location, drained }),
    Document(document) <=> Document(document),
    RemoveDocument { key } <=> RemoveDocument(key),
    ReplicaLogs { topic, index, logs } <=> ReplicaLogs(pb::PartitionLogs { topic, index, logs }),
    BucketClaim(claim) <=> BucketClaim(claim),
    RemoteHead { topic, index, head } <=> RemoteHead(pb::PartitionHead { topic, index, head }),
    BucketLease(lease) <=> BucketLease(lease),
    BucketDamage { topic, index, damage } <=> BucketDamage(pb::PartitionDamage { topic, index, damage }),
    LocalStarts { topic, index, starts } <=> LocalStarts(pb::PartitionStarts { topic, index, starts }),
    DisableTiering { topic, is_pending } <=> DisableTiering(pb::DisableTiering { topic, is_pending }),
    Link(link) <=> Link(link),
    RemoveLink { name } <=> RemoveLink(name),
    TopicCopy { topic, copy } <=> TopicCopy(pb::CopiedTopic { topic, copy }),
    ;
    to_pb {
        Record::PartitionChange { topic, index, delta } => {
            Kind::PartitionChange(delta_to_pb(topic.to_pb(), *index, delta))
        }
    }
    from_pb {
        Kind::PartitionChange(change) => delta_from_pb(change)?,
    }
}

message!(FeatureRange { name, min as "feature level", max as "feature level" } <=> FeatureRange);
message!((name: String, level: i16 as "feature level") <=> FeatureLevel);

message!(ControllerRegistration { id, dir, features } <=> ControllerRegistration);
message!(BrokerRegistration { id, incarnation, endpoints, rack, dirs, features } <=> BrokerRegistration);
required!(BrokerRegistration, BrokerRegistration, "broker registration");
message!(Endpoint { listener, host, port as "port", security_protocol as "security protocol" } <=> Endpoint);

message!(ConfigChange { resource, key, value } <=> Config);
message!(ConfigResource { kind, name } <=> Resource);
required!(ConfigResource, Resource, "resource");
kafka_code!(ResourceKind, "kind of resource");

required!(PartitionImage, Partition, "partition");

impl Convert<pb::Partition> for PartitionImage {
    fn to_pb(&self) -> pb::Partition {
        pb::Partition {
            replicas: self.replicas.to_vec(),
            dirs: self.dirs.to_pb(),
            isr: self.isr.to_vec(),
            elr: self.elr.to_vec(),
            last_known_elr: self.last_known_elr.to_vec(),
            adding: self.adding.to_vec(),
            removing: self.removing.to_vec(),
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            recovering: self.recovering,
            unclean_epoch: (self.clean_epochs > 0).then(|| self.unclean_epoch()),
            rollback_epoch: self.rollback_epoch,
        }
    }

    fn from_pb(p: pb::Partition) -> Result<Self, DecodeError> {
        let mut partition = PartitionImage {
            replicas: p.replicas.into(),
            dirs: Convert::from_pb(p.dirs)?,
            isr: p.isr.into(),
            elr: p.elr.into(),
            last_known_elr: p.last_known_elr.into(),
            adding: p.adding.into(),
            removing: p.removing.into(),
            leader: p.leader,
            leader_epoch: p.leader_epoch,
            partition_epoch: p.partition_epoch,
            recovering: p.recovering,
            rollback_epoch: p.rollback_epoch,
            ..PartitionImage::default()
        };
        partition.set_unclean_epoch(p.unclean_epoch.unwrap_or(p.leader_epoch));
        Ok(partition)
    }
}

fn delta_to_pb(topic: Vec<u8>, index: i32, delta: &PartitionDelta) -> pb::PartitionChange {
    pb::PartitionChange {
        topic,
        index,
        replicas: delta.replicas.to_pb(),
        dirs: delta.dirs.to_pb(),
        isr: delta.isr.to_pb(),
        elr: delta.elr.to_pb(),
        last_known_elr: delta.last_known_elr.to_pb(),
        adding: delta.adding.to_pb(),
        removing: delta.removing.to_pb(),
        leader: delta.leader,
        recovering: delta.recovering,
    }
}

fn delta_from_pb(change: pb::PartitionChange) -> Result<Record, DecodeError> {
    let pb::PartitionChange { topic, replicas, dirs, isr, elr, last_known_elr, adding, removing, .. } = change;
    let pb::PartitionChange { index, leader, recovering, .. } = change;
    decode_fields!(replicas, dirs, isr, elr, last_known_elr, adding, removing, topic);
    let delta = PartitionDelta { replicas, dirs, isr, elr, last_known_elr, adding, removing, leader, recovering };
    Ok(Record::PartitionChange { topic, index, delta: Box::new(delta) })
}
