//! File systems that lack a system call. `strace` injects the error.

use anyhow::Result;
use millrace_tests::harness::require;

use super::ledger::Ledger;
use super::plan;

fn works_without(calls: &str, error: &str) -> Result<()> {
    require::program("strace");
    let (trace, inject) = (format!("--trace={calls}"), format!("--inject={calls}:error={error}"));
    // With -D the broker keeps the process id that the test signals.
    let (mut cluster, ledger) = Ledger::start(&plan(1)?.wrap(["strace", "-Df", "-o/dev/null", &trace, &inject]))?;
    cluster.restart(1)?;
    ledger.wait_served(&mut cluster)?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}

#[test]
fn hard_links_are_not_needed() -> Result<()> {
    works_without("link,linkat", "EPERM")
}

#[test]
fn fallocate_is_not_needed() -> Result<()> {
    works_without("fallocate", "EOPNOTSUPP")
}
