//! The coordinator's requests to the brokers of its own cluster.

mod groups;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_client::pool::Pool;
use millrace_client::{CallError, Connection, name_of};
use millrace_metadata::link::Link;
use millrace_metadata::{Image, NodeId, TopicImage};
use millrace_wire::extensions::{CopiedPartition, DescribeLinksRequest, DescribeLinksResponse};
use millrace_wire::messages::MetadataResponse;
use tokio::time::{Instant, timeout};

pub(crate) use self::groups::{CONCURRENT_COMMITS, Commit};
use crate::error::LinkError;
use crate::host::LinkHost;

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Local {
    host: Arc<dyn LinkHost>,
    pool: Pool,
}

/// The partitions of a link's copies, by topic, as their leaders have reported them.
pub(crate) struct LocalEnds(HashMap<String, HashMap<i32, CopiedPartition>>);

impl LocalEnds {
    /// `None` unless the partition's leader has responded in the epoch that `topic` has.
    pub fn partition(&self, topic: &TopicImage, index: i32) -> Option<&CopiedPartition> {
        let epoch = topic.partition(index)?.leader_epoch;
        self.0.get(&*topic.name)?.get(&index).filter(|partition| partition.leader_epoch == epoch)
    }

    /// As [`LocalEnds::partition`], but `None` while the source may have other records at the copy's offsets.
    pub fn verified(&self, topic: &TopicImage, index: i32) -> Option<&CopiedPartition> {
        self.partition(topic, index).filter(|partition| !partition.is_unverified)
    }

    /// Marks the partitions as unverified whose source has had an election since they were compared. Their leaders may
    /// not know that yet, because a fetch from a dead broker ends only with a timeout.
    pub fn distrust_former_leaders(&mut self, source: &MetadataResponse) {
        for topic in &source.topics {
            let Some(copies) = self.0.get_mut(name_of(topic)) else { continue };

            for partition in &topic.partitions {
                if let Some(copy) = copies.get_mut(&partition.partition_index) {
                    copy.is_unverified |= (0..partition.leader_epoch).contains(&copy.verified_source_epoch);
                }
            }
        }
    }

    /// All partitions of the topic, if each has committed its whole log.
    pub fn committed(&self, topic: &TopicImage) -> Option<Vec<&CopiedPartition>> {
        (0..)
            .take(topic.partitions.len())
            .map(|index| self.partition(topic, index).filter(|it| it.high_watermark == it.log_end_offset))
            .collect()
    }
}

impl Local {
    pub fn new(host: Arc<dyn LinkHost>) -> Local {
        Local { host, pool: Pool::default() }
    }

    pub async fn call<T>(
        &self,
        broker: NodeId,
        limit: Duration,
        request: impl AsyncFnOnce(&Connection) -> Result<T, millrace_client::Error>,
    ) -> Result<T, LinkError> {
        let exchange = async {
            let lease = self.pool.lease(broker, self.host.images(), &|| self.host.connect(broker)).await?;
            let response = lease.run(|connection| async move { request(&connection).await }).await?;
            response.map_err(CallError::of_request)
        };

        let error = match timeout(limit, exchange).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => error,
            Err(_) => CallError::Indeterminate(format!("no response within {limit:?}")),
        };
        self.pool.close_idle(broker);
        Err(LinkError::Local(format!("broker {broker} of this cluster: {error}")))
    }

    /// Repeats the request after a quick failure, because the broker may have closed an idle connection.
    async fn describe(
        &self,
        broker: NodeId,
        request: &DescribeLinksRequest,
    ) -> Result<DescribeLinksResponse, LinkError> {
        let began = Instant::now();
        let response = self.call(broker, DESCRIBE_TIMEOUT, async |it| it.send(request).await).await;
        if response.is_ok() || began.elapsed() >= DESCRIBE_TIMEOUT {
            return response;
        }

        self.call(broker, DESCRIBE_TIMEOUT, async |it| it.send(request).await).await
    }

    /// Leaves out the partitions of a broker that does not respond.
    pub async fn ends(&self, image: &Image, link: &Link) -> LocalEnds {
        let request = &DescribeLinksRequest { name: Some(link.name.clone()) };
        let brokers: Vec<NodeId> = image.live_brokers().map(|broker| broker.id).collect();
        let calls = brokers.into_iter().map(|id| self.describe(id, request));
        let responses = join_all(calls).await;

        let mut ends: HashMap<String, HashMap<i32, CopiedPartition>> = HashMap::new();
        // An older image may have a deleted topic of the same name.
        let current = responses.into_iter().flatten().flat_map(|response| response.links).flat_map(|link| link.topics);
        for topic in current {
            let since_ms = image.topic(&topic.name).and_then(|known| known.copy.as_ref()).map(|copy| copy.since_ms);
            if since_ms != Some(topic.since_ms) {
                continue;
            }

            let known = ends.entry(topic.name).or_default();
            for partition in topic.partitions {
                if known.get(&partition.index).is_none_or(|other| other.leader_epoch < partition.leader_epoch) {
                    known.insert(partition.index, partition);
                }
            }
        }
        LocalEnds(ends)
    }
}

#[cfg(test)]
mod tests {
    use millrace_wire::messages::TopicName;
    use millrace_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    #[test]
    fn a_comparison_holds_until_the_sources_next_election() {
        // An epoch of −1 comes from an earlier release, or from a source without epochs.
        for (verified_source_epoch, source_epoch, is_unverified) in
            [(3, 3, false), (3, 4, true), (0, 1, true), (4, 3, false), (-1, 4, false), (3, -1, false)]
        {
            let copy = CopiedPartition { verified_source_epoch, ..CopiedPartition::default() };
            let mut ends = LocalEnds(HashMap::from([("orders".to_owned(), HashMap::from([(0, copy)]))]));
            let partition = MetadataResponsePartition::default().with_leader_epoch(source_epoch);
            let topic = MetadataResponseTopic::default().with_name(Some(TopicName("orders".into())));

            ends.distrust_former_leaders(
                &MetadataResponse::default().with_topics(vec![topic.with_partitions(vec![partition])]),
            );
            assert_eq!(ends.0["orders"][&0].is_unverified, is_unverified, "{verified_source_epoch} {source_epoch}");
        }
    }
}
