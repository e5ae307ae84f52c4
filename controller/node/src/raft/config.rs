//! Raft's configuration. All election timing derives from `controller.quorum.fetch.timeout.ms`.

use std::time::Duration;

use openraft::Config;

use crate::error::StartError;
use crate::raft::snapshot_trigger::ENTRIES_KEPT;

/// The default of `controller.quorum.fetch.timeout.ms`.
pub const FETCH_TIMEOUT_MS: u64 = 1600;
/// The longest heartbeat interval: new controllers learn the leader from heartbeats.
const HEARTBEAT_MAX_MS: u64 = 1000;

/// Capacity of openraft's API and notification channels.
const RAFT_QUEUE: u64 = 4096;
/// Timeout for transferring a whole snapshot.
const SNAPSHOT_TIMEOUT_MS: u64 = 60_000;

/// When the leader is silent, a voter waits for the lease to expire and then for a random election timeout. Raft uses
/// the same timeout between election attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The heartbeat interval. openraft also uses it as the timeout, so it bounds the round trip between controllers.
    pub heartbeat_ms: u64,
    /// The range of the random election timeout. The upper bound is also the lease.
    pub election_ms: (u64, u64),
}

impl Timing {
    /// An up-to-date voter starts an election after at most `ms` of silence, and a leader that stalls for less than
    /// half of that is never replaced. A lagging voter waits another `ms`, so that the others go first.
    pub fn of_fetch_timeout(ms: u64) -> Timing {
        let longest = ms / 2;
        Timing { heartbeat_ms: (ms * 3 / 32).clamp(1, HEARTBEAT_MAX_MS), election_ms: (longest * 5 / 8, longest) }
    }

    /// How long a restarted voter waits for the other voters: three fetch timeouts.
    pub fn wait_for_voters(&self) -> Duration {
        self.lease() * 6
    }

    /// How long a voter honours the lease of a silent leader.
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
        install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: ENTRIES_KEPT,
        api_channel_size: Some(RAFT_QUEUE),
        notification_channel_size: Some(RAFT_QUEUE),
        enable_pre_vote: Some(true),
        // A follower whose directory was replaced by an older copy catches up instead of stopping replication.
        allow_log_reversion: Some(true),
        // A restarted leader may have lost applied state, so it must win a new election.
        enable_leader_restore: Some(false),
        // At least the lease plus one election: a leader without a quorum must stop renewing leases.
        quorum_loss_probe_interval: Some(2 * longest),
        ..Config::default()
    };

    config.validate().map_err(|e| StartError::Raft(e.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timing_derives_from_the_fetch_timeout() {
        let usual = Timing::of_fetch_timeout(FETCH_TIMEOUT_MS);
        assert_eq!(usual, Timing { heartbeat_ms: 150, election_ms: (500, 800) });
        assert_eq!(Timing::of_fetch_timeout(500), Timing { heartbeat_ms: 46, election_ms: (156, 250) });
        assert_eq!(Timing::of_fetch_timeout(60_000), Timing { heartbeat_ms: 1000, election_ms: (18_750, 30_000) });
        assert_eq!(Timing::of_fetch_timeout(5000).heartbeat_ms, 468);
        assert_eq!(usual.lease(), Duration::from_millis(800));
    }
}
