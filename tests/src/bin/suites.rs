//! Runs the client suites against Millrace or Apache Kafka.

use std::time::Instant;

use clap::Parser;
use millrace_tests::harness::Peer;
use millrace_tests::suites::{Mode, Row, SUITES, Verdict};

/// Runs client suites, all of them or the named ones, against one broker or a cluster of three.
#[derive(Parser)]
struct Args {
    /// Names of suites.
    #[arg(value_parser = clap::builder::PossibleValuesParser::new(SUITES.iter().map(|suite| suite.name)))]
    names: Vec<String>,
    /// Runs them against Apache Kafka.
    #[arg(long, value_parser = ["kafka"])]
    peer: Option<String>,
    /// Records the results as the expected ones.
    #[arg(long)]
    record: bool,
    /// Three brokers, replication factor 3.
    #[arg(long)]
    cluster: bool,
    /// The suite breaks connections itself.
    #[arg(long)]
    chaos: bool,
    /// Builds the suites without running them.
    #[arg(long)]
    build: bool,
    /// Prints a row for every test, not only for failures.
    #[arg(long)]
    rows: bool,
}

fn main() -> anyhow::Result<()> {
    let Args { names, peer, record, cluster, chaos, build, rows: all_rows } = Args::parse();
    let peer = if peer.is_some() { Peer::Kafka } else { Peer::Millrace };
    let mode = Mode { peer, record, cluster, chaos };
    let chosen =
        SUITES.iter().filter(|s| s.fits(mode)).filter(|s| names.is_empty() || names.iter().any(|n| n == s.name));
    let mut failed = false;
    for suite in chosen {
        if build {
            suite.build()?;
            continue;
        }
        let start = Instant::now();
        let rows = suite.build().and_then(|()| suite.run(mode));
        let rows = rows.unwrap_or_else(|error| vec![Row::failure(suite.name, format!("{error:#}"))]);
        rows.iter().filter(|row| all_rows || row.verdict == Verdict::Fail).for_each(|row| println!("{row}"));
        let count = |verdict| rows.iter().filter(|row| row.verdict == verdict).count();
        println!(
            "{}: {} passed, {} failed, {} skipped, {} expected failures, {} not judged, {} s",
            suite.name,
            count(Verdict::Pass),
            count(Verdict::Fail),
            count(Verdict::Skip),
            count(Verdict::ExpectedFailure),
            count(Verdict::NotJudged),
            start.elapsed().as_secs()
        );
        failed |= count(Verdict::Fail) > 0;
    }
    std::process::exit(i32::from(failed));
}
