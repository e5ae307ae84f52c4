//! A release's tiered topics, schemas, lease tables, mappings and links open whole, and its bucket restores a cluster.
//!
//! `scripts/services-fill.txt` writes the data. The archive has the node's directory, its bucket, and the directory of
//! the link's source.

use std::fs::{self, OpenOptions};
use std::io::{BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use millrace_tests::harness::{Broker, Dir, Peer, Spec, metrics, require};
use millrace_tests::raw::aws::read_message;

use super::json::add_fields;
use super::scripts::{AGE_SECONDS, prepare, replay, run_script};
use super::steps::Steps;
use super::{Lines, archive, check_list, fixtures, recording};

/// The link and the scripts contain these ports. The test has its own network namespace.
const SOURCE_PORT: u16 = 19092;
const REGISTRY: &str = "127.0.0.1:8081";
/// Commands whose JSON has no golden file.
const COMMANDS: [&str; 7] = [
    "link check --source 127.0.0.1:19092 --topics unlinked",
    "link list",
    "link status old",
    "link verify old",
    "--command-config client.properties schema get orders-value",
    "--command-config client.properties schema list",
    "topic describe archive",
];

#[test]
fn the_directory_and_its_bucket_open_whole() -> Result<()> {
    for program in ["curl", "jq"] {
        require::program(program);
    }
    require::loopback_only();
    if let Some(file) = recording("services.tsv")? {
        record(&file, &file.with_file_name("bucket.tsv"))?;
    }

    let mut metric_names = Lines::new();
    let mut fields = Lines::new();
    for file in fixtures("services.tsv")? {
        eprintln!("opening {}", file.display());
        let mut steps = unpack(&file)?;
        let (broker, _source) = start(&steps)?;
        replay(&mut steps, &file)?;

        let page = metrics(steps.node.http_port)?;
        metric_names.extend(page.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(String::from));
        for command in COMMANDS {
            add_fields(&format!("{command} $"), &steps.node.cli(command)?, &mut fields);
        }
        broker.stop()?;
    }

    for file in fixtures("bucket.tsv")? {
        eprintln!("restoring {}", file.display());
        let mut steps = restore(&file)?;
        let _brokers = start(&steps)?;
        replay(&mut steps, &file)?;
    }

    check_list("service-metrics.txt", &metric_names)?;
    check_list("service-json.txt", &fields)
}

fn record(directory: &Path, bucket: &Path) -> Result<()> {
    let mut steps = configure(0)?;
    let (broker, source) = start(&steps)?;
    run_script(&mut steps, "services-fill")?;
    broker.kill9()?;
    source.kill9()?;
    archive::pack(steps.node.dir(), "bucket data source/data", &directory.with_extension("tar.zst"))?;

    let mut steps = restore(bucket)?;
    let brokers = start(&steps)?;
    fs::write(bucket, run_script(&mut steps, "services-read")?)?;
    drop(brokers);

    let mut steps = unpack(directory)?;
    let _brokers = start(&steps)?;
    let rows = run_script(&mut steps, "services-read")? + &run_script(&mut steps, "services-resume")?;
    Ok(fs::write(directory, rows)?)
}

/// A node with the archive beside `recording`.
fn unpack(recording: &Path) -> Result<Steps> {
    let steps = configure(AGE_SECONDS)?;
    archive::unpack(&recording.with_file_name("services.tar.zst"), steps.node.dir())?;
    Ok(steps)
}

/// A node that has lost its directory, and is restored from the bucket.
fn restore(recording: &Path) -> Result<Steps> {
    let steps = unpack(recording)?;
    fs::remove_dir_all(steps.node.dir().join("data"))?;

    let restored = steps.shell("millrace backup restore file://$PWD/bucket data --keys video.keys --yes")?;
    ensure!(restored.status.success(), "{restored:?}");
    Ok(steps)
}

fn configure(age_seconds: i64) -> Result<Steps> {
    let mut steps = prepare(age_seconds)?;
    let dir = steps.node.dir().to_owned();
    fs::write(dir.join("client.properties"), format!("schema.registry.url=http://{REGISTRY}"))?;

    steps.node.spec = (steps.node.spec.set("remote.log.storage.system.enable", "true"))
        .set("rsm.config.url", &format!("file://{}", dir.join("bucket").display()))
        .set("remote.log.manager.task.interval.ms", "100")
        .set("schema.registry.listeners", REGISTRY)
        .set("aws.lambda.endpoint", &serve_function(dir.join("invocations"))?);
    Ok(steps)
}

/// Returns the node and the link's source.
fn start(steps: &Steps) -> Result<(Broker, Broker)> {
    let mut source = Spec::new(Peer::Millrace)?
        .at(Dir::Kept(steps.node.dir().join("source")), SOURCE_PORT)
        .set("memory.limit", "67108864")
        .set("offsets.topic.num.partitions", "2");
    source.env.clone_from(&steps.node.spec.env);

    let source = Broker::start(&source)?;
    Ok((steps.node.start()?, source))
}

/// Starts a Lambda function that appends each event to `log`, and returns its endpoint.
fn serve_function(log: PathBuf) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The broker retries an invocation that fails.
            drop(invoke(stream, &log));
        }
    });
    Ok(endpoint)
}

fn invoke(stream: TcpStream, log: &Path) -> Result<()> {
    let mut reader = BufReader::new(stream);
    let (_, event) = read_message(&mut reader)?;
    OpenOptions::new().create(true).append(true).open(log)?.write_all(&event)?;
    Ok(reader.get_mut().write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 4\r\n\r\nnull")?)
}
