//! What a pod's status says about its process.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod, PodStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::objects::{PROGRAM_LABEL, REVISION_ANNOTATION};
use crate::process::{Exit, STABLE_MS, log};

/// A container that exits this often in a row cannot start.
const MAX_START_FAILURES: u32 = 3;

#[derive(Debug, Clone)]
pub struct PodState {
    pub name: String,
    pub uid: String,
    pub program: String,
    pub(super) revision: String,
    /// Whether it has its program's latest revision.
    pub is_current: bool,
    /// Set while its process runs, until the pod is deleted.
    pub ip: Option<IpAddr>,
    pub is_ready: bool,
    pub is_terminating: bool,
    /// Evicted by its kubelet, or stopped with its machine. It never runs again.
    pub(super) has_ended: bool,
    /// Exits in a row, each within a minute of its start.
    pub failures: u32,
    pub last_exit: Option<Exit>,
    /// Why its process has never started, and for how long.
    pub pending: Option<(String, u64)>,
}

fn millis(time: Option<&Time>) -> u64 {
    time.map_or(0, |time| time.0.as_millisecond().unsigned_abs())
}

fn termination(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    [&container.state, &container.last_state].into_iter().find_map(|state| state.as_ref()?.terminated.as_ref())
}

fn running_since_ms(container: &ContainerStatus) -> Option<u64> {
    Some(millis(container.state.as_ref()?.running.as_ref()?.started_at.as_ref()))
}

impl PodState {
    pub(super) fn new(pod: &Pod, now_ms: u64) -> PodState {
        let unreported = PodStatus::default();
        let status = pod.status.as_ref().unwrap_or(&unreported);
        let main = status.container_statuses.iter().flatten().next();
        let has_failed = |init: &&ContainerStatus| termination(init).is_some_and(|exit| exit.exit_code != 0);
        let container = status.init_container_statuses.iter().flatten().find(has_failed).or(main);

        let is_terminating = pod.metadata.deletion_timestamp.is_some();
        let is_running = !is_terminating && main.and_then(running_since_ms).is_some();
        let is_ready = status.conditions.iter().flatten().any(|it| it.type_ == "Ready" && it.status == "True");
        let age_ms = now_ms.saturating_sub(millis(pod.metadata.creation_timestamp.as_ref()));

        PodState {
            name: pod.name_any(),
            uid: pod.uid().unwrap_or_default(),
            program: pod.labels().get(PROGRAM_LABEL).cloned().unwrap_or_default(),
            revision: pod.annotations().get(REVISION_ANNOTATION).cloned().unwrap_or_default(),
            is_current: false,
            ip: status.pod_ip.as_ref().filter(|_| is_running).and_then(|ip| ip.parse().ok()),
            is_ready: is_ready && is_running,
            is_terminating,
            has_ended: matches!(status.phase.as_deref(), Some("Failed" | "Succeeded")),
            failures: container.map_or(0, |container| failures(container, now_ms)),
            last_exit: container.and_then(termination).map(exit),
            pending: (status.phase.as_deref() == Some("Pending")).then(|| (why_pending(status), age_ms)),
        }
    }

    /// Why the pod is not expected to start. It continues the name of its process.
    pub fn start_failure(&self, timeout_ms: u64) -> Option<String> {
        let crash = self.last_exit.as_ref().filter(|_| self.failures >= MAX_START_FAILURES);
        let overdue = self.pending.as_ref().filter(|(_, age_ms)| *age_ms > timeout_ms);

        let overdue = overdue.map(|(why, _)| format!("did not start within {} s: {why}", timeout_ms / 1000));
        crash.map(|exit| exit.cause.clone()).or(overdue)
    }

    /// Why its process is not running. It continues the name of the process.
    pub fn problem(&self) -> Option<String> {
        let exit = self.last_exit.as_ref().filter(|_| self.failures > 0);

        match (exit, &self.pending) {
            _ if self.is_terminating => Some(format!("waits until Kubernetes has stopped pod {}", self.name)),
            (Some(exit), _) => Some(format!("{}, and is restarting", exit.cause)),
            (None, Some((why, _))) => Some(format!("has not started: {why}")),
            (None, None) => None,
        }
    }
}

fn failures(container: &ContainerStatus, now_ms: u64) -> u32 {
    let Some(last) = termination(container) else { return 0 };
    let lasted_ms = millis(last.finished_at.as_ref()).saturating_sub(millis(last.started_at.as_ref()));
    let restarts = container.restart_count.unsigned_abs();

    match running_since_ms(container) {
        Some(since_ms) if now_ms.saturating_sub(since_ms) >= STABLE_MS => 0,
        _ if lasted_ms >= STABLE_MS => 1,
        Some(_) => restarts,
        None => restarts + 1,
    }
}

fn exit(terminated: &ContainerStateTerminated) -> Exit {
    let code = terminated.exit_code;
    let lines: Vec<String> = terminated.message.iter().flat_map(|text| text.lines()).map(str::to_owned).collect();
    // A runtime reports a signal as 128 plus its number.
    let signal = (code > 128).then(|| code - 128);

    let cause = match (terminated.reason.as_deref(), signal, log::cause(&lines)) {
        (Some("OOMKilled"), ..) => "exceeded its memory limit".to_owned(),
        (_, Some(signal), _) => format!("was killed by signal {signal}"),
        (_, None, Some(line)) => format!("exited with status {code}: {line}"),
        (_, None, None) => format!("exited with status {code}"),
    };
    Exit { at_ms: millis(terminated.finished_at.as_ref()), code: signal.is_none().then_some(code), cause }
}

fn why_pending(status: &PodStatus) -> String {
    let conditions = status.conditions.iter().flatten();
    let unscheduled = conditions.filter(|it| it.type_ == "PodScheduled").find_map(|it| it.message.clone());

    let containers = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    let mut waits = containers.filter_map(|container| container.state.as_ref()?.waiting.as_ref());
    let waiting = waits.find_map(|wait| wait.message.clone().or_else(|| wait.reason.clone()));

    unscheduled.or(waiting).unwrap_or_else(|| "its pod is pending".to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Two minutes after the pod's creation.
    fn state(status: Value) -> PodState {
        let pod = json!({"metadata": {"name": "p", "creationTimestamp": "1970-01-01T00:00:00Z"}, "status": status});
        PodState::new(&serde_json::from_value(pod).unwrap(), 120_000)
    }

    fn restarted(count: u32, now: Value) -> PodState {
        let last = json!({"terminated": {
            "exitCode": 1, "message": "starting\nerror: no such file\n",
            "startedAt": "1970-01-01T00:00:10Z", "finishedAt": "1970-01-01T00:00:11Z",
        }});
        let container = json!({"name": "c", "restartCount": count, "state": now, "lastState": last});
        state(json!({"phase": "Running", "podIP": "10.0.0.1", "containerStatuses": [container]}))
    }

    #[test]
    fn only_a_crash_loop_is_a_start_failure() {
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        assert_eq!(restarted(1, waiting.clone()).start_failure(0), None);
        assert_eq!(restarted(2, waiting).start_failure(0).unwrap(), "exited with status 1: error: no such file");

        let stable = restarted(7, json!({"running": {"startedAt": "1970-01-01T00:00:30Z"}}));
        assert_eq!((stable.start_failure(0), stable.problem(), stable.ip), (None, None, Some([10, 0, 0, 1].into())));
    }

    #[test]
    fn a_pending_pod_fails_after_the_timeout() {
        let unscheduled = json!({"type": "PodScheduled", "status": "False", "message": "Insufficient memory"});
        let pod = state(json!({"phase": "Pending", "conditions": [unscheduled]}));

        assert_eq!(pod.start_failure(600_000), None);
        assert_eq!(pod.start_failure(60_000).unwrap(), "did not start within 60 s: Insufficient memory");
    }
}
