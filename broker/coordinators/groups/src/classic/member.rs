//! A member of a classic group (`classic/ClassicGroupMember.java`).

use std::sync::Arc;

use bytes::Bytes;
use millrace_coordinator::SlidingDeadline;

use crate::effects::Waiters;
use crate::types::{Protocol, sanitize};

pub struct Member<W: Waiters> {
    pub id: Arc<str>,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// In the member's order of preference.
    pub protocols: Vec<Protocol>,
    pub assignment: Bytes,
    /// The member has not received its id yet, so it cannot send heartbeats. It may expire while its JoinGroup waits.
    pub is_new: bool,
    pub awaiting_join: Option<W::Join>,
    pub awaiting_sync: Option<W::Sync>,
    pub session: SlidingDeadline,
}

impl<W: Waiters> Member<W> {
    /// Identifies the member in rebalance reasons.
    pub fn label(&self) -> String {
        format!("client {} at {}", sanitize(&self.client_id), self.client_host.trim_start_matches('/'))
    }

    pub fn is_static(&self) -> bool {
        self.instance_id.is_some()
    }

    /// The member's metadata for a protocol; empty if it does not support the protocol.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|p| p.name == protocol);
        found.map(|p| p.metadata.clone()).unwrap_or_default()
    }

    /// A parked request counts as a heartbeat, except from a new member, which may have disconnected before receiving
    /// its id.
    pub fn has_satisfied_heartbeat(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }
}
