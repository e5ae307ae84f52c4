//! Prerequisites of a test. Check them first, before the test starts any process.
//!
//! A missing prerequisite fails the test, unless `tests/run.py` sets `MILLRACE_ALLOW_SKIPS`, which it does outside CI.
//! The test process then prints the reason and exits, and the runner counts a skip.

/// `tests/report.py` looks for this prefix in a test's output.
const SKIP_MARKER: &str = "MILLRACE-SKIP: ";
/// Bit numbers in `CapEff`, from capabilities(7).
const CAP_NET_ADMIN: u32 = 12;
const CAP_SYS_ADMIN: u32 = 21;

/// Whether a missing prerequisite is a skip instead of a failure.
pub fn skips_allowed() -> bool {
    std::env::var_os("MILLRACE_ALLOW_SKIPS").is_some()
}

/// Ends the test unless the prerequisite `what` is `present`.
pub fn that(present: bool, what: &str) {
    if present {
        return;
    }
    // nextest runs one test per process, so the exit ends no other test.
    assert!(skips_allowed() && std::env::var_os("NEXTEST").is_some(), "missing prerequisite: {what}");
    println!("{SKIP_MARKER}needs {what}");
    std::process::exit(0);
}

/// Whether `PATH` has this program.
pub fn has_program(name: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|dir| dir.join(name).is_file())
}

/// Whether this process may mount file systems and create network namespaces. Root in a default container may not.
pub fn has_root() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    let needed = 1 << CAP_NET_ADMIN | 1 << CAP_SYS_ADMIN;
    effective.is_some_and(|bits| bits & needed == needed)
}

/// Requires a program on `PATH`.
pub fn program(name: &str) {
    that(has_program(name), name);
}

/// Requires the privileges of [`has_root`].
pub fn root() {
    that(has_root(), "root with CAP_SYS_ADMIN and CAP_NET_ADMIN");
}
