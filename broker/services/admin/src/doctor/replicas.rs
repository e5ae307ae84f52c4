//! Checks for partitions that are unavailable, or one failure away from it.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::{Client, name_of};

use super::throttles;
use crate::brokers::{State, hidden_replicas, unregistered};
use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::health::Health;
use crate::text::list;
use crate::text::some;

const MIN_IN_SYNC: &str = "min.insync.replicas";

/// A partition and its topic's requirements.
struct Partition {
    topic: String,
    index: i32,
    leader: i32,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    /// `min.insync.replicas`; `None` if the user may not describe it.
    minimum: Option<usize>,
    /// The replicas that a reassignment adds, which are not missing.
    adding: Vec<i32>,
}

/// The brokers, by state.
struct Brokers {
    working: BTreeSet<i32>,
    fenced: Vec<i32>,
    /// Those that have replicas, but are not registered.
    removed: BTreeSet<i32>,
    /// The fenced brokers' replicas of topics that the user may not describe.
    hidden: BTreeMap<i32, usize>,
}

pub async fn check(client: &Client, health: &Health) -> Result<Vec<Finding>, Error> {
    if health.is_stale() {
        return Err(Error::failed("their state is unknown without an active controller", ""));
    }

    let cluster = &health.cluster;
    let topics: Vec<String> = cluster.metadata.topics.iter().map(|topic| name_of(topic).to_owned()).collect();
    let minimum = if topics.is_empty() { BTreeMap::new() } else { client.topic_config(&topics, MIN_IN_SYNC).await? };
    let mut partitions = Vec::new();

    for topic in &cluster.metadata.topics {
        let name = name_of(topic);
        partitions.extend(topic.partitions.iter().map(|partition| Partition {
            topic: name.to_owned(),
            index: partition.partition_index,
            leader: partition.leader_id.0,
            replicas: partition.replica_nodes.iter().map(|id| id.0).collect(),
            in_sync: partition.isr_nodes.iter().map(|id| id.0).collect(),
            minimum: needed(minimum.get(name), partition.replica_nodes.len()),
            adding: health.adding(name, partition.partition_index).to_vec(),
        }));
    }

    let ids = |state| cluster.brokers.iter().filter(move |broker| broker.state == state).map(|broker| broker.id);
    let removed = unregistered(client, &cluster.metadata).await?;

    let fenced: Vec<i32> = ids(State::Fenced).collect();
    let mut hidden = BTreeMap::new();
    for id in &fenced {
        if let Some(count @ 1..) = hidden_replicas(client, *id).await? {
            hidden.insert(*id, count);
        }
    }

    let brokers = Brokers { working: ids(State::Active).collect(), fenced, removed, hidden };
    let mut findings = findings(&partitions, &brokers);
    findings.extend(throttles::check(client, health).await?);
    Ok(findings)
}

fn down_with_hidden_replicas(id: i32, count: usize) -> Finding {
    let what = format!("broker {id} is down with {count} replica(s) of topics that you may not describe");
    Finding::new(Severity::Warning, what, "Start it, and keep its disks. To check them, get Describe on all topics.")
}

/// `min.insync.replicas`, capped at the replica count (`Partition.scala`, `effectiveMinIsr`).
fn needed(minimum: Option<&String>, replicas: usize) -> Option<usize> {
    minimum.and_then(|minimum| minimum.parse().ok()).map(|minimum: usize| minimum.min(replicas))
}

fn findings(partitions: &[Partition], brokers: &Brokers) -> Vec<Finding> {
    let mut findings = offline(partitions, brokers);
    findings.extend(behind(partitions, brokers));
    findings.extend(refused(partitions, brokers));
    findings.extend(alone(partitions, brokers));
    findings.extend(strict(partitions));
    findings.extend(brokers.hidden.iter().map(|(id, count)| down_with_hidden_replicas(*id, *count)));

    let holds = |id: &i32| partitions.iter().any(|partition| partition.replicas.contains(id));
    findings.extend(brokers.fenced.iter().filter(|id| !holds(id) && !brokers.hidden.contains_key(id)).map(|id| {
        let what =
            format!("broker {id} is registered but down; it holds no replicas of the topics that you may describe");
        Finding::new(Severity::Warning, what, "Start it, or unregister it if it is gone permanently.")
            .command(format!("millrace broker remove {id}"))
    }));
    findings
}

fn named<'a>(partitions: impl IntoIterator<Item = &'a Partition>) -> String {
    some(partitions.into_iter().map(|partition| format!("{}-{}", partition.topic, partition.index)))
}

/// The distinct topics of these partitions.
fn topics<'a>(partitions: impl IntoIterator<Item = &'a Partition>) -> Vec<String> {
    let names: BTreeSet<&str> = partitions.into_iter().map(|partition| partition.topic.as_str()).collect();
    names.into_iter().map(str::to_owned).collect()
}

/// Leaderless partitions, grouped by their missing brokers.
fn offline(partitions: &[Partition], brokers: &Brokers) -> Vec<Finding> {
    let mut by_missing: BTreeMap<Vec<i32>, Vec<&Partition>> = BTreeMap::new();
    for partition in partitions.iter().filter(|partition| partition.leader < 0) {
        let mut missing = partition.replicas.clone();
        missing.retain(|id| !brokers.working.contains(id));
        missing.sort_unstable();
        by_missing.entry(missing).or_default().push(partition);
    }

    let finding = |(missing, partitions): (Vec<i32>, Vec<&Partition>)| {
        let what =
            format!("offline, unavailable for reads and writes: partition {}", named(partitions.iter().copied()));
        if missing.is_empty() && partitions.iter().all(|partition| partition.replicas.len() == 1) {
            let remedy =
                "Its broker is running, so its data directory has failed or is missing. No other replica exists.";
            return Finding::new(Severity::Problem, what, remedy);
        }
        if missing.is_empty() {
            let remedy = "All their brokers are running. Check the broker logs for a failed or missing data directory. \
                          Only if no in-sync replica can be recovered, run an unclean election, which may lose records:";
            let command = format!("millrace leader elect {} --unclean", topics(partitions).join(" "));
            return Finding::new(Severity::Problem, what, remedy).command(command);
        }

        let electable = topics(partitions.into_iter().filter(|partition| partition.replicas.len() > missing.len()));
        let missing = list(&missing);
        if electable.is_empty() {
            return Finding::new(Severity::Problem, what, format!("Start broker {missing}. No other replica exists."));
        }

        let remedy = format!(
            "Start broker {missing}. Only if none can be recovered, run an unclean election, which may lose records:"
        );
        Finding::new(Severity::Problem, what, remedy)
            .command(format!("millrace leader elect {} --unclean", electable.join(" ")))
    };

    by_missing.into_iter().map(finding).collect()
}

/// Out-of-sync replicas, grouped by broker.
fn behind(partitions: &[Partition], brokers: &Brokers) -> Vec<Finding> {
    let mut by_broker: BTreeMap<i32, Vec<&Partition>> = BTreeMap::new();
    for partition in partitions.iter().filter(|partition| partition.leader >= 0) {
        for id in
            partition.replicas.iter().filter(|id| !partition.in_sync.contains(id) && !partition.adding.contains(id))
        {
            by_broker.entry(*id).or_default().push(partition);
        }
    }

    let finding = |(id, partitions): (i32, Vec<&Partition>)| {
        let count = partitions.len();
        let names = named(partitions.iter().copied());
        if brokers.working.contains(&id) {
            let what = format!("broker {id} is running but has {count} out-of-sync replica(s): {names}");
            let remedy = format!(
                "If this persists, its disk or network is too slow. Check the log and the disks of broker {id}."
            );
            return Finding::new(Severity::Warning, what, remedy).command(format!("millrace broker log-dirs {id}"));
        }

        if brokers.removed.contains(&id) {
            let what = format!("broker {id} is not registered, and {count} partition(s) lack its replica: {names}");
            let remedy = "Start a broker with that id, or replace its replicas with others:";
            return Finding::new(Severity::Warning, what, remedy).command("millrace rebalance apply".to_owned());
        }

        let what = format!("broker {id} is down, and {count} partition(s) lack its replica: {names}");
        if partitions.iter().any(|partition| partition.replicas.len() > brokers.working.len()) {
            let remedy = format!(
                "Start it. If it cannot be recovered, add a broker first, and then run `millrace broker drain {id}`."
            );
            return Finding::new(Severity::Warning, what, remedy);
        }

        let remedy = "Start it. If it cannot be recovered, move its replicas to the other brokers:";
        Finding::new(Severity::Warning, what, remedy).command(format!("millrace broker drain {id}"))
    };

    by_broker.into_iter().map(finding).collect()
}

/// Partitions that reject `acks=all` writes.
fn refused(partitions: &[Partition], brokers: &Brokers) -> Option<Finding> {
    let few = |partition: &&Partition| {
        partition.leader >= 0 && partition.minimum.is_some_and(|minimum| partition.in_sync.len() < minimum)
    };
    let few: Vec<&Partition> = partitions.iter().filter(few).collect();
    if few.is_empty() {
        return None;
    }

    let what = format!(
        "the ISR is smaller than {MIN_IN_SYNC}, so acks=all writes are rejected: partition {}",
        named(few.iter().copied())
    );
    let remedy = if few.iter().flat_map(|partition| &partition.replicas).all(|id| brokers.working.contains(id)) {
        "All their brokers are running, so wait for the replicas to catch up. To accept writes until then:"
    } else {
        "Restart the missing brokers. To accept writes until then:"
    };

    // Each topic keeps the highest value that its smallest ISR allows.
    let mut smallest: BTreeMap<&str, usize> = BTreeMap::new();
    for partition in &few {
        let size = smallest.entry(&partition.topic).or_insert(usize::MAX);
        *size = partition.in_sync.len().clamp(1, *size);
    }

    let alter = |(topic, size): (&str, usize)| format!("millrace topic alter {topic} --config {MIN_IN_SYNC}={size}");
    let command = smallest.into_iter().map(alter).collect::<Vec<_>>().join("; ");
    Some(Finding::new(Severity::Problem, what, remedy).command(command))
}

/// Topics with one replica although more brokers exist.
fn alone(partitions: &[Partition], brokers: &Brokers) -> Option<Finding> {
    if brokers.working.len() + brokers.fenced.len() < 2 {
        return None;
    }

    let names = topics(partitions.iter().filter(|partition| partition.replicas.len() == 1));
    if names.is_empty() {
        return None;
    }

    let factor = brokers.working.len().clamp(2, 3);
    let command = format!("millrace rebalance apply {} --replication-factor {factor}", names.join(" "));
    let what =
        format!("replication factor 1, so a single broker failure makes the data unavailable: topic {}", some(names));

    if brokers.working.len() < factor || partitions.iter().any(|p| p.replicas.len() == 1 && p.leader < 0) {
        let remedy = if brokers.fenced.is_empty() {
            "Add replicas once the partitions are online."
        } else {
            "Start the missing brokers, and then add replicas."
        };
        return Some(Finding::new(Severity::Warning, what, remedy));
    }

    Some(Finding::new(Severity::Warning, what, "Add replicas; existing records are copied to them:").command(command))
}

/// Topics that need every replica in sync for a write.
fn strict(partitions: &[Partition]) -> Option<Finding> {
    let all_needed = |partition: &&Partition| {
        partition.replicas.len() > 1 && partition.minimum.is_some_and(|minimum| minimum == partition.replicas.len())
    };
    let first = partitions.iter().find(all_needed)?;
    let names = topics(partitions.iter().filter(all_needed));
    let lower = first.replicas.len() - 1;
    let what = format!(
        "{MIN_IN_SYNC} is as high as the replication factor, so a single broker failure blocks \
             acks=all writes: topic {}",
        some(names)
    );
    let command = format!("millrace topic alter {} --config {MIN_IN_SYNC}={lower}", first.topic);
    Some(Finding::new(Severity::Warning, what, "Lower the setting by one, or add a replica:").command(command))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(leader: i32, replicas: &[i32], in_sync: &[i32], minimum: usize) -> Partition {
        Partition {
            topic: "orders".into(),
            index: 0,
            leader,
            replicas: replicas.to_vec(),
            in_sync: in_sync.to_vec(),
            minimum: Some(minimum),
            adding: Vec::new(),
        }
    }

    #[test]
    fn each_topic_is_lowered_only_to_its_own_isr() {
        let brokers =
            Brokers { working: [1, 2].into(), fenced: vec![3], removed: BTreeSet::new(), hidden: BTreeMap::new() };
        let payments = Partition { topic: "payments".into(), ..partition(1, &[1, 2, 3], &[1, 2], 3) };
        let finding = refused(&[partition(1, &[1, 2, 3], &[1], 2), payments], &brokers).unwrap();
        let expected = "millrace topic alter orders --config min.insync.replicas=1; \
                        millrace topic alter payments --config min.insync.replicas=2";
        assert_eq!(finding.command.as_deref(), Some(expected));
    }

    #[test]
    fn reports_each_fault_once_with_its_cause() {
        let brokers =
            Brokers { working: [1, 2].into(), fenced: vec![3], removed: BTreeSet::new(), hidden: BTreeMap::new() };
        let cases = [
            (partition(1, &[1, 2, 3], &[1, 2, 3], 2), vec![]),
            (partition(-1, &[3], &[3], 1), vec!["offline", "replication factor 1"]),
            (partition(1, &[1, 2, 3], &[1, 2], 2), vec!["broker 3 is down"]),
            (partition(1, &[1, 2], &[1], 1), vec!["broker 2 is running but has"]),
            (
                partition(1, &[1, 2, 3], &[1], 2),
                vec!["broker 2 is running", "broker 3 is down", "acks=all writes are rejected"],
            ),
            (partition(1, &[1, 3], &[1, 3], 2), vec!["as high as the replication factor"]),
        ];
        for (partition, expected) in cases {
            let mut found: Vec<String> = findings(&[partition], &brokers).into_iter().map(|f| f.what).collect();
            found.retain(|what| !what.contains("holds no replicas"));
            assert_eq!(found.len(), expected.len(), "{found:?} {expected:?}");
            assert!(found.iter().zip(&expected).all(|(found, part)| found.contains(part)), "{found:?} {expected:?}");
        }
    }
}
