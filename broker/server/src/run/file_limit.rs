//! The limit on open files. Every connection takes one, and systems start
//! programs with a soft limit of 1024 for the sake of `select`, which is not
//! used here.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit to the hard one. A refusal leaves things as they are:
/// `accept` says so when files run out.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return;
    }
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::debug!(%error, "the limit on open files stays as it is");
    }
}

/// Files that one data directory may have open at a time, and what else a node needs besides connections, with room to
/// spare: RocksDB keeps up to 384.
const KEPT: u64 = 512;

/// How many connections the limit on open files leaves room for, beside the data in this many directories. Strangers who
/// connect must not take the files that the logs need: a journal that can open none refuses every write.
pub fn for_connections(dirs: usize) -> usize {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return usize::MAX };
    let kept = KEPT.saturating_mul(1 + dirs as u64);
    usize::try_from(limit - kept.min(limit / 2)).unwrap_or(usize::MAX)
}
