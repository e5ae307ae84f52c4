//! Measures Millrace and Apache Kafka on this machine and prints one markdown table.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;
use clap::Parser;
use millrace_tests::bench::cloud_disk::{CloudDisk, FileSystem};
use millrace_tests::bench::report::Report;
use millrace_tests::bench::scenarios::{Bench, MEMORY, Row};
use millrace_tests::bench::{Options, Variant, disk, latency_plot, plot};
use millrace_tests::bench::{
    acls_and_quotas, agent, authentication, cluster, compaction, console, consumer_groups, end_to_end, firehose,
    growth, idle_partitions, keyed, kinesis, link, manager, operations, registry, round_trips, scenarios, share_groups,
    shared_files, stream_consumers, sustained, tiering, transactions, video,
};

/// Set for the process that already has its data on the cloud disk.
const ON_CLOUD_DISK: &str = "MILLRACE_ON_CLOUD_DISK";

/// Measures Millrace and Apache Kafka alternately on this machine, and prints a Markdown table.
#[derive(Parser)]
struct Args {
    /// Rows to measure; a trailing * matches a prefix. Default: all but `memory`, which takes ten minutes.
    #[arg(long, value_delimiter = ',')]
    rows: Vec<String>,
    /// Brokers to measure: millrace, millrace-os (no fsync), previous (MILLRACE_PREVIOUS_BROKER), kafka, kafka-fsync.
    #[arg(long, value_delimiter = ',', default_value = "millrace,kafka,kafka-fsync", value_parser = Variant::parse)]
    brokers: Vec<Variant>,
    /// Rounds; the brokers alternate in each.
    #[arg(long, default_value_t = 3)]
    repeats: usize,
    /// Multiplier for the data volume.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Pins the broker to one core and the client to another.
    #[arg(long)]
    pinned: bool,
    /// Stores the data on a 5 GiB device in memory that takes 1 ms per read and 2 ms per sync. Needs libfuse3-dev.
    #[arg(long)]
    cloud_disk: bool,
    /// Caps the bandwidth of that device. A gp3 volume has 125.
    #[arg(long, requires = "cloud_disk")]
    disk_mb_per_second: Option<NonZeroU32>,
    /// The file system on that device. XFS needs xfsprogs.
    #[arg(long, value_enum, default_value_t = FileSystem::Ext4, requires = "cloud_disk")]
    file_system: FileSystem,
    /// Also writes the results to this file.
    #[arg(long)]
    json: Option<PathBuf>,
    /// Also draws the ratios of Millrace to Kafka into this SVG file.
    #[arg(long)]
    plot: Option<PathBuf>,
    /// Also draws the latency of the row `end-to-end` against its rate into this SVG file.
    #[arg(long)]
    latency_plot: Option<PathBuf>,
    /// Prints the names of the rows.
    #[arg(long)]
    list: bool,
}

fn rows() -> impl Iterator<Item = &'static Row> {
    scenarios::ROWS
        .iter()
        .chain(&end_to_end::ROWS)
        .chain(&keyed::ROWS)
        .chain(&sustained::ROWS)
        .chain(&shared_files::ROWS)
        .chain(&authentication::ROWS)
        .chain(&acls_and_quotas::ROWS)
        .chain(&operations::ROWS)
        .chain(&agent::ROWS)
        .chain(&manager::ROWS)
        .chain(&compaction::ROWS)
        .chain(&console::ROWS)
        .chain(&growth::ROWS)
        .chain(&idle_partitions::ROWS)
        .chain(&round_trips::ROWS)
        .chain(&transactions::ROWS)
        .chain(&consumer_groups::ROWS)
        .chain(&share_groups::ROWS)
        .chain(&firehose::ROWS)
        .chain(&stream_consumers::ROWS)
        .chain(&registry::ROWS)
        .chain(&kinesis::ROWS)
        .chain(&video::ROWS)
        .chain(&tiering::ROWS)
        .chain(&link::ROWS)
        .chain(&cluster::ROWS)
}

/// Expands the row names from the command line.
fn chosen(names: &[String]) -> anyhow::Result<Vec<String>> {
    if names.is_empty() {
        return Ok(rows().map(|(name, _)| (*name).to_owned()).filter(|name| name != MEMORY).collect());
    }
    let mut out = Vec::new();
    for name in names {
        let before = out.len();
        let fits = |row: &str| name.strip_suffix('*').map_or(row == name, |start| row.starts_with(start));
        out.extend(rows().map(|(row, _)| (*row).to_owned()).filter(|row| fits(row)));
        anyhow::ensure!(out.len() > before, "unknown row {name}; see --list");
    }
    Ok(out)
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    if args.list {
        rows().for_each(|(name, _)| println!("{name}"));
        return Ok(());
    }
    let rows = chosen(&args.rows)?;
    let has_curve = rows.iter().any(|row| row == "end-to-end");
    anyhow::ensure!(has_curve || args.latency_plot.is_none(), "--latency-plot draws end-to-end; add it to --rows");

    if args.cloud_disk && std::env::var_os(ON_CLOUD_DISK).is_none() {
        return run_on_cloud_disk(args.disk_mb_per_second, args.file_system);
    }

    let Args { brokers: variants, repeats, scale, pinned, .. } = args;
    let options = Options { variants, rows, repeats, scale, pinned };
    let bench = run(options)?;
    println!("{}", bench.report.table(&bench.options));
    if let Some(path) = args.plot {
        std::fs::write(path, plot::svg(bench.report.ratios()))?;
    }
    if let Some(path) = args.latency_plot {
        std::fs::write(path, latency_plot::svg(&bench.report.curve, repeats))?;
    }
    if let Some(path) = args.json {
        std::fs::write(path, serde_json::to_string_pretty(&bench.report.json())?)?;
    }
    anyhow::ensure!(bench.report.failed.is_empty(), "some rows failed; their errors follow the table");
    Ok(())
}

/// Runs this program again, with its data on that disk.
fn run_on_cloud_disk(mb_per_second: Option<NonZeroU32>, file_system: FileSystem) -> anyhow::Result<()> {
    let disk = CloudDisk::mount(mb_per_second, file_system)?;
    let mut bench = Command::new(std::env::current_exe()?);
    bench.args(std::env::args_os().skip(1)).env(ON_CLOUD_DISK, "1").env("MILLRACE_TEST_DIR", disk.path());

    let status = bench.status()?;
    anyhow::ensure!(status.success(), "the benchmark ended with {status}");
    Ok(())
}

/// Brokers alternate within each round, so that drift of the machine affects all of them.
fn run(options: Options) -> anyhow::Result<Bench> {
    let mut bench = Bench { options: options.clone(), report: Report::default() };
    for name in &options.rows {
        let (_, measure) = rows().find(|(n, _)| n == name).with_context(|| format!("unknown row {name}"))?;
        for repeat in 0..options.repeats {
            if name == &options.rows[0] {
                bench.report.disk_rates.push(disk::synced_rate(&options)?);
            }
            for variant in &options.variants {
                eprintln!("--- {name}, {}, {} of {}", variant.name(), repeat + 1, options.repeats);
                if let Err(e) = measure(&mut bench, *variant) {
                    bench.report.failed.push(format!("{name} on {}: {e:#}", variant.name()));
                    eprintln!("{name} on {} failed: {e:#}", variant.name());
                }
            }
        }
    }
    Ok(bench)
}
