//! The operations that the user may perform on a resource (KIP-430).

use millrace_client::{Broker, Client, group_id, topic_name};
use millrace_metadata::ErrorCode;
use millrace_metadata::acl::Operation;
use millrace_wire::messages::metadata_request::MetadataRequestTopic;
use millrace_wire::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, MetadataRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest,
};

use crate::brokers;
use crate::error::Error;
use crate::groups::Listing;

const NOT_REPORTED: i32 = i32::MIN;

/// One bit for each operation, by its code.
#[derive(Debug, Clone, Copy)]
pub struct Authorized(i32);

impl Authorized {
    /// False if the broker did not report the operations.
    pub fn allows(self, operation: Operation) -> bool {
        self.0 & (1 << operation.code()) != 0
    }

    /// Also false if the broker did not report the operations.
    pub fn denies(self, operation: Operation) -> bool {
        self.0 != NOT_REPORTED && !self.allows(operation)
    }

    /// Brokers report no operation to a user without Describe on the cluster.
    pub async fn on_cluster(client: &Client) -> Result<Authorized, Error> {
        let (cluster, _) = brokers::describe(client).await?;
        Ok(Authorized(cluster.cluster_authorized_operations))
    }

    pub async fn on_topic(client: &Client, name: &str) -> Result<Authorized, Error> {
        let request = MetadataRequest::default()
            .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic_name(name)))]))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let topic = client.send(&request).await?.topics.pop().ok_or(millrace_client::Error::MissingEntry("topic"))?;

        let is_hidden = topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
        Ok(Authorized(if is_hidden { 0 } else { topic.topic_authorized_operations }))
    }

    /// Each type of group has its own request.
    pub async fn on_group(client: &Client, coordinator: &Broker, group: &Listing) -> Result<Authorized, Error> {
        let broker = client.broker(coordinator);
        let group_ids = vec![group.name.clone()];
        let reported = match group.kind.to_ascii_lowercase().as_str() {
            "share" => {
                let request = ShareGroupDescribeRequest { group_ids, include_authorized_operations: true };
                broker.send(&request).await?.groups.pop().map(|it| (it.error_code, it.authorized_operations))
            }
            "streams" => {
                let request = StreamsGroupDescribeRequest {
                    group_ids,
                    include_authorized_operations: true,
                    ..Default::default()
                };
                broker.send(&request).await?.groups.pop().map(|it| (it.error_code, it.authorized_operations))
            }
            "consumer" => {
                let request = ConsumerGroupDescribeRequest::default()
                    .with_group_ids(vec![group_id(&group.name)])
                    .with_include_authorized_operations(true);
                broker.send(&request).await?.groups.pop().map(|it| (it.error_code, it.authorized_operations))
            }
            _ => {
                let request = DescribeGroupsRequest::default()
                    .with_groups(vec![group_id(&group.name)])
                    .with_include_authorized_operations(true);
                broker.send(&request).await?.groups.pop().map(|it| (it.error_code, it.authorized_operations))
            }
        };

        Ok(Authorized(reported.filter(|(error, _)| *error == 0).map_or(NOT_REPORTED, |(_, operations)| operations)))
    }
}
