//! Per-connection cache of allowed topic operations, which saves an ACL lookup on most Produce and Fetch requests.

use millrace_metadata::acl::Operation;
use parking_lot::Mutex;

/// Further topics are authorized on every request. There is no eviction: a client that cycles through more topics would
/// evict each entry just before it is needed.
const KEPT: usize = 8;

/// Topic operations that one connection (one principal, one host) may perform until ACLs or IAM policies change.
#[derive(Debug, Default)]
pub struct Allowed(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    /// See [`Authorizer::turn`](crate::Authorizer::turn).
    turn: u64,
    topics: Vec<(Operation, Box<str>)>,
}

impl Allowed {
    /// Whether the operation was allowed at this ACL version.
    pub(crate) fn has(&self, turn: u64, operation: Operation, topic: &str) -> bool {
        let kept = self.0.lock();
        kept.turn == turn && kept.topics.iter().any(|(op, name)| *op == operation && **name == *topic)
    }

    /// Caches a grant. Read `version` before authorizing, so that a concurrent ACL change invalidates the entry.
    pub(crate) fn keep(&self, turn: u64, operation: Operation, topic: &str) {
        let mut kept = self.0.lock();
        if kept.turn != turn {
            *kept = Kept { turn, topics: Vec::new() };
        }
        if kept.topics.len() < KEPT {
            kept.topics.push((operation, topic.into()));
        }
    }
}
