//! The open file limit. Each connection needs a descriptor, and the usual soft limit of 1024 exists only for `select`,
//! which the broker does not use.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit to the hard limit. A failure is not fatal: `accept` reports when descriptors run out.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return;
    }
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::debug!(%error, "failed to raise the open file limit");
    }
}

/// Descriptors reserved for each data directory, and once more for the rest of the node. A store keeps fewer open.
const RESERVED_FILES: u64 = 512;

/// The connection limit that leaves enough descriptors for `dirs` data directories. Clients must not exhaust them: a
/// journal that cannot open a file rejects every write.
pub fn for_connections(dirs: usize) -> usize {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return usize::MAX };
    let reserved = RESERVED_FILES.saturating_mul(1 + dirs as u64);
    usize::try_from(limit - reserved.min(limit / 2)).unwrap_or(usize::MAX)
}
