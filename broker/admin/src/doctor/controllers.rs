//! Checks controller lag and clock skew.

use millrace_client::admin::offsets::MAX_TIMESTAMP;
use millrace_client::{Broker, Client};

use super::connectivity::BrokerProbe;
use super::finding::{Finding, Severity};
use crate::brokers::Cluster;
use crate::error::Error;
use crate::quorum::{Controller, MAJORITY, NO_LEADER, Role, controllers};
use crate::text::some;
use crate::timestamp::now_ms;

/// A controller that last caught up this long ago is lagging.
const BEHIND_MS: i64 = 10_000;
/// The tolerated clock skew.
const CLOCK_MS: i64 = 5_000;

pub async fn check(client: &Client, cluster: &Cluster, working: &[Broker]) -> Result<Vec<Finding>, Error> {
    let asked = now_ms();
    let quorum = controllers(client).await?;
    let quorum = quorum.ok_or_else(|| {
        Error::failed("this user is not authorized to describe the quorum, or the cluster does not report it", "")
    })?;
    let mut findings = evaluate(&quorum, RoundTrip::since(asked), cluster.brokers.len());
    for broker in working {
        let asked = now_ms();
        let reported = client.broker_clock(broker).await.ok().flatten();
        findings.extend(
            reported.and_then(|now| wrong_clock(&format!("broker {}", broker.id), now, RoundTrip::since(asked))),
        );
    }

    let latest =
        client.list_offsets_with_timestamps(&cluster.metadata, |_, _| true, MAX_TIMESTAMP).await.unwrap_or_default();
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
pub fn prioritize_lost_quorum(findings: &mut Vec<Finding>, probes: &[BrokerProbe]) {
    let Some(index) = findings.iter().position(|finding| finding.what == NO_LEADER) else { return };
    findings.remove(index);
    for finding in findings.iter_mut() {
        finding.defer_command();
    }

    let down = probes.iter().filter(|probe| probe.outcome.is_err());
    let down: Vec<_> = down.map(|probe| format!("{} ({})", probe.broker.id, probe.broker.address())).collect();
    let nodes = if down.is_empty() { String::new() } else { format!(" Unreachable brokers: {}.", down.join(", ")) };
    let remedy = format!("{MAJORITY}{nodes} The log of a running broker lists the controllers. {RECOVERY}");
    findings.insert(0, Finding::new(Severity::Problem, NO_LEADER, remedy));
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

fn evaluate(quorum: &[Controller], request: RoundTrip, brokers: usize) -> Vec<Finding> {
    let mut findings = Vec::new();
    let voters: Vec<&Controller> = quorum.iter().filter(|controller| controller.role != Role::Observer).collect();
    let Some(leader) = voters.iter().find(|controller| controller.role == Role::Leader) else {
        return vec![Finding::new(Severity::Problem, NO_LEADER, MAJORITY)];
    };

    // The leader reports its current time as its last caught-up time.
    let now = leader.last_caught_up_ms.unwrap_or(request.received_ms);
    findings.extend(wrong_clock(&format!("controller {}", leader.id), now, request));
    for voter in voters.iter().filter(|voter| voter.role == Role::Voter) {
        let late = voter.last_caught_up_ms.map(|at| now - at);
        if late.is_none_or(|late| late > BEHIND_MS) {
            let since = late.map_or("is not responding".to_owned(), |late| format!("is {} s behind", late / 1000));
            let id = voter.id;
            let lag = voter.lag.map(|lag| format!(" and lacks {lag} record(s)")).unwrap_or_default();
            let remedy = format!(
                "Start it, or look into its log. If it does not come back, replace it: `millrace cluster add-controller`, then `millrace cluster remove-controller {id}`."
            );
            findings.push(Finding::new(Severity::Warning, format!("controller {id} {since}{lag}"), remedy));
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
            evaluate(&quorum, RoundTrip { sent_ms: now, received_ms: now + 10 }, 3)
                .into_iter()
                .map(|finding| finding.what)
                .collect::<Vec<_>>()
        };
        assert!(reported(now + 5, Some(now)).is_empty());
        assert!(reported(now + 60_000, Some(now + 60_000))[0].contains("60 s ahead of"));
        assert!(reported(now - 60_000, Some(now - 60_000))[0].contains("60 s behind the local clock"));
        assert!(reported(now, Some(now - 20_000))[0].contains("controller 2 is 20 s behind"));
        assert!(reported(now, None)[0].contains("controller 2 is not responding"));
        let two = [controller(1, Role::Leader, Some(now)), controller(2, Role::Voter, Some(now))];
        assert!(evaluate(&two, RoundTrip { sent_ms: now, received_ms: now }, 3)[0].what.contains("needs both"));
        assert!(
            evaluate(&[controller(2, Role::Voter, None)], RoundTrip { sent_ms: now, received_ms: now }, 3)[0]
                .what
                .contains("no active controller")
        );
    }
}
