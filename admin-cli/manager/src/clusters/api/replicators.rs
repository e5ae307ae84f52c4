//! Creates, describes, lists, updates and deletes replicators.

use std::collections::BTreeSet;

use millrace_aws::Call;
use millrace_aws_model::msk::{
    self, ConsumerGroupOffsetSyncMode, ReplicationStartingPositionType as Position,
    ReplicationTopicNameConfigurationType as Naming, ReplicatorState, TargetCompressionType,
};

use crate::clusters::record::Vpc;
use crate::clusters::replicator::{Phase, Replicator, Selection, alias};
use crate::clusters::service::Clusters;
use crate::error::{Error, Result, ensure};
use crate::resource::Meta;
use crate::rest::{self, time};

/// A replicator reads and writes with the manager's own key, as a connector does.
fn authorize_workers(call: &Call) -> Result<()> {
    rest::require(call, "kafkaconnect:CreateConnector", "*")
}

pub async fn create(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateReplicatorResponse> {
    authorize_workers(call)?;
    let input: msk::CreateReplicatorRequest = rest::input(call)?;
    let name = input.replicator_name;
    let one = <[_; 1]>::try_from(input.replication_info_list);
    let [info] = one.map_err(|_| Error::Invalid("ReplicationInfoList must have one entry".into()))?;
    let topics = info.topic_replication;
    let groups = info.consumer_group_replication;
    let is_enhanced = groups.consumer_group_offset_sync_mode == Some(ConsumerGroupOffsetSyncMode::Enhanced);
    ensure!(!is_enhanced, "ConsumerGroupOffsetSyncMode must be LEGACY");

    let replicator = Replicator {
        meta: Meta::new(&call.location, "kafka", "replicator", name.clone(), input.tags.unwrap_or_default())?,
        description: input.description,
        role: input.service_execution_role_arn,
        log_delivery: input.log_delivery,
        clusters: input.kafka_clusters.into_iter().map(read_cluster).collect(),
        source_arn: info.source_kafka_cluster_arn,
        target_arn: info.target_kafka_cluster_arn,
        compression: info.target_compression_type.to_string(),
        starts_at_earliest: topics.starting_position.kind == Position::Earliest,
        keeps_topic_names: topics.topic_name_configuration.kind == Naming::Identical,
        topics: Selection::new(
            topics.topics_to_replicate,
            topics.topics_to_exclude,
            topics.detect_and_copy_new_topics,
        )?,
        copies_acls: topics.copy_access_control_lists_for_topics,
        copies_topic_settings: topics.copy_topic_configurations,
        groups: Selection::new(
            groups.consumer_groups_to_replicate,
            groups.consumer_groups_to_exclude,
            groups.detect_and_copy_new_consumer_groups,
        )?,
        copies_group_offsets: groups.synchronise_consumer_group_offsets,
        phase: Phase::Creating,
        detail: None,
    };

    let _exclusive = clusters.replicator_creation.lock().await;
    clusters.replicators.check_new(&name)?;
    check_clusters(clusters, &replicator)?;

    if !replicator.starts_at_earliest {
        let source = clusters.store.find(&replicator.source_arn)?;
        clusters.admin(&source).await?.commit_ends(&replicator.start_group()).await?;
    }
    clusters.replicators.create(&name, replicator.clone())?;

    call.name_resource(&replicator.meta.arn);
    Ok(msk::CreateReplicatorResponse {
        replicator_arn: Some(replicator.meta.arn),
        replicator_name: Some(name),
        replicator_state: Some(ReplicatorState::Creating),
    })
}

fn read_cluster(cluster: msk::KafkaCluster) -> (String, Option<Vpc>) {
    let vpc = cluster.vpc_config.map(|vpc| Vpc { subnets: vpc.subnet_ids, security_groups: vpc.security_group_ids });
    (cluster.amazon_msk_cluster.msk_cluster_arn, vpc)
}

fn check_clusters(clusters: &Clusters, replicator: &Replicator) -> Result<()> {
    let Replicator { source_arn, target_arn, .. } = replicator;
    let is_listed = |arn: &String| replicator.clusters.iter().any(|(listed, _)| listed == arn);
    ensure!(
        replicator.clusters.len() == 2 && source_arn != target_arn && is_listed(source_arn) && is_listed(target_arn),
        "KafkaClusters must list the source and the target, which must differ"
    );
    clusters.iam_client(source_arn)?;
    clusters.iam_client(target_arn)?;

    ensure!(
        !closes_unprefixed_circle(replicator, &clusters.replicators.list()),
        "a circle of replicators would copy records forever; give all of them prefixed topic names"
    );
    Ok(())
}

/// MirrorMaker recognizes its own copies only by their prefixes, so each replicator of a circle must add one.
fn closes_unprefixed_circle(new: &Replicator, others: &[Replicator]) -> bool {
    let mut reached = BTreeSet::new();
    let mut pending = vec![(&new.target_arn, new.keeps_topic_names)];
    while let Some((arn, is_unprefixed)) = pending.pop() {
        if reached.insert((arn, is_unprefixed)) {
            let onward = others.iter().filter(|other| other.source_arn == *arn);
            pending.extend(onward.map(|other| (&other.target_arn, is_unprefixed || other.keeps_topic_names)));
        }
    }
    reached.contains(&(&new.source_arn, true))
}

pub fn update(clusters: &Clusters, call: &mut Call) -> Result<msk::DeleteReplicatorResponse> {
    authorize_workers(call)?;
    call.name_resource(call.label("arn"));

    let input: msk::UpdateReplicationInfoRequest = rest::input(call)?;
    rest::change(&clusters.replicators, call, |replicator| {
        replicator.meta.check_version(&input.current_version)?;
        ensure!(
            matches!(replicator.phase, Phase::Running | Phase::Failed),
            "only a RUNNING or FAILED replicator can change"
        );
        ensure!(
            input.source_kafka_cluster_arn == replicator.source_arn
                && input.target_kafka_cluster_arn == replicator.target_arn,
            "the source and the target of a replicator cannot change"
        );

        if let Some(topics) = input.topic_replication {
            replicator.topics = Selection::new(
                topics.topics_to_replicate,
                topics.topics_to_exclude,
                topics.detect_and_copy_new_topics,
            )?;
            replicator.copies_acls = topics.copy_access_control_lists_for_topics;
            replicator.copies_topic_settings = topics.copy_topic_configurations;
        }
        if let Some(groups) = input.consumer_group_replication {
            replicator.groups = Selection::new(
                groups.consumer_groups_to_replicate,
                groups.consumer_groups_to_exclude,
                groups.detect_and_copy_new_consumer_groups,
            )?;
            replicator.copies_group_offsets = groups.synchronise_consumer_group_offsets;
        }

        replicator.log_delivery = input.log_delivery.or(replicator.log_delivery.take());
        replicator.meta.renew_version();
        Ok(begin(replicator, Phase::Updating))
    })
}

pub fn delete(clusters: &Clusters, call: &mut Call) -> Result<msk::DeleteReplicatorResponse> {
    rest::change(&clusters.replicators, call, |replicator| Ok(begin(replicator, Phase::Deleting)))
}

fn begin(replicator: &mut Replicator, phase: Phase) -> msk::DeleteReplicatorResponse {
    replicator.phase = phase;
    replicator.detail = None;
    let replicator_arn = Some(replicator.meta.arn.clone());
    msk::DeleteReplicatorResponse { replicator_arn, replicator_state: Some(state(phase)) }
}

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeReplicatorResponse> {
    let replicator = clusters.replicators.find(call.label("arn"))?;
    let state = state(replicator.phase);
    let cluster = |(arn, vpc): &(String, Option<Vpc>)| msk::KafkaClusterDescription {
        amazon_msk_cluster: msk::AmazonMskCluster { msk_cluster_arn: arn.clone() },
        kafka_cluster_alias: Some(alias(arn)),
        vpc_config: vpc.clone().map(|vpc| msk::KafkaClusterClientVpcConfig {
            security_group_ids: vpc.security_groups,
            subnet_ids: vpc.subnets,
        }),
    };

    Ok(msk::DescribeReplicatorResponse {
        kafka_clusters: Some(replicator.clusters.iter().map(cluster).collect()),
        replication_info_list: Some(vec![replication_info(replicator.clone())]),
        creation_time: Some(time(replicator.meta.created_ms)),
        current_version: Some(replicator.meta.version),
        is_replicator_reference: Some(false),
        replicator_resource_arn: Some(replicator.meta.arn.clone()),
        replicator_arn: Some(replicator.meta.arn),
        replicator_description: replicator.description,
        replicator_name: Some(replicator.meta.name),
        replicator_state: Some(state),
        service_execution_role_arn: Some(replicator.role),
        state_info: replicator
            .detail
            .map(|message| msk::ReplicationStateInfo { code: Some(state.to_string()), message: Some(message) }),
        tags: Some(replicator.meta.tags),
        log_delivery: replicator.log_delivery,
    })
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<msk::ListReplicatorsResponse> {
    let page = rest::list(&clusters.replicators, call, "replicatorNameFilter", summary)?;
    Ok(msk::ListReplicatorsResponse { replicators: Some(page.items), next_token: page.next_token })
}

fn state(phase: Phase) -> ReplicatorState {
    match phase {
        Phase::Creating => ReplicatorState::Creating,
        Phase::Running => ReplicatorState::Running,
        Phase::Updating => ReplicatorState::Updating,
        Phase::Failed => ReplicatorState::Failed,
        Phase::Deleting => ReplicatorState::Deleting,
    }
}

fn replication_info(replicator: Replicator) -> msk::ReplicationInfoDescription {
    let position = if replicator.starts_at_earliest { Position::Earliest } else { Position::Latest };
    let naming = if replicator.keeps_topic_names { Naming::Identical } else { Naming::PrefixedWithSourceClusterAlias };

    msk::ReplicationInfoDescription {
        source_kafka_cluster_alias: Some(alias(&replicator.source_arn)),
        target_kafka_cluster_alias: Some(alias(&replicator.target_arn)),
        target_compression_type: TargetCompressionType::parse(&replicator.compression),
        topic_replication: Some(msk::TopicReplication {
            copy_access_control_lists_for_topics: replicator.copies_acls,
            copy_topic_configurations: replicator.copies_topic_settings,
            detect_and_copy_new_topics: replicator.topics.detects_new,
            starting_position: msk::ReplicationStartingPosition { kind: position },
            topic_name_configuration: msk::ReplicationTopicNameConfiguration { kind: naming },
            topics_to_exclude: replicator.topics.excluded,
            topics_to_replicate: replicator.topics.included,
        }),
        consumer_group_replication: Some(msk::ConsumerGroupReplication {
            consumer_groups_to_exclude: replicator.groups.excluded,
            consumer_groups_to_replicate: replicator.groups.included,
            detect_and_copy_new_consumer_groups: replicator.groups.detects_new,
            synchronise_consumer_group_offsets: replicator.copies_group_offsets,
            consumer_group_offset_sync_mode: Some(ConsumerGroupOffsetSyncMode::Legacy),
        }),
    }
}

fn summary(replicator: &Replicator) -> msk::ReplicatorSummary {
    let cluster = |(arn, _): &(String, Option<Vpc>)| msk::KafkaClusterSummary {
        amazon_msk_cluster: msk::AmazonMskCluster { msk_cluster_arn: arn.clone() },
        kafka_cluster_alias: Some(alias(arn)),
    };
    let direction = msk::ReplicationInfoSummary {
        source_kafka_cluster_alias: Some(alias(&replicator.source_arn)),
        target_kafka_cluster_alias: Some(alias(&replicator.target_arn)),
    };

    msk::ReplicatorSummary {
        creation_time: Some(time(replicator.meta.created_ms)),
        current_version: Some(replicator.meta.version.clone()),
        is_replicator_reference: Some(false),
        kafka_clusters_summary: Some(replicator.clusters.iter().map(cluster).collect()),
        replication_info_summary_list: Some(vec![direction]),
        replicator_arn: Some(replicator.meta.arn.clone()),
        replicator_name: Some(replicator.meta.name.clone()),
        replicator_resource_arn: Some(replicator.meta.arn.clone()),
        replicator_state: Some(state(replicator.phase)),
    }
}
