//! Prerequisites of a test.
//!
//! A missing prerequisite fails the test, unless `tests/runner` sets `MILLRACE_ALLOW_SKIPS`, which it does outside CI.
//! The test process then prints the reason and exits, and the runner counts a skip.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::{env, fs};

use rustix::process::Signal;

use super::proc;
use super::spec::Peer;

/// `tests/runner/results.py` looks for this prefix in a test's output.
const SKIP_MARKER: &str = "MILLRACE-SKIP: ";
/// Set in a test process that has its own network namespace.
const ISOLATED: &str = "MILLRACE_LOOPBACK_ONLY";
/// Bit numbers in `CapEff`, from capabilities(7).
const CAP_NET_ADMIN: u32 = 12;
const CAP_SYS_ADMIN: u32 = 21;

/// Ends the test unless the prerequisite `what` is `present`.
pub fn that(present: bool, what: &str) {
    if !present {
        assert!(env::var_os("MILLRACE_ALLOW_SKIPS").is_some(), "missing prerequisite: {what}");
        skip(what);
    }
}

/// Requires a program on `PATH`.
pub fn program(name: &str) {
    let path = env::var_os("PATH").unwrap_or_default();
    that(env::split_paths(&path).any(|dir| dir.join(name).is_file()), name);
}

/// A command for a program that the test requires.
pub fn command(name: &str) -> Command {
    program(name);
    Command::new(name)
}

/// Requires the capabilities to mount file systems and create network namespaces. Root in a default container lacks it.
pub fn root() {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    let needed = 1 << CAP_NET_ADMIN | 1 << CAP_SYS_ADMIN;
    that(effective.is_some_and(|bits| bits & needed == needed), "root with CAP_SYS_ADMIN and CAP_NET_ADMIN");
}

/// Skips a test that `PEER=kafka` cannot run.
pub fn millrace(peer: Peer) {
    if peer != Peer::Millrace {
        skip("Millrace as the peer");
    }
}

/// Restarts the test in a network namespace that has only loopback, for clients that would contact AWS. Call it after
/// downloads and before the test starts a server.
pub fn loopback_only() {
    if env::var_os(ISOLATED).is_some() {
        return;
    }
    program("ip");
    assert_own_process();

    let unshare = || {
        let mut unshare = command("unshare");
        unshare.envs([(ISOLATED, "1"), ("AWS_EC2_METADATA_DISABLED", "true")]);
        unshare.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
        unshare.args(["--net", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"]);
        unshare
    };
    let is_allowed = unshare().arg("true").status().is_ok_and(|status| status.success());
    that(is_allowed, "permission to run `unshare --net`");
    let error = unshare().args(env::args_os()).exec();
    panic!("failed to run unshare: {error}");
}

fn assert_own_process() {
    assert!(env::var_os("NEXTEST").is_some(), "this test needs its own process; run it with `make t`");
}

/// The exit runs no destructors, so this kills the test's servers. `tests/sweep.sh` removes its directories.
fn skip(what: &str) -> ! {
    assert_own_process();
    for thread in fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        for pid in children.split_whitespace().filter_map(|pid| pid.parse().ok()) {
            // The child may have exited.
            let _ = proc::signal(pid, Signal::KILL);
        }
    }
    println!("{SKIP_MARKER}needs {what}");
    std::process::exit(0);
}
