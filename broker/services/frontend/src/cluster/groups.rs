//! The committed offsets of a consumer group that has no members.

use std::collections::BTreeMap;

use millrace_client::position::Position;
use millrace_coordinator::group_partition;
use millrace_metadata::names::CONSUMER_OFFSETS;

use super::{Cluster, ClusterError, Route};

impl Cluster {
    /// By partition. Not retried.
    pub async fn committed_positions(&self, group: &str, topic: &str) -> Result<BTreeMap<i32, Position>, ClusterError> {
        let route = self.group_route(group).await?;
        let group = group.to_owned();
        let sent = route.send(ClusterError::Retriable, |leader| {
            Box::pin(async move { leader.connection.fetch_positions(&group).await })
        });

        let committed = sent.await??.into_iter().filter(|((name, _), position)| name == topic && position.offset >= 0);
        Ok(committed.map(|((_, partition), position)| (partition, position)).collect())
    }

    /// Not retried.
    pub async fn commit_positions(
        &self,
        group: &str,
        topic: &str,
        positions: BTreeMap<i32, Position>,
    ) -> Result<(), ClusterError> {
        let route = self.group_route(group).await?;
        let group = group.to_owned();
        let topic = topic.to_owned();
        let sent = route.send(ClusterError::Retriable, |leader| {
            Box::pin(async move { leader.connection.commit_positions(&group, &topic, &positions).await })
        });
        Ok(sent.await??)
    }

    /// The group's partition of the offsets topic.
    async fn group_route(&self, group: &str) -> Result<Route, ClusterError> {
        if self.image().topic(CONSUMER_OFFSETS).is_none() {
            let connection = self.host.connect(self.node_id()).await?;
            connection.create_offsets_topic().await?;
        }

        let image = self.image();
        let missing = || ClusterError::Retriable(format!("{CONSUMER_OFFSETS} has not been created"));
        let topic = image.topic(CONSUMER_OFFSETS).ok_or_else(missing)?;
        Ok(self.route(topic, group_partition(group, topic.partitions.len() as i32)))
    }
}
