//! Sizes and times.

const MIB: usize = 1 << 20;

/// Sizes are in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// The unit of a GET.
    pub block_bytes: usize,
    /// Smaller blocks are merged with their neighbours.
    pub small_block_bytes: usize,
    /// From this size on, the newest blocks of a partition get an object of their own.
    pub chunk_bytes: usize,
    /// An object is written once it has this size.
    pub object_bytes: usize,
    /// Entries of an inner page.
    pub page_entries: usize,
    /// A larger producer state moves out of the root.
    pub inline_state_bytes: usize,
    /// The memory for objects that are being written.
    pub upload_memory_bytes: usize,
    pub page_cache_bytes: usize,
    pub block_cache_bytes: usize,
    /// What one round uploads of the busy partitions before it commits. The quiet ones get as much again.
    pub round_bytes: u64,
    /// The memory for the keys of a compaction.
    pub key_map_bytes: usize,
    pub upload_interval_ms: i64,
    /// See [`Settings::period_ms`].
    pub erasure_deadline_ms: i64,
    pub producer_expiration_ms: i64,
}

impl Settings {
    /// The sizes for a `memory.limit`, with the default times.
    pub fn new(memory_bytes: usize) -> Settings {
        Settings {
            block_bytes: 2 * MIB,
            small_block_bytes: MIB / 4,
            chunk_bytes: 4 * MIB,
            object_bytes: (memory_bytes / 32).clamp(8 * MIB, 64 * MIB),
            page_entries: 32,
            inline_state_bytes: 8 << 10,
            upload_memory_bytes: (memory_bytes / 8).clamp(8 * MIB, 512 * MIB),
            page_cache_bytes: memory_bytes / 16,
            block_cache_bytes: memory_bytes / 4,
            round_bytes: 2 << 30,
            key_map_bytes: memory_bytes / 8,
            upload_interval_ms: 30_000,
            erasure_deadline_ms: 4 * 86_400_000,
            producer_expiration_ms: 86_400_000,
        }
    }

    /// A deleted record waits at most this long for each of a compaction, a refresh, the expiry of the snapshots, and
    /// a sweep.
    pub fn period_ms(&self) -> i64 {
        self.erasure_deadline_ms / 4
    }

    /// Whether `duration_ms` has passed since a stored time. One that is far in the future comes from a wrong clock, and
    /// must not postpone the erasure.
    pub(crate) fn has_elapsed(&self, duration_ms: i64, since_ms: i64, now_ms: i64) -> bool {
        !(-self.generation_ms()..duration_ms).contains(&now_ms.saturating_sub(since_ms))
    }

    /// The time between generations, and between sweeps.
    pub fn generation_ms(&self) -> i64 {
        self.period_ms() / 4
    }
}
