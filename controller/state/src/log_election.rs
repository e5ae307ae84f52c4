//! Elects the most complete log after the ISR was empty. ELR membership alone is no proof, because a replica may have
//! been restored from an older copy since.

use millrace_metadata::replica_logs::{Candidate, LogOrder, ReplicaLogs};
use millrace_metadata::{NodeId, PartitionImage};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Elected {
    pub node: NodeId,
    pub unclean: bool,
}

pub(crate) struct LogElection<'a> {
    pub partition: &'a PartitionImage,
    pub logs: &'a ReplicaLogs,
    pub order: LogOrder,
    /// The replicas that can lead and have reported. Of equal logs the first wins.
    pub candidates: Vec<&'a Candidate>,
    /// A running replica has yet to report.
    pub awaits_running: bool,
    /// A replica is offline, or withdrawn for a repair.
    pub awaits_stopped: bool,
    /// A replica's broker was unregistered. If it still runs, it registers again.
    pub has_unregistered: bool,
}

impl<'a> LogElection<'a> {
    /// Elects the most complete ELR member, or a log that supersedes it.
    pub fn among_eligible(&self, allows_unclean: bool) -> Option<Elected> {
        let eligible = self.most_complete(|candidate| self.is_eligible(candidate))?;
        let is_waiting = self.awaits_running || self.awaits_stopped;
        let has_waited = self.candidates.iter().any(|candidate| self.is_eligible(candidate) && candidate.has_waited);
        if is_waiting && !has_waited {
            return None;
        }

        // The number of rounds is limited, because logs of different histories can supersede each other in a cycle.
        let mut winner = eligible;
        for _ in &self.candidates {
            let next =
                self.most_complete(|other| self.order.supersedes(&other.log, &winner.log, other.node, self.partition));
            winner = next.unwrap_or(winner);
        }

        // If the ELR has only older copies, the unregistered broker may have the only complete log.
        let is_older_copy = winner.log.has_committed_beyond(&eligible.log, self.partition);
        if is_older_copy && self.has_unregistered && !has_waited {
            return None;
        }

        // Every replica once reached the expiry offset, so a shorter log is an older copy.
        if winner.log.last.end < self.logs.expiry_offset {
            return self.among_all().filter(|_| allows_unclean || !is_waiting);
        }
        Some(Elected { node: winner.node, unclean: false })
    }

    fn is_eligible(&self, candidate: &Candidate) -> bool {
        self.partition.elr.contains(&candidate.node)
    }

    /// Elects the most complete log although none is known to have all committed records.
    pub fn among_all(&self) -> Option<Elected> {
        self.most_complete(|_| true).map(|winner| Elected { node: winner.node, unclean: true })
    }

    /// As [`LogElection::among_all`], once the running replicas have reported. An empty log, as on a new disk, would
    /// erase the partition, so it first waits for the stopped ones.
    pub fn among_running(&self) -> Option<Elected> {
        let winner = self.most_complete(|_| true)?;
        let is_premature = self.awaits_stopped && winner.log.last.end == 0 && !winner.has_waited;
        self.among_all().filter(|_| !self.awaits_running && !is_premature)
    }

    /// As [`LogElection::among_all`], once the last known leader has waited for the other replicas.
    pub fn with_last_leader(&self, node: NodeId) -> Option<Elected> {
        let last_leader = self.candidates.iter().find(|candidate| candidate.node == node)?;
        let is_waiting = (self.awaits_running || self.awaits_stopped) && !last_leader.has_waited;
        self.among_all().filter(|_| !is_waiting)
    }

    /// A replica that returned after the election with a more complete log than the leader's.
    pub fn successor(&self) -> Option<Elected> {
        let elected = self.logs.elected()?;
        let winner =
            self.most_complete(|other| self.order.supersedes(&other.log, elected, other.node, self.partition))?;
        Some(Elected { node: winner.node, unclean: false })
    }

    fn most_complete(&self, filter: impl Fn(&Candidate) -> bool) -> Option<&'a Candidate> {
        let candidates = self.candidates.iter().rev().copied().filter(|candidate| filter(candidate));
        candidates.max_by_key(|candidate| self.order.rank(&candidate.log))
    }
}
