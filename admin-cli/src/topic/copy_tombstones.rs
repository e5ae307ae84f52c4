//! Notices that a copy may have missed tombstones, and so keeps keys that its source has deleted.

use std::time::{SystemTime, UNIX_EPOCH};

use millrace_client::Client;

use super::offset_map::Checkpoint;
use crate::error::Error;

/// One run over a compacted source.
pub struct TombstoneWindow {
    retention_ms: u64,
    started_ms: u64,
    /// The start of the last complete run, or else of the first run. `None` for a new copy.
    previous_ms: Option<u64>,
}

impl TombstoneWindow {
    /// `None` unless the topic is compacted.
    pub async fn begin(client: &Client, topic: &str, mark: &mut Checkpoint) -> Result<Option<TombstoneWindow>, Error> {
        let topics = [topic.to_owned()];
        let policy = client.topic_config(&topics, "cleanup.policy").await?;
        if !policy.values().any(|policy| policy.contains("compact")) {
            return Ok(None);
        }

        let retention = client.topic_config(&topics, "delete.retention.ms").await?;
        let retention_ms = retention.values().find_map(|ms| ms.parse().ok()).unwrap_or(u64::MAX);
        let window = TombstoneWindow { retention_ms, started_ms: now_ms(), previous_ms: mark.started_ms };
        mark.started_ms.get_or_insert(window.started_ms);
        Ok(Some(window))
    }

    /// Whether tombstones that no earlier run has read can have expired.
    pub fn is_late(&self) -> bool {
        self.previous_ms.is_some_and(|previous| self.started_ms.saturating_sub(previous) > self.retention_ms)
    }

    /// Ends a complete run.
    pub fn end(self, mark: &mut Checkpoint) -> Result<(), Error> {
        mark.started_ms = Some(self.started_ms);
        if !mark.missed_tombstones {
            return Ok(());
        }

        let limit = format!("delete.retention.ms={}", self.retention_ms);
        Err(Error::failed(
            format!("the copy may keep keys that its source has deleted, because it resumed after more than {limit}"),
            "Delete the copy and its offset map, and copy again.",
        ))
    }
}

fn now_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}
