//! Decides whether nodes may stop. Commands, the manager and the nodes themselves use this one rule.

use std::collections::{BTreeMap, BTreeSet};

use crate::text::{list, some};

const OFFLINE: &str = "would be offline, because no other replica is in sync";
const LEADERLESS: &str = "are offline, and this replica may be the only complete one";
const BELOW_MIN_ISR: &str = "would fall below min.insync.replicas, and reject writes with acks=all";
const UNCHECKED: &str = "were not checked against min.insync.replicas, which needs DescribeConfigs on the topic";

#[derive(Debug, Default)]
pub struct ClusterView {
    pub partitions: Vec<Partition>,
    pub voters: BTreeSet<i32>,
    /// The voters that are down or behind, or whose vote is not committed.
    pub missing_voters: BTreeSet<i32>,
    /// The brokers that are in maintenance mode or do not respond.
    pub absent: BTreeSet<i32>,
    pub unreachable: Vec<Unreachable>,
    /// Applies to every node.
    pub unknown_quorum: Option<Risk>,
}

#[derive(Debug)]
pub struct Partition {
    pub name: String,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// `None` if the user may not describe it.
    pub min_isr: Option<usize>,
}

/// A follower only dials out, so it can be in every ISR while no peer could fetch from it.
#[derive(Debug, Clone, Copy)]
pub struct Unreachable {
    pub node: i32,
    pub from: i32,
}

#[derive(Debug, Clone)]
pub struct Risk {
    pub cause: Cause,
    pub what: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Another node is down or unreachable, or does not vote.
    MissingNode,
    /// Another replica is outside the ISR, or stops too.
    MissingReplica,
    /// There are too few replicas or voters to stop one even in a healthy cluster, so waiting does not help.
    NoRedundancy,
    /// The user lacks a permission.
    Unchecked,
}

impl Risk {
    /// Whether it ends when the cluster is healthy again.
    pub fn is_temporary(&self) -> bool {
        matches!(self.cause, Cause::MissingNode | Cause::MissingReplica)
    }
}

impl ClusterView {
    /// What stopping these nodes together would break. Empty if it is safe.
    pub fn risks(&self, nodes: &[i32]) -> Vec<Risk> {
        // It does not matter what a stopped node could not reach.
        let unreachable = self.unreachable.iter().filter(|pair| !nodes.contains(&pair.from)).map(|pair| pair.node);
        let others = self.absent.iter().copied().chain(unreachable);
        let missing: BTreeSet<i32> = others.filter(|id| !nodes.contains(id)).collect();

        let mut risks = self.partition_risks(nodes, &missing);
        risks.extend(self.unknown_quorum.clone().or_else(|| self.quorum_risk(nodes, &missing)));

        if let Some(cause) = risks.iter().map(|risk| risk.cause).min()
            && !missing.is_empty()
        {
            let role = if missing.is_subset(&self.absent) { "broker" } else { "node" };
            let what =
                format!("counted as stopped, being in maintenance mode or unreachable: {role} {}", list(&missing));
            risks.push(Risk { cause, what });
        }
        risks
    }

    /// Why an automatic restart of the node must wait.
    pub fn wait_reason(&self, node: i32) -> Option<String> {
        let temporary = self.risks(&[node]).into_iter().filter(Risk::is_temporary);
        let reasons: Vec<String> = temporary.map(|risk| risk.what).collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    fn partition_risks(&self, nodes: &[i32], missing: &BTreeSet<i32>) -> Vec<Risk> {
        let mut found = BTreeMap::<(Cause, &str), Vec<String>>::new();
        for partition in &self.partitions {
            if let Some(risk) = partition.risk(nodes, missing) {
                found.entry(risk).or_default().push(partition.name.clone());
            }
        }

        let mut risks = Vec::new();
        for ((cause, effect), names) in found {
            let count = names.len();
            risks.push(Risk { cause, what: format!("{count} partition(s) {effect}: {}", some(names)) });
        }
        risks
    }

    fn quorum_risk(&self, nodes: &[i32], missing: &BTreeSet<i32>) -> Option<Risk> {
        let all = self.voters.len();
        let majority = all / 2 + 1;
        let others: Vec<&i32> = self.voters.iter().filter(|id| !nodes.contains(id)).collect();
        let running = others.iter().filter(|id| !self.missing_voters.contains(id) && !missing.contains(id));
        if others.len() == all || running.count() >= majority {
            return None;
        }

        Some(Risk {
            cause: if all == majority { Cause::NoRedundancy } else { Cause::MissingNode },
            what: format!("the controller quorum would lose its majority: it needs {majority} of {all} voter(s)"),
        })
    }
}

impl Partition {
    fn risk(&self, nodes: &[i32], missing: &BTreeSet<i32>) -> Option<(Cause, &'static str)> {
        if self.isr.is_empty() && self.replicas.iter().any(|id| nodes.contains(id)) {
            let cause = if self.replicas.len() > 1 { Cause::MissingReplica } else { Cause::NoRedundancy };
            return Some((cause, LEADERLESS));
        }

        let in_sync = self.isr.iter().filter(|id| !nodes.contains(id)).count();
        if in_sync == self.isr.len() {
            return None;
        }

        let remaining = self.isr.iter().filter(|id| !nodes.contains(id) && !missing.contains(id)).count();
        let (needed, effect) = match self.min_isr {
            _ if remaining == 0 => (1, OFFLINE),
            Some(min_isr) => (min_isr.min(self.replicas.len()), BELOW_MIN_ISR),
            None => return Some((Cause::Unchecked, UNCHECKED)),
        };

        if remaining >= needed {
            None
        } else if in_sync >= needed {
            Some((Cause::MissingNode, effect))
        } else if self.replicas.len() > needed.min(self.isr.len()) {
            Some((Cause::MissingReplica, effect))
        } else {
            Some((Cause::NoRedundancy, effect))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_unavoidable_only_while_all_replicas_are_in_sync() {
        for (isr, cause) in [(vec![1, 2, 3], Cause::NoRedundancy), (vec![1, 2], Cause::MissingReplica)] {
            let partition = Partition { name: "t-0".to_owned(), replicas: vec![1, 2, 3], isr, min_isr: Some(3) };
            assert_eq!(partition.risk(&[1], &BTreeSet::new()), Some((cause, BELOW_MIN_ISR)));
        }
    }
}
