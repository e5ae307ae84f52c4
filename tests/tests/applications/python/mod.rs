//! Python stream frameworks. Each start has an empty state directory, so it restores its state from the changelog.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use millrace_tests::harness::virtual_environment;

use super::pipeline::{Pipeline, counted};
use super::process::{LOG, Process, source};

/// The environment is separate from that of the client suites, because Quix Streams needs an older confluent-kafka.
fn python() -> Result<PathBuf> {
    virtual_environment("py-applications", &source("python/requirements.txt"))
}

/// Starts a script with a new state directory.
fn start(python: &Path, script: &str, bootstrap: &str, dir: &Path, round: i32) -> Result<Process> {
    Process::start(Command::new(python).arg(source(script)).args([bootstrap, &format!("state-{round}")]), dir)
}

fn quix_counts_are_exact(nodes: i32) -> Result<()> {
    let python = python()?;
    let mut pipeline = Pipeline::between_topics(nodes, counted)?;
    let (dir, bootstrap) = (pipeline.dir().to_owned(), pipeline.cluster.bootstrap());
    pipeline.run_with_kills(|round| start(&python, "python/quix_count.py", &bootstrap, &dir, round))?;
    Ok(())
}

/// Brokers are killed during transactions, but Faust only when it has committed all input. At the end of its recovery
/// it fetches input before it seeks and clears its queues, so it can drop records that are waiting when it starts.
fn faust_counts_are_exact(nodes: i32) -> Result<()> {
    let python = python()?;
    let mut pipeline = Pipeline::between_topics(nodes, counted)?;
    let (dir, bootstrap) = (pipeline.dir().to_owned(), pipeline.cluster.bootstrap());
    for round in 0..=nodes {
        let mut faust = start(&python, "python/faust_count.py", &bootstrap, &dir, round)?;
        pipeline.wait("Faust's recovery", &mut faust, |_| {
            let recoveries = fs::read_to_string(dir.join(LOG))?.matches("[^Worker]: Ready").count();
            Ok((recoveries > round as usize).then_some(()))
        })?;
        pipeline.catch_up(&mut faust)?;
        if round < nodes {
            pipeline.kill_and_restart_broker(round + 1, &mut faust)?;
            pipeline.wait_until_consumed("faust", "input", &mut faust)?;
        }
    }
    Ok(())
}

mod full {
    use super::*;

    #[test]
    fn quix_counts_are_exact_on_one_node() -> Result<()> {
        quix_counts_are_exact(1)
    }

    #[test]
    fn quix_counts_are_exact_on_three_nodes() -> Result<()> {
        quix_counts_are_exact(3)
    }

    #[test]
    fn faust_counts_are_exact_on_one_node() -> Result<()> {
        faust_counts_are_exact(1)
    }

    #[test]
    fn faust_counts_are_exact_on_three_nodes() -> Result<()> {
        faust_counts_are_exact(3)
    }
}
