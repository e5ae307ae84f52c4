//! Checks controller lag and clock skew.

use std::time::Duration;

use millrace_client::admin::offsets::MAX_TIMESTAMP;
use millrace_client::{Broker, Client};

use crate::brokers::Cluster;
use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::health::Health;
use crate::quorum::{Controller, MAJORITY, NO_LEADER, Quorum, Role, is_lagging};
use crate::text::some;
use crate::timestamp::now_ms;

/// The tolerated clock skew.
const CLOCK_MS: i64 = 5_000;

pub async fn check(client: &Client, health: &Health) -> Result<Vec<Finding>, Error> {
    let mut findings = match &health.quorum {
        // `prioritize_lost_quorum` reports it.
        _ if health.is_stale() => return Err(Error::failed("no active controller responded", "")),
        Ok(Quorum::Described(members)) => evaluate(members, health.cluster.brokers.len()),
        Ok(Quorum::Summarized { lagging_voters: count @ 1.. }) => {
            let what = format!("{count} controller(s) are down or lagging");
            return Ok(vec![Finding::new(Severity::Warning, what, "A user with Describe on the cluster sees which.")]);
        }
        _ => return Err(Error::failed("this user lacks Describe on the cluster, or the quorum is not reported", "")),
    };

    let deadline = health.incident_deadline();
    findings.extend(deadline.run(clocks(client, &health.cluster, &health.responsive_brokers())).await?);
    Ok(findings)
}

async fn clocks(client: &Client, cluster: &Cluster, working: &[Broker]) -> Result<Vec<Finding>, Error> {
    let mut findings = Vec::new();
    let asked = now_ms();
    let quorum = Quorum::fetch(client, Duration::ZERO).await?;
    // The leader reports its current time as its last caught-up time.
    if let Some(Controller { id, last_caught_up_ms: Some(now), .. }) = quorum.leader() {
        findings.extend(wrong_clock(&format!("controller {id}"), *now, RoundTrip::since(asked)));
    }

    for broker in working {
        let asked = now_ms();
        let reported = client.broker_clock(broker).await.ok().flatten();
        findings.extend(
            reported.and_then(|now| wrong_clock(&format!("broker {}", broker.id), now, RoundTrip::since(asked))),
        );
    }

    // The checks must not wait for a bucket.
    let evicted = client.evicted_partitions(&cluster.metadata).await;
    let is_local = |topic: &str, index| evicted.as_ref().is_ok_and(|all| !all.contains(&(topic.to_owned(), index)));
    let latest =
        client.list_offsets_with_timestamps(&cluster.metadata, is_local, MAX_TIMESTAMP).await.unwrap_or_default();
    let ahead = latest.into_iter().filter(|(_, (_, time))| *time > now_ms() + CLOCK_MS);
    let ahead = some(ahead.map(|((topic, partition), _)| format!("{topic}-{partition}")));

    if !ahead.is_empty() {
        findings.push(Finding::new(
            Severity::Warning,
            format!("records have future timestamps, which delays their deletion by retention: partition {ahead}"),
            "Correct the producers' clocks, or the brokers' clocks if the topic is internal.",
        ));
    }
    Ok(findings)
}

const RECOVERY: &str = "If half of them or more have lost their disks, stop one that has not, and run \
    `millrace storage recover-quorum DIR` on it; see docs/recovery.md.";

/// Puts a lost quorum first, because it causes the other findings, and removes their commands, which need a controller.
pub fn prioritize_lost_quorum(findings: &mut Vec<Finding>, health: &Health) {
    let Some(staleness) = health.staleness() else { return };
    for finding in findings.iter_mut() {
        finding.defer_command();
    }

    let missing = health.missing_brokers();
    let down = health.cluster.brokers.iter().filter(|broker| missing.contains(&broker.id));
    let down: Vec<_> = down.map(|broker| format!("{} ({}:{})", broker.id, broker.host, broker.port)).collect();
    let nodes = if down.is_empty() { String::new() } else { format!(" Unreachable brokers: {}.", down.join(", ")) };
    let what = if matches!(health.quorum, Ok(Quorum::Lost)) { NO_LEADER.to_owned() } else { staleness.what() };
    let remedy = format!(
        "{MAJORITY}{nodes} controller.quorum.voters or controller.quorum.bootstrap.servers names the controllers. {RECOVERY}"
    );
    findings.insert(0, Finding::new(Severity::Problem, what, remedy));
}

/// The local times before and after a request.
#[derive(Clone, Copy)]
struct RoundTrip {
    sent_ms: i64,
    received_ms: i64,
}

impl RoundTrip {
    fn since(sent_ms: i64) -> RoundTrip {
        RoundTrip { sent_ms, received_ms: now_ms() }
    }
}

/// Compares the time that a node reported with the local clock.
fn wrong_clock(node: &str, now: i64, request: RoundTrip) -> Option<Finding> {
    let off = if now < request.sent_ms { now - request.sent_ms } else { (now - request.received_ms).max(0) };
    (off.abs() > CLOCK_MS).then(|| {
        let seconds = (off.abs() + 500) / 1000;
        let direction = if off > 0 { "ahead of" } else { "behind" };
        Finding::new(
            Severity::Warning,
            format!("the clock of {node} is {seconds} s {direction} the local clock"),
            "Synchronize both machines with NTP. Authentication, tokens and retention depend on the clock.",
        )
    })
}

fn evaluate(quorum: &[Controller], brokers: usize) -> Vec<Finding> {
    let mut findings = Vec::new();
    let voters: Vec<&Controller> = quorum.iter().filter(|controller| controller.role != Role::Observer).collect();
    let Some(leader) = voters.iter().find(|controller| controller.role == Role::Leader) else {
        return vec![Finding::new(Severity::Problem, NO_LEADER, MAJORITY)];
    };

    for voter in voters.iter().filter(|voter| voter.role == Role::Voter) {
        let late = voter.behind_ms(leader.last_caught_up_ms);
        if is_lagging(late) {
            let since = late.map_or("is not responding".to_owned(), |late| format!("is {} s behind", late / 1000));
            let id = voter.id;
            let lag = voter.lag.map(|lag| format!(" and lacks {lag} record(s)")).unwrap_or_default();
            let remedy = format!(
                "Start it, or check its log. If it does not come back, replace it: `millrace cluster remove-controller {id}`, then `millrace cluster add-controller`."
            );
            findings.push(Finding::new(Severity::Warning, format!("controller {id} {since}{lag}"), remedy));
        }
    }

    for observer in quorum.iter().filter(|it| it.role == Role::Observer && it.directory_id.is_some()) {
        if voters.iter().any(|voter| voter.id == observer.id && voter.directory != observer.directory) {
            let id = observer.id;
            findings.push(Finding::new(
                Severity::Warning,
                format!("controller {id} runs with a new disk, and does not vote"),
                format!(
                    "Unless it votes again within seconds, run `millrace cluster remove-controller {id}` and then `millrace cluster add-controller {id} --address HOST:PORT`."
                ),
            ));
        }
    }

    if voters.len() == 2 {
        findings.push(Finding::new(
            Severity::Warning,
            "the quorum has two controllers and needs both: if either fails, metadata cannot change",
            "Start a third controller, and make it a voter with `millrace cluster add-controller`.",
        ));
    }

    if voters.len() == 1 && brokers > 1 {
        findings.push(Finding::new(
            Severity::Warning,
            format!(
                "controller {} is a single point of failure: metadata changes need it, and its disk \
                     holds the only copy",
                leader.id
            ),
            "Start two more nodes with process.roles=controller, and make them voters with `millrace \
                 cluster add-controller`.",
        ));
    }

    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn controller(id: i32, role: Role, at: Option<i64>) -> Controller {
        Controller { id, role, lag: Some(0), directory_id: None, last_caught_up_ms: at, directory: uuid::Uuid::nil() }
    }

    #[test]
    fn reports_clock_skew_and_lagging_controllers() {
        let now = 1_000_000;
        let reported = |leader: i64, voter| {
            let third = controller(3, Role::Voter, Some(leader));
            let quorum = [controller(1, Role::Leader, Some(leader)), controller(2, Role::Voter, voter), third];
            evaluate(&quorum, 3).into_iter().map(|finding| finding.what).collect::<Vec<_>>()
        };
        assert!(reported(now + 5, Some(now)).is_empty());
        let skew = |at| wrong_clock("a node", at, RoundTrip { sent_ms: now, received_ms: now + 10 }).map(|it| it.what);
        assert_eq!(skew(now + 5), None);
        assert!(skew(now + 60_000).unwrap().contains("60 s ahead of"));
        assert!(skew(now - 60_000).unwrap().contains("60 s behind the local clock"));
        assert!(reported(now, Some(now - 20_000))[0].contains("controller 2 is 20 s behind"));
        assert!(reported(now, None)[0].contains("controller 2 is not responding"));
        let two = [controller(1, Role::Leader, Some(now)), controller(2, Role::Voter, Some(now))];
        assert!(evaluate(&two, 3)[0].what.contains("needs both"));
        assert!(evaluate(&[controller(2, Role::Voter, None)], 3)[0].what.contains("no active controller"));
    }
}
