//! DescribeTiering, TakeOverBucket, and the partitions whose oldest records are only in the bucket.

use std::collections::BTreeSet;

use millrace_wire::extensions::{
    DescribeTieringRequest, DescribeTieringResponse, TakeOverBucketRequest, TakeOverBucketResponse,
};
use millrace_wire::messages::MetadataResponse;

use super::offsets::{EARLIEST, EARLIEST_LOCAL};
use crate::client::Client;
use crate::error::{Error, check};
use crate::metadata::Broker;
use crate::protocol::TopicPartition;

impl Client {
    /// A broker's bucket and its replicas of `topics`; no topics means all that the user may describe. `None` for
    /// Apache Kafka and older releases.
    pub async fn describe_tiering(
        &self,
        broker: &Broker,
        topics: &[String],
    ) -> Result<Option<DescribeTieringResponse>, Error> {
        let response = match self.broker(broker).send(&DescribeTieringRequest { topics: topics.to_vec() }).await {
            Err(error) if error.is_unsupported() => return Ok(None),
            response => response?,
        };
        check(&format!("tiered storage of broker {}", broker.id), response.error_code, None)?;
        Ok(Some(response))
    }

    pub async fn take_over_bucket(&self, request: &TakeOverBucketRequest) -> Result<TakeOverBucketResponse, Error> {
        let response = self.send(request).await?;
        check("the bucket", response.error_code, response.error_message.as_deref())?;
        Ok(response)
    }

    /// The partitions whose leader has evicted records. A lookup by time in these may wait for the bucket.
    pub async fn evicted_partitions(&self, metadata: &MetadataResponse) -> Result<BTreeSet<TopicPartition>, Error> {
        // In this order, a deletion in between cannot look like an eviction.
        let mut local_starts = self.list_offsets(metadata, |_, _| true, EARLIEST_LOCAL).await?;
        local_starts.retain(|_, local_start| *local_start > 0);
        let is_candidate = |topic: &str, index| local_starts.contains_key(&(topic.to_owned(), index));
        let starts = self.list_offsets(metadata, is_candidate, EARLIEST).await?;

        local_starts.retain(|key, local_start| starts.get(key).is_some_and(|start| start < local_start));
        Ok(local_starts.into_keys().collect())
    }
}
