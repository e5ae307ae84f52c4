//! A cluster's topics. The manager acts as the cluster's super user, so it first checks the caller's `kafka-cluster:`
//! actions, as MSK does.

use millrace_aws::{Blob, Call};
use millrace_aws_model::msk::{self, TopicState};
use millrace_client::admin::topics::NewTopic;

use crate::clusters::admin::Admin;
use crate::clusters::service::Clusters;
use crate::clusters::topics::INTERNAL_PREFIX;
use crate::error::{Context, Result, ensure};
use crate::rest;
use crate::settings::Settings;

pub async fn create(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateTopicResponse> {
    let input: msk::CreateTopicRequest = rest::input(call)?;
    let topic = NewTopic {
        name: changeable(&input.topic_name)?.to_owned(),
        partitions: Some(input.partition_count),
        replication_factor: i16::try_from(input.replication_factor).ok(),
        configs: settings(input.configs)?.unwrap_or_default().0.into_iter().collect(),
    };

    admin(clusters, call, &topic.name, &["CreateTopic"]).await?.create_topic(&topic).await?;
    Ok(changed(call, &topic.name, TopicState::Active))
}

pub async fn update(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateTopicResponse> {
    let input: msk::UpdateTopicRequest = rest::input(call)?;
    let name = changeable(call.label("topic"))?;
    let settings = settings(input.configs)?;
    ensure!(settings.is_some() || input.partition_count.is_some(), "give Configs or PartitionCount");

    let actions = [
        Some("DescribeTopic"),
        input.partition_count.map(|_| "AlterTopic"),
        settings.as_ref().map(|_| "AlterTopicDynamicConfiguration"),
    ];
    let admin = admin(clusters, call, name, &Vec::from_iter(actions.into_iter().flatten())).await?;
    let current = admin.topic(name).await?.partitions;
    admin.alter_topic(name, input.partition_count.filter(|count| *count != current), settings).await?;
    Ok(changed(call, name, TopicState::Active))
}

pub async fn delete(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateTopicResponse> {
    let name = changeable(call.label("topic"))?;
    let admin = admin(clusters, call, name, &["DescribeTopic", "DeleteTopic"]).await?;
    admin.topic(name).await?;

    admin.delete_topic(name).await?;
    Ok(changed(call, name, TopicState::Deleting))
}

pub async fn describe(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeTopicResponse> {
    let name = call.label("topic");
    let admin = admin(clusters, call, name, &["DescribeTopic", "DescribeTopicDynamicConfiguration"]).await?;
    let topic = admin.topic(name).await?;
    let settings = admin.topic_settings(&topic.name).await?;
    let configs = Blob(serde_json::to_vec(&settings).context("invalid settings")?.into());

    Ok(msk::DescribeTopicResponse {
        topic_arn: Some(arn(call, &topic.name)),
        topic_name: Some(topic.name),
        replication_factor: Some(topic.replication_factor),
        partition_count: Some(topic.partitions),
        // Terraform would import an empty object as a difference.
        configs: (!settings.0.is_empty()).then_some(configs),
        status: Some(TopicState::Active),
    })
}

pub async fn list(clusters: &Clusters, call: &mut Call) -> Result<msk::ListTopicsResponse> {
    let prefix = rest::query(call, "topicNameFilter").unwrap_or_default();
    let topics = admin(clusters, call, "", &[]).await?.topics().await?;
    let is_visible = |name: &str| call.would_allow_action("kafka-cluster:DescribeTopic", &arn(call, name));

    let views =
        topics.into_iter().filter(|(name, _)| name.starts_with(&prefix) && is_visible(name)).map(|(name, topic)| {
            let view = msk::TopicInfo {
                topic_arn: Some(arn(call, &name)),
                topic_name: Some(topic.name),
                replication_factor: Some(topic.replication_factor),
                partition_count: Some(topic.partitions),
                out_of_sync_replica_count: Some(topic.out_of_sync_replicas),
            };
            (name, view)
        });

    let page = rest::page(call, views)?;
    Ok(msk::ListTopicsResponse { topics: Some(page.items), next_token: page.next_token })
}

/// Connects if the caller may do `actions` to `topic`.
async fn admin(clusters: &Clusters, call: &Call, topic: &str, actions: &[&str]) -> Result<Admin> {
    rest::require(call, "kafka-cluster:Connect", call.label("arn"))?;
    for action in actions {
        rest::require(call, &format!("kafka-cluster:{action}"), &arn(call, topic))?;
    }

    let cluster = clusters.store.find(call.label("arn"))?;
    cluster.check_serving()?;
    clusters.admin(&cluster).await
}

fn changeable(name: &str) -> Result<&str> {
    ensure!(!name.starts_with(INTERNAL_PREFIX), "topics that start with {INTERNAL_PREFIX} are internal; use another");
    Ok(name)
}

fn settings(configs: Option<Blob>) -> Result<Option<Settings>> {
    configs.map(|configs| Settings::parse_properties_or_json(&configs.0)).transpose()
}

fn arn(call: &Call, topic: &str) -> String {
    format!("{}/{topic}", call.label("arn").replacen(":cluster/", ":topic/", 1))
}

fn changed(call: &Call, topic: &str, status: TopicState) -> msk::CreateTopicResponse {
    msk::CreateTopicResponse { topic_arn: Some(arn(call, topic)), topic_name: Some(topic.into()), status: Some(status) }
}
