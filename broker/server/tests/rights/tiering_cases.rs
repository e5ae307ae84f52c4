//! The permissions of DescribeTiering, DescribeRestore and TakeOverBucket.

use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;
use millrace_metadata::acl::{Operation, ResourceKind};
use millrace_wire::extensions::{DescribeRestoreRequest, DescribeTieringRequest, TakeOverBucketRequest};
use millrace_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use millrace_wire::messages::{CreateTopicsRequest, TopicName};

use super::cases::{Case, Denial, Grant, case, cluster};
use super::{Client, TIMEOUT};

/// The last part of the bucket's URL.
pub const BUCKET: &str = "private-bucket";
const TIERED: &str = "archive";

pub async fn prepare(root: &Client) {
    let tiered =
        CreatableTopicConfig::default().with_name("remote.storage.enable".into()).with_value(Some("true".into()));
    let topic = CreatableTopic::default().with_name(TopicName(TIERED.into())).with_configs(vec![tiered]);
    let topic = topic.with_num_partitions(1).with_replication_factor(1);
    let created = root.call(4, &CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000)).await;

    let started = Instant::now();
    while !root.call(0, &DescribeTieringRequest::default()).await.contains(TIERED) {
        assert!(started.elapsed() < TIMEOUT, "the tiered topic has no replica: {created}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub fn cases() -> Vec<Case> {
    use Operation::{Describe, DescribeConfigs};
    let topic = Grant(Describe, ResourceKind::Topic, TIERED);
    let all = DescribeTieringRequest::default;
    let named = DescribeTieringRequest { topics: vec![TIERED.to_owned()] };
    let restore = DescribeRestoreRequest { topics: named.topics.clone() };
    vec![
        case(0, restore, &[topic], Denial::Code(ErrorCode::TopicAuthorizationFailed)),
        case(0, named, &[topic], Denial::Code(ErrorCode::TopicAuthorizationFailed)),
        case(0, all(), &[topic], Denial::Omitted(TIERED)),
        case(0, all(), &[cluster(Describe)], Denial::Omitted(BUCKET)).or(cluster(DescribeConfigs)),
        case(0, all(), &[cluster(DescribeConfigs)], Denial::Omitted(BUCKET)).or(cluster(Describe)),
        case(
            0,
            TakeOverBucketRequest::default(),
            &[cluster(Operation::Alter)],
            Denial::Code(ErrorCode::ClusterAuthorizationFailed),
        ),
    ]
}
