//! Finds how many records a copy has. An interrupted run can leave records above the high watermark, which the
//! cluster later commits or truncates.

use std::time::{Duration, Instant};

use millrace_client::admin::offsets::LATEST;
use millrace_client::{Client, Offsets};

use crate::error::Error;

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the high watermark of every partition, once it has reached the log end offset.
pub async fn committed_ends(client: &Client, topic: &str) -> Result<Offsets, Error> {
    let deadline = Instant::now() + COMMIT_TIMEOUT;
    loop {
        let metadata = client.topics(&[topic.to_owned()]).await?;
        let log_ends = client.log_end_offsets(&metadata).await?;
        let high_watermarks = client.list_offsets(&metadata, |_, _| true, LATEST).await?;
        let is_pending = |partition: &i32| {
            let key = (topic.to_owned(), *partition);
            high_watermarks.get(&key).zip(log_ends.get(&key)).is_none_or(|(committed, end)| committed < end)
        };
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions).map(|p| p.partition_index);
        let Some(partition) = partitions.find(is_pending) else { return Ok(high_watermarks) };
        if Instant::now() >= deadline {
            let seconds = COMMIT_TIMEOUT.as_secs();
            return Err(Error::failed(
                format!("partition {topic}-{partition} is unavailable or has uncommitted records after {seconds} s"),
                "Run `millrace doctor` to find the cause, then repeat the command.",
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
