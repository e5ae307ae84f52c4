//! When the quorum replaces its active controller, and when it must not.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::process::{Process, has_marker, leader, machines, start_all, wait_for, write_marker};

/// Background writers that record their acknowledged writes.
struct Load {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<Mutex<Vec<String>>>,
}

impl Load {
    fn new() -> Load {
        Load { stop: Arc::default(), acknowledged: Arc::default() }
    }

    fn count(&self) -> usize {
        self.acknowledged.lock().unwrap().len()
    }

    /// Adds a writer that submits through this process.
    fn through(&self, process: &Process, name: &str) {
        let (stop, acknowledged) = (self.stop.clone(), self.acknowledged.clone());
        let (controller, name) = (Arc::downgrade(process.controller()), name.to_owned());
        process.spawn(async move {
            let mut n = 0;
            while !stop.load(Ordering::Relaxed) {
                let Some(controller) = controller.upgrade() else { return };
                n += 1;
                let marker = format!("{name}-{n}");
                if write_marker(&controller, &marker).await {
                    acknowledged.lock().unwrap().push(marker);
                }
            }
        });
    }
}

/// Writes that are acknowledged before a leader is killed.
const ACKNOWLEDGED: usize = 20;

fn rounds() -> usize {
    std::env::var("MILLRACE_ROUNDS").ok().and_then(|n| n.parse().ok()).unwrap_or(5)
}

/// Kills the active controller repeatedly while the others write. Every acknowledged write survives.
#[test]
fn a_killed_leader_is_replaced_and_nothing_is_lost() {
    for count in [3, 5] {
        let mut processes = machines(count);
        start_all(&mut processes);
        let mut load = Load::new();
        for round in 0..rounds() {
            let at = wait_for("a leader", || leader(&processes));
            for (n, process) in processes.iter().enumerate().filter(|(n, _)| *n != at) {
                load.through(process, &format!("w{round}-{n}"));
            }
            // Kill the leader while writes are in flight.
            let before = load.count();
            wait_for("acknowledged writes", || (load.count() > before + ACKNOWLEDGED).then_some(()));
            processes[at].kill();
            let survivor = processes.iter().find(|p| p.runs()).unwrap();
            let controller = survivor.controller().clone();
            let decided = survivor.run(async { write_marker(&controller, &format!("after-{round}")).await });
            assert!(decided);
            drop(controller);
            load.stop.store(true, Ordering::Relaxed);
            processes[at].start();
            let markers = load.acknowledged.lock().unwrap().clone();
            for process in &processes {
                let last = markers.last().unwrap();
                wait_for("catching up", || has_marker(process, last).then_some(()));
                let missing = wait_for("everything", || {
                    let missing: Vec<&String> = markers.iter().filter(|f| !has_marker(process, f)).collect();
                    missing.is_empty().then_some(missing.len())
                });
                assert_eq!(missing, 0);
            }
            load = Load { stop: Arc::default(), acknowledged: load.acknowledged };
        }
        processes.iter_mut().for_each(Process::kill);
    }
}

#[test]
fn a_killed_leader_is_replaced_without_an_election_timeout() {
    let mut processes = machines(3);
    start_all(&mut processes);
    let at = wait_for("a leader", || leader(&processes));
    for p in processes.iter() {
        p.controller().disable_election_timeout();
    }
    processes[at].kill();
    let next = &processes[wait_for("another leader", || leader(&processes))];
    assert!(next.run(write_marker(next.controller(), "after")));
    processes.iter_mut().filter(|p| p.runs()).for_each(Process::kill);
}

/// Every sync takes longer than the heartbeat interval, and together they take longer than the fetch timeout.
#[test]
fn slow_disks_cause_no_election() {
    const SYNC_MS: u64 = 250;
    const FETCH_TIMEOUT_MS: u64 = 12_000;
    let mut processes = machines(3);
    for p in processes.iter_mut() {
        p.options.fetch_timeout_ms = FETCH_TIMEOUT_MS;
    }
    start_all(&mut processes);
    let at = wait_for("a leader", || leader(&processes));
    let epoch = processes[at].controller().quorum().epoch;
    for p in processes.iter() {
        p.delay_ms.store(SYNC_MS, Ordering::Relaxed);
    }
    for (n, process) in (0..=FETCH_TIMEOUT_MS / SYNC_MS).zip(processes.iter().cycle()) {
        assert!(process.run(write_marker(process.controller(), &format!("slow-{n}"))), "write {n}");
    }
    assert_eq!((leader(&processes), processes[at].controller().quorum().epoch), (Some(at), epoch));
    processes.iter_mut().for_each(Process::kill);
}

/// Blocks all threads of a process until the result is dropped. The process is silent, with its connections open.
fn stall(process: &Process) -> Vec<std::sync::mpsc::Sender<()>> {
    let stuck = |_| {
        let (release, released) = std::sync::mpsc::channel();
        process.spawn(async move { released.recv().unwrap_or_default() });
        release
    };
    (0..8).map(stuck).collect()
}

#[test]
fn silent_leader_is_kept_for_the_configured_fetch_timeout() {
    let mut processes = machines(3);
    for p in processes.iter_mut() {
        p.options.fetch_timeout_ms = 6_000;
    }
    start_all(&mut processes);
    let at = wait_for("a leader", || leader(&processes));
    let controller = processes[at].controller().clone();
    // Every follower hears from the leader after this instant, so a slow machine cannot violate the lower bound.
    let begin = Instant::now();
    assert!(processes[at].run(write_marker(&controller, "before")));
    for p in processes.iter() {
        wait_for("replication of the marker", || has_marker(p, "before").then_some(()));
    }
    let stalled = stall(&processes[at]);
    wait_for("another leader", || leader(&processes).filter(|now| *now != at));
    // The lease is half of the fetch timeout, and the election timeout at least five eighths of the other half.
    assert!(begin.elapsed() > Duration::from_millis(4_000), "{:?}", begin.elapsed());
    drop((stalled, controller));
    processes.iter_mut().for_each(Process::kill);
}
