//! Assigns followed partitions to replica fetchers.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_log::PartitionKey;
use millrace_metadata::NodeId;
use millrace_metadata::names::is_service_state;
use millrace_store::{PlogId, StoreError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::fetch_mode::FetchMode;
use crate::fetcher::Fetcher;
use crate::follower::FollowerEnd;
use crate::partition::Partition;
use crate::shared::Shared;

/// All fetchers, by leader and index. A fetcher without partitions is kept.
pub struct FetcherManager {
    shared: Arc<Shared>,
    table: Mutex<Table>,
    added: Notify,
}

#[derive(Default)]
struct Table {
    fetchers: BTreeMap<(NodeId, usize), Arc<Fetcher>>,
    assigned: BTreeMap<PartitionKey, Assignment>,
}

/// A partition's fetcher and leader epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Assignment {
    leader: NodeId,
    id: u32,
    leader_epoch: i32,
}

impl Assignment {
    fn fetcher(&self) -> (NodeId, usize) {
        (self.leader, self.id as usize)
    }
}

impl FetcherManager {
    pub(crate) fn new(shared: Arc<Shared>) -> FetcherManager {
        FetcherManager { shared, table: Mutex::default(), added: Notify::new() }
    }

    /// All fetchers, sorted by leader and index.
    pub fn all(&self) -> Vec<Arc<Fetcher>> {
        self.table.lock().fetchers.values().cloned().collect()
    }

    /// Resolves when a fetcher was added since the last call. Only one task may wait at a time.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    /// Assigns the partition to a fetcher for its leader, or stops fetching if the leader is this broker or none. May
    /// block on disk.
    pub(crate) fn update(&self, partition: &Arc<Partition>) {
        self.assign(partition, self.skips_uploaded(partition));
    }

    /// Fetches from the end of a log that was just replaced, or that could not be.
    pub(crate) fn restart(&self, partition: &Arc<Partition>) {
        self.stop(&partition.key());
        self.assign(partition, false);
    }

    /// Whether an empty follower should start at the end of the uploaded records (KIP-1023).
    fn skips_uploaded(&self, partition: &Partition) -> bool {
        let Some(head) = partition.log().remote_head().filter(|head| head.root.is_some()) else { return false };
        let end = partition.log_end_offset();
        let image = self.shared.image();
        // The owner's sweeps would delete the skipped records.
        let is_read_only = image.tiering().claim().is_some_and(|claim| !claim.is_open(claim.generation))
            || self.shared.pending.uploads.lock().has_ended;

        self.shared.remote.get().is_some()
            && self.shared.settings().follower_skips_uploaded
            && !is_read_only
            && image.tiering().damage(partition.key()).is_none()
            && !image.tiering().is_disabling(&partition.topic_id())
            && !is_service_state(partition.topic())
            && end == partition.local_start_offset()
            && end < head.end
    }

    fn assign(&self, partition: &Arc<Partition>, awaits_bucket: bool) {
        let (leader, leader_epoch) = {
            let state = partition.locked_state();
            (state.leader, state.leader_epoch)
        };
        let key = partition.key();
        if leader < 0 || leader == self.shared.node_id {
            return self.stop(&key);
        }

        let id = self.fetcher_id(&key);
        let next = Assignment { leader, id, leader_epoch };
        if self.table.lock().assigned.get(&key) == Some(&next) {
            return;
        }

        self.stop(&key);
        if awaits_bucket {
            self.table.lock().assigned.insert(key, next);
            return self.shared.pending.request_rebuild(key, leader_epoch);
        }

        let (end, mode) = match starting_point(partition) {
            Ok(Some(start)) => start,
            Ok(None) => return,
            Err(error) => {
                tracing::error!(topic = %partition.topic(), partition = key.1, %error, "failed to start fetching the partition");
                return;
            }
        };

        let mut table = self.table.lock();
        let before = table.fetchers.len();
        let entry = table.fetchers.entry(next.fetcher());
        let fetcher = entry.or_insert_with(|| Arc::new(Fetcher::new(leader, id as usize, self.shared.clone()))).clone();
        table.assigned.insert(key, next);

        let added = table.fetchers.len() > before;
        drop(table);
        fetcher.assign(partition.clone(), leader_epoch, end, mode);
        if added {
            self.added.notify_one();
        }
    }

    /// Copies the partition again from its leader, because its log `damaged` cannot be repaired in place. Does nothing
    /// while the replica is in the ISR or has no leader, so repeat the call until the log is replaced.
    pub fn recopy(&self, partition: &Partition, damaged: PlogId) {
        let table = self.table.lock();
        if let Some(assigned) = table.assigned.get(&partition.key())
            && let Some(fetcher) = table.fetchers.get(&assigned.fetcher())
            && partition.is_out_of_sync(self.shared.node_id)
        {
            fetcher.recopy(partition.key(), damaged);
        }
    }

    pub(crate) fn stop(&self, key: &PartitionKey) {
        let table = &mut *self.table.lock();
        if let Some(assigned) = table.assigned.remove(key)
            && let Some(fetcher) = table.fetchers.get(&assigned.fetcher())
        {
            fetcher.unassign(key);
        }
    }

    /// Hashes a partition to one of a leader's fetchers (`AbstractFetcherManager.getFetcherId`).
    fn fetcher_id(&self, key: &PartitionKey) -> u32 {
        let topic = key.0.0.chunks(4).fold(0u32, |hash, bytes| {
            let word = bytes.iter().fold(0u32, |word, byte| word << 8 | u32::from(*byte));
            hash.wrapping_mul(31).wrapping_add(word)
        });
        let fetchers = u32::try_from(self.shared.settings().fetchers_per_leader.max(1)).unwrap_or(1);
        topic.wrapping_mul(31).wrapping_add(key.1.cast_unsigned()) % fetchers
    }
}

/// `None` if the replica must not fetch: it is about to replace a leader that would make it truncate.
fn starting_point(partition: &Partition) -> Result<Option<(FollowerEnd, FetchMode)>, StoreError> {
    // After a truncation, a damaged batch can prevent the rebuild of the producer state.
    if partition.log_end_offset() > 0 && matches!(partition.log().load(), Err(StoreError::Corrupt { .. })) {
        return Ok(Some((partition.follower_end()?, FetchMode::Probe)));
    }
    if partition.supersedes_leader(&partition.shared().image())? {
        return Ok(None);
    }

    let mode = if partition.prepare_to_follow()? { FetchMode::Append } else { FetchMode::Probe };
    Ok(Some((partition.follower_end()?, mode)))
}
