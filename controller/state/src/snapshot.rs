//! Converts an image to snapshot records.

use millrace_metadata::named_config::{Applied, NewRevision, RevisionId};
use millrace_metadata::quota::ClientQuota;
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::scram::ScramUser;
use millrace_metadata::{Image, Record};

/// The records that rebuild this image when applied to an empty one with the same index and term. The iterator is lazy,
/// so a large image is not held twice.
pub fn records(image: &Image) -> impl Iterator<Item = Record> + '_ {
    let cluster =
        if image.cluster_id.is_empty() { None } else { Some(Record::ClusterId { id: image.cluster_id.to_string() }) };
    let features = image.features.iter();
    let features = features.map(|(name, level)| Record::FeatureLevel { name: name.clone(), level: *level });
    // Must follow the feature records, which overwrite `features_index`.
    let counters =
        Record::Counters { last_broker_epoch: image.last_broker_epoch, features_index: image.features_index };
    let ids = Record::ProducerIds { broker: -1, broker_epoch: -1, next: image.next_producer_id };

    cluster
        .into_iter()
        .chain(features)
        .chain([counters, ids])
        .chain(image.controllers().map(|c| Record::RegisterController(Box::new((**c).clone()))))
        .chain(brokers(image))
        .chain(image.deleted_topics().map(|id| Record::RemoveTopic { id: *id }))
        .chain(topics(image))
        .chain(links(image))
        .chain(replica_logs(image))
        .chain(configs(image))
        .chain(tiering(image))
        .chain(image.acls().iter().map(|acl| Record::Acl(Box::new((**acl).clone()))))
        .chain(image.scram().decoy.map(|decoy| Record::ScramDecoy(Box::new(decoy))))
        .chain(scram_users(image))
        .chain(quotas(image))
        .chain(image.delegation_tokens().values().map(|token| Record::DelegationToken(Box::new((**token).clone()))))
        .chain(configurations(image))
        .chain(image.operations().iter().map(|operation| Record::Operation(Box::new((**operation).clone()))))
        .chain(image.drained().iter().map(|holder| Record::Drained { location: *holder, drained: true }))
        .chain(image.documents().under("").map(|document| Record::Document(Box::new((**document).clone()))))
}

fn links(image: &Image) -> impl Iterator<Item = Record> + '_ {
    let links = image.links().values().map(|link| Record::Link(Box::new((**link).clone())));
    let copies = image.topics().filter_map(|topic| {
        let copy = Box::new((**topic.copy.as_ref()?).clone());
        Some(Record::TopicCopy { topic: topic.id, copy: Some(copy) })
    });
    links.chain(copies)
}

fn replica_logs(image: &Image) -> impl Iterator<Item = Record> + '_ {
    let all = image.all_replica_logs();
    all.map(|(&(topic, index), logs)| Record::ReplicaLogs { topic, index, logs: Box::new(logs.clone()) })
}

fn tiering(image: &Image) -> impl Iterator<Item = Record> + '_ {
    let claim = image.tiering().claim().map(|claim| Record::BucketClaim(Box::new(claim)));
    let heads = image.tiering().heads().map(|(&(topic, index), head)| Record::RemoteHead {
        topic,
        index,
        head: Some(Box::new((**head).clone())),
    });
    let lease = image.tiering().lease().map(|lease| Record::BucketLease(Box::new(lease)));
    let damage = image.tiering().damaged().map(|(&(topic, index), damage)| Record::BucketDamage {
        topic,
        index,
        damage: Some(*damage),
    });
    let disabling = image.tiering().disabling().map(|topic| Record::DisableTiering { topic: *topic, is_pending: true });
    let starts = image.tiering().all_local_starts().map(|(&(topic, index), starts)| Record::LocalStarts {
        topic,
        index,
        starts: Box::new(starts.clone()),
    });

    claim.into_iter().chain(lease).chain(disabling).chain(heads).chain(damage).chain(starts)
}

fn configurations(image: &Image) -> impl Iterator<Item = Record> + '_ {
    let all = image.configurations();
    let revisions = all.iter().flat_map(|(name, revisions)| {
        revisions.iter().map(|(number, revision)| {
            let id = RevisionId { configuration: name.clone(), number: *number };
            Record::Revision(Box::new(NewRevision { id, revision: (**revision).clone() }))
        })
    });
    let applied = Some(all.applied()).filter(|applied| **applied != Applied::default());
    revisions
        .chain(applied.map(|applied| Record::AppliedRevision(Box::new(applied.clone()))))
        .chain(all.reports().map(|report| Record::RevisionReport(Box::new((**report).clone()))))
}

fn scram_users(image: &Image) -> impl Iterator<Item = Record> + '_ {
    image.scram().iter().flat_map(|(name, credentials)| {
        credentials.iter().map(|(mechanism, credential)| {
            let name = name.clone();
            let credential = (**credential).clone();
            Record::ScramUser(Box::new(ScramUser { name, mechanism: *mechanism, credential }))
        })
    })
}

fn quotas(image: &Image) -> impl Iterator<Item = Record> + '_ {
    image.quotas().iter().flat_map(|(entity, limits)| {
        limits.iter().map(|(key, value)| {
            Record::ClientQuota(Box::new(ClientQuota { entity: (**entity).clone(), key, value: Some(value) }))
        })
    })
}

fn brokers(image: &Image) -> impl Iterator<Item = Record> + '_ {
    image.brokers().map(|b| Record::RegisterBroker {
        registration: Box::new(BrokerRegistration {
            id: b.id,
            incarnation: b.incarnation,
            endpoints: b.endpoints.clone(),
            rack: b.rack.clone(),
            dirs: b.dirs.clone(),
            features: b.features.clone(),
        }),
        epoch: b.epoch,
        fenced: b.fenced,
        in_controlled_shutdown: b.in_controlled_shutdown,
        index: b.registered_at,
        shutdown_at: b.shutdown_at,
    })
}

fn topics(image: &Image) -> impl Iterator<Item = Record> + '_ {
    image.topics().flat_map(|topic| {
        let head = Record::Topic { name: topic.name.to_string(), id: topic.id };
        let parts = (0..).zip(&topic.partitions).map(|(index, partition)| Record::Partition {
            topic: topic.id,
            index,
            partition: Box::new(partition.clone()),
        });
        std::iter::once(head).chain(parts)
    })
}

fn configs(image: &Image) -> impl Iterator<Item = Record> + '_ {
    image.configs().flat_map(|(resource, values)| {
        values.iter().map(|(key, value)| Record::config(resource.clone(), key, Some(value.clone())))
    })
}
