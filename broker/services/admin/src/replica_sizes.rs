//! Replica sizes, for topic listings and reassignment progress.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_client::admin::log_dirs::LogDir;
use millrace_client::{Client, TopicPartition};

use crate::error::Error;
use crate::placement::Placement;

/// Brokers that take longer to respond are skipped.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Replica sizes in bytes, by partition and broker.
#[derive(Default)]
pub struct Sizes(BTreeMap<(TopicPartition, i32), u64>);

impl Sizes {
    /// Queries all responsive brokers.
    pub async fn fetch(client: &Client) -> Result<Sizes, Error> {
        let mut sizes = BTreeMap::new();
        for broker in client.brokers().await? {
            let reported = tokio::time::timeout(REQUEST_TIMEOUT, client.describe_log_dirs(&broker)).await;
            let held =
                reported.into_iter().flatten().flatten().flat_map(|dir| dir.replicas).filter(|held| !held.is_future);
            sizes.extend(held.map(|held| ((held.partition, broker.id), u64::try_from(held.bytes).unwrap_or(0))));
        }
        Ok(Sizes(sizes))
    }

    /// One replica's size, if reported.
    pub fn of(&self, partition: &TopicPartition, broker: i32) -> Option<u64> {
        self.0.get(&(partition.clone(), broker)).copied()
    }

    /// The current and the final bytes of these partitions on their brokers.
    pub fn arrived(&self, placed: &[Placement]) -> (u64, u64) {
        let mut here = 0;
        let mut all = 0;
        for placed in placed {
            let key = (placed.topic.clone(), placed.partition);
            let held = self.0.range((key.clone(), i32::MIN)..=(key.clone(), i32::MAX));
            // A replica that is still being copied is smaller than the others.
            let whole = held.map(|(_, bytes)| *bytes).max().unwrap_or(0);
            here += placed.replicas.iter().filter_map(|id| self.of(&key, *id)).sum::<u64>();
            all += whole * placed.replicas.len() as u64;
        }
        (here, all)
    }
}

/// Bytes in a directory not yet copied to another directory of the same broker.
pub fn left_behind(dirs: &[LogDir], path: &str) -> u64 {
    let arriving: BTreeMap<&TopicPartition, i64> = dirs
        .iter()
        .flat_map(|dir| &dir.replicas)
        .filter(|held| held.is_future)
        .map(|held| (&held.partition, held.bytes))
        .collect();
    let leaving = dirs.iter().filter(|dir| dir.path == path).flat_map(|dir| &dir.replicas);
    let left = leaving.map(|held| held.bytes - arriving.get(&held.partition).copied().unwrap_or(0));
    left.filter_map(|bytes| u64::try_from(bytes).ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_client::admin::log_dirs::ReplicaInfo;

    #[test]
    fn directory_moves_count_bytes_not_yet_copied() {
        let dir = |path: &str, replicas: &[(i32, i64, bool)]| LogDir {
            broker: 1,
            path: path.to_owned(),
            error: None,
            replicas: replicas
                .iter()
                .map(|(partition, bytes, is_future)| ReplicaInfo {
                    partition: ("t".to_owned(), *partition),
                    bytes: *bytes,
                    is_future: *is_future,
                })
                .collect(),
            total_bytes: None,
            free_bytes: None,
        };
        let dirs = [dir("/a", &[(0, 100, false), (1, 50, false)]), dir("/b", &[(0, 30, true), (2, 7, false)])];
        assert_eq!(left_behind(&dirs, "/a"), 120);
        assert_eq!(left_behind(&dirs, "/b"), 7);
    }

    #[test]
    fn progress_counts_bytes_already_copied() {
        let key = ("t".to_owned(), 0);
        let sizes = Sizes([((key.clone(), 1), 100), ((key.clone(), 2), 30), ((("u".to_owned(), 0), 3), 7)].into());
        let placed = Placement { topic: "t".to_owned(), partition: 0, replicas: vec![2, 1, -1] };
        assert_eq!(sizes.arrived(&[placed]), (130, 300));
    }
}
