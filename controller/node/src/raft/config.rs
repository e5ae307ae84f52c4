//! How soon a silent leader is replaced; everything follows from one limit.

use std::time::Duration;

use openraft::Config;

use crate::error::StartError;
use crate::raft::snapshot_trigger::ENTRIES_KEPT;

/// Unless `controller.quorum.fetch.timeout.ms` says otherwise.
pub const FETCH_TIMEOUT_MS: u64 = 1600;
/// Heartbeats are not rarer than this, because they tell new controllers who leads.
const HEARTBEAT_MAX_MS: u64 = 1000;

/// Calls and notices that Raft itself may hold.
const RAFT_QUEUE: u64 = 4096;
/// How long a whole snapshot may be under way.
const SNAPSHOT_MS: u64 = 60_000;

/// A voter that hears nothing of the leader waits until the lease is over, and then for a random part of the election
/// timeout. Raft has one timeout for both this and the wait between two campaigns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The heartbeat interval. openraft also uses it as the timeout, so it bounds the round trip between controllers.
    pub heartbeat_ms: u64,
    /// The random part is between these; the longer one is the lease too.
    pub election_ms: (u64, u64),
}

impl Timing {
    /// A voter that has all that the leader had campaigns after at most so much silence, and a leader that stalls for
    /// less than half of it is never replaced. One that lacks something waits for as long again, and lets the others.
    pub fn of_fetch_timeout(ms: u64) -> Timing {
        let longest = ms / 2;
        Timing { heartbeat_ms: (ms * 3 / 32).clamp(1, HEARTBEAT_MAX_MS), election_ms: (longest * 5 / 8, longest) }
    }

    /// How long a voter keeps its word to a leader that is silent.
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.election_ms.1)
    }
}

pub fn raft_config(timing: Timing) -> Result<Config, StartError> {
    let (shortest, longest) = timing.election_ms;
    let config = Config {
        cluster_name: "millrace".to_owned(),
        heartbeat_interval: timing.heartbeat_ms,
        election_timeout_min: shortest,
        election_timeout_max: longest,
        install_snapshot_timeout: SNAPSHOT_MS,
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: ENTRIES_KEPT,
        api_channel_size: Some(RAFT_QUEUE),
        notification_channel_size: Some(RAFT_QUEUE),
        enable_pre_vote: Some(true),
        // A follower whose directory was replaced by an older copy catches up instead of stopping replication.
        allow_log_reversion: Some(true),
        // A leader that restarts may have lost what it applied: it must be elected again.
        enable_leader_restore: Some(false),
        // At least the lease and one election: a leader without a quorum must stop renewing leases.
        quorum_loss_probe_interval: Some(2 * longest),
        ..Config::default()
    };
    config.validate().map_err(|e| StartError::Raft(e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_follows_from_the_limit() {
        let usual = Timing::of_fetch_timeout(FETCH_TIMEOUT_MS);
        assert_eq!(usual, Timing { heartbeat_ms: 150, election_ms: (500, 800) });
        assert_eq!(Timing::of_fetch_timeout(500), Timing { heartbeat_ms: 46, election_ms: (156, 250) });
        assert_eq!(Timing::of_fetch_timeout(60_000), Timing { heartbeat_ms: 1000, election_ms: (18_750, 30_000) });
        assert_eq!(Timing::of_fetch_timeout(5000).heartbeat_ms, 468);
        assert_eq!(usual.lease(), Duration::from_millis(800));
    }
}
