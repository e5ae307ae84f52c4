//! The coordinator's requests to the brokers of its own cluster.

mod ends;
mod groups;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_client::pool::Pool;
use millrace_client::{CallError, Connection};
use millrace_metadata::link::Link;
use millrace_metadata::{Image, NodeId};
use millrace_wire::extensions::{CopiedPartition, DescribeLinksRequest, DescribeLinksResponse};
use tokio::time::{Instant, timeout};

pub(crate) use self::ends::LocalEnds;
pub(crate) use self::groups::{CONCURRENT_COMMITS, Commit};
use crate::error::LinkError;
use crate::host::LinkHost;

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Local {
    host: Arc<dyn LinkHost>,
    pool: Pool,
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
        let asked_at = Instant::now().into_std();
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
        LocalEnds { topics: ends, asked_at }
    }
}
