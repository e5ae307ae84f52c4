//! What reclamation needs to know of a bucket, so that it finds work without visiting every file.

use crate::rows::{BucketRow, FileBytes};

/// A bucket's small files are merged once there are this many. A low-traffic class gets one per segment.
pub(crate) const SMALL_FILES: usize = 128;

pub(crate) struct Summary {
    pub bytes: FileBytes,
    /// Some file has no live bytes.
    pub has_dead_file: bool,
    /// The lowest [`FileBytes::live_per_mille`] of a file.
    pub sparsest: u64,
    /// The size that [`SMALL_FILES`] files do not exceed, if there are that many.
    pub small_bytes: Option<u64>,
}

impl Summary {
    pub(crate) fn of(row: &BucketRow) -> Summary {
        let mut sizes: Vec<u64> = row.files.values().map(|size| size.total).collect();
        Summary {
            bytes: FileBytes { total: row.total(), live: row.live() },
            has_dead_file: row.files.values().any(|size| size.live == 0),
            sparsest: row.files.values().map(FileBytes::live_per_mille).min().unwrap_or(u64::MAX),
            small_bytes: if sizes.len() >= SMALL_FILES {
                Some(*sizes.select_nth_unstable(SMALL_FILES - 1).1)
            } else {
                None
            },
        }
    }
}
