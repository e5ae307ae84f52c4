//! A mixed-version quorum, and the feature level that gates new records.

use millrace_metadata::command::{FeatureChange, FeatureChangeKind};
use millrace_metadata::features::{Feature, LEGACY_TABLE, MILLRACE_VERSION, TABLE};
use millrace_metadata::{Command, ErrorCode, Reply};

use super::process::{Process, has_marker, leader, machines, ports, start_all, wait_for, write_marker};
use crate::{ControllerOptions, StartError};

fn restart(process: &mut Process, table: &'static [Feature]) {
    process.kill();
    process.options.defaults.features = table;
    process.start();
}

fn write(processes: &[Process], name: &str) {
    let at = wait_for("a leader", || leader(processes));
    let controller = processes[at].controller().clone();
    assert!(processes[at].run(write_marker(&controller, name)), "{name}");
    for process in processes.iter().filter(|p| p.runs()) {
        wait_for("replication of the marker", || has_marker(process, name).then_some(()));
    }
}

/// Tries to raise the level, and returns the error message if that fails.
fn raise(processes: &[Process], at: usize) -> Option<String> {
    let change = FeatureChange { name: MILLRACE_VERSION.into(), level: 1, kind: FeatureChangeKind::Upgrade };
    let command = Command::UpdateFeatures { changes: vec![change], validate_only: false };
    wait_for("a leader", || leader(processes));
    let controller = processes[at].controller().clone();
    let reply = processes[at].run(async move { controller.submit(command).await });
    let Reply::UpdateFeatures(done) = reply.unwrap() else { panic!("wrong reply") };
    let error = done.err()?;
    assert_eq!(error.code, ErrorCode::InvalidUpdateVersion);
    Some(error.message)
}

fn registered(process: &Process) -> Vec<i32> {
    process.controller().images().borrow().controllers().map(|c| c.id).collect()
}

#[test]
fn new_records_need_all_controllers_upgraded_and_the_level_raised() {
    let mut processes = machines(3);
    for p in processes.iter_mut() {
        p.options.defaults.features = LEGACY_TABLE;
    }
    start_all(&mut processes);
    write(&processes, "before");
    // A rolling upgrade, with one rollback of the first controller.
    for (at, table) in [(0, TABLE), (0, LEGACY_TABLE), (0, TABLE), (1, TABLE), (2, TABLE)] {
        assert!(raise(&processes, at).is_some());
        restart(&mut processes[at], table);
        write(&processes, &format!("{at} of {}", table.len()));
    }
    assert!(processes.iter().all(|p| registered(p).is_empty()));
    // An unreachable voter blocks the upgrade.
    processes[2].kill();
    let why = raise(&processes, 0).expect("the level was raised with an unreachable voter");
    assert!(why.contains("Controller 3 did not report"), "{why}");
    processes[2].start();
    assert_eq!(raise(&processes, 0), None);
    for process in &processes {
        wait_for("all registered", || (registered(process) == [1, 2, 3]).then_some(()));
    }

    // The old version can no longer start, with its own directory or as a new node.
    processes[1].kill();
    processes[1].options.defaults.features = LEGACY_TABLE;
    let too_new = |error| matches!(error, StartError::TooNew { name, level: 1, known: 0 } if name == MILLRACE_VERSION);
    assert!(too_new(processes[1].start_error()));
    let port = ports(1).remove(0);
    let bootstrap = vec![("127.0.0.1".to_owned(), processes[0].port.number)];
    let advertised = Some(("127.0.0.1".to_owned(), port.number));
    let mut late = ControllerOptions { bootstrap, advertised, ..ControllerOptions::new(4, "memory") };
    late.defaults.features = LEGACY_TABLE;
    assert!(too_new(Process::new(late.clone(), port.clone()).start_error()));
    // The new version joins as an observer and registers.
    late.defaults.features = TABLE;
    late.seed = 5;
    let mut late = Process::new(late, port);
    late.start();
    wait_for("the fourth registered", || (registered(&late) == [1, 2, 3, 4]).then_some(()));
    processes.push(late);
    processes.iter_mut().filter(|p| p.runs()).for_each(Process::kill);
}

#[test]
fn new_cluster_starts_with_its_first_controller_registered() {
    let port = ports(1).remove(0);
    let mut alone = Process::new(ControllerOptions::new(1, "memory"), port);
    alone.start();
    let index = alone.controller().images().borrow().index;
    assert_eq!(registered(&alone), [1]);
    // A restart writes no second registration.
    alone.kill();
    alone.start();
    assert_eq!(registered(&alone), [1]);
    write(std::slice::from_ref(&alone), "after");
    // The new term's blank entry, and the marker.
    assert_eq!(alone.controller().images().borrow().index, index + 2);
    alone.kill();
}
