//! The coordinator's requests to the brokers of its own cluster.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_client::pool::Pool;
use millrace_client::{CallError, Connection, group_id};
use millrace_coordinator::group_partition;
use millrace_metadata::link::Link;
use millrace_metadata::names::CONSUMER_OFFSETS;
use millrace_metadata::{ErrorCode, Image, NodeId, TopicImage};
use millrace_wire::extensions::{CopiedPartition, DescribeLinksRequest};
use millrace_wire::messages::older::OffsetCommitRequest;
use millrace_wire::messages::older::offset_commit_request::OffsetCommitRequestTopic;
use tokio::time::timeout;

use crate::error::LinkError;
use crate::host::LinkHost;
use crate::source::fetch::code_of;
use crate::source::groups;

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The last version of OffsetCommit that names topics.
const COMMIT_VERSION: i16 = 9;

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

    /// Leaves out the partitions of a broker that does not respond.
    pub async fn ends(&self, image: &Image, link: &Link) -> LocalEnds {
        let request = &DescribeLinksRequest { name: Some(link.name.clone()) };
        let brokers: Vec<NodeId> = image.live_brokers().map(|broker| broker.id).collect();
        let calls = brokers.into_iter().map(|id| self.call(id, DESCRIBE_TIMEOUT, async |it| it.send(request).await));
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

    /// Commits for a group without being its member. Returns the first error code of the response.
    pub async fn commit(&self, group: &str, topics: Vec<OffsetCommitRequestTopic>) -> Result<ErrorCode, LinkError> {
        if self.host.image().topic(CONSUMER_OFFSETS).is_none() {
            self.call(self.host.id(), COMMIT_TIMEOUT, async |it| it.create_offsets_topic().await).await?;
        }

        let Some(coordinator) = self.coordinator(group) else { return Ok(ErrorCode::CoordinatorNotAvailable) };

        let request = OffsetCommitRequest::default().with_group_id(group_id(group)).with_topics(topics);
        let response = self
            .call(coordinator, COMMIT_TIMEOUT, async |connection| {
                connection.send_version(COMMIT_VERSION, &request).await
            })
            .await?;

        let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|result| result.error_code);
        Ok(codes.find(|code| *code != 0).map_or(ErrorCode::None, code_of))
    }

    /// The offsets that a group has committed on this cluster. Leaves out those that cannot be read.
    pub async fn committed(&self, group: &str) -> HashMap<(String, i32), i64> {
        let Some(coordinator) = self.coordinator(group) else { return HashMap::new() };
        let fetched = self.call(coordinator, COMMIT_TIMEOUT, async |it| groups::offsets(it, &[group]).await).await;

        let offsets = fetched.into_iter().flatten().flat_map(|group| group.offsets);
        offsets.map(|it| ((it.topic, it.index), it.offset)).collect()
    }

    fn coordinator(&self, group: &str) -> Option<NodeId> {
        let image = self.host.image();
        let offsets = image.topic(CONSUMER_OFFSETS)?;
        let partition = offsets.partition(group_partition(group, offsets.partitions.len() as i32))?;

        partition.has_leader().then_some(partition.leader)
    }
}
