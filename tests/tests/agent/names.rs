//! Rotation to the names of logging libraries.

use std::fs::{self, File};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Host, TOPIC, sorted_values, start_cluster, values, wait_for_value};

/// `#` is the number of the rotation.
const NAMES: [&str; 17] = [
    "app.log.2025-01-31.#.gz",
    "app.log.2025-01-31.#",
    "app-2025-01-31-#.log.gz",
    "app.2025-01-1#.log",
    "app-01-31-2025-#.log",
    "app-2025-01-31T18-30-0#.000.log",
    "app2025011#.log",
    "app-#.log.gz",
    "app.log_#",
    "app.#.log",
    "app#.log.gz",
    "2025-01-1#-app.log",
    "old/app.log.#.gz",
    "2025-0#/app-0#-31-2025-1.log.gz",
    "day#/app-1.log",
    "2025-01-1#/app.log",
    "2025011#/app.log.gz",
];

/// Appends a line to `app.log`, and dates the file by the line's number.
fn write(host: &Host, line: u64) -> Result<()> {
    host.append("app.log", format!("{line}\n"))?;
    Ok(File::open(host.path("app.log"))?.set_modified(UNIX_EPOCH + Duration::from_secs(1_700_000_000 + line))?)
}

fn rotate(host: &Host, name: &str, number: u64) -> Result<()> {
    let plain = host.path(name.trim_end_matches(".gz").replace('#', &number.to_string()));
    fs::create_dir_all(plain.with_file_name(""))?;
    fs::rename(host.path("app.log"), &plain)?;
    ensure!(!name.ends_with(".gz") || Command::new("gzip").arg(plain).status()?.success());
    Ok(())
}

#[test]
fn rotations_while_the_agent_is_stopped_lose_and_repeat_nothing() -> Result<()> {
    let mut cluster = start_cluster()?;
    for (index, name) in NAMES.into_iter().enumerate() {
        let topic = format!("t{index}");
        cluster.create_topic(&topic, 1, 1, &[])?;
        let host = Host::new(&cluster, json!({"topic": topic}))?;
        write(&host, 0)?;
        rotate(&host, name, 0)?;
        write(&host, 1)?;
        host.once()?;

        for other in ["app-2.log", "app-error.log", "app-2-2025-01-31.log"] {
            host.append(other, "1\nanother program's\n")?;
        }
        for lines in [2..5, 5..7] {
            for line in lines {
                write(&host, line)?;
                rotate(&host, name, line)?;
            }
            host.append("app.log", "")?;
            host.once()?;
        }
        assert_eq!(values(&cluster, &topic)?, ["1", "2", "3", "4", "5", "6"], "{name}");
    }
    Ok(())
}

#[test]
fn rotations_during_an_outage_lose_nothing() -> Result<()> {
    let mut cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"topic": "later", "maxBufferSizeRecords": 1, "retryMaxBackoffMillis": 100}))?;
    (0..10).try_for_each(|line| write(&host, line))?;
    let agent = host.start()?;
    host.wait_for_log("retrying")?;
    for line in 10..13 {
        write(&host, line)?;
        rotate(&host, NAMES[0], line)?;
    }
    write(&host, 13)?;

    cluster.create_topic("later", 1, 1, &[])?;
    assert_eq!(wait_for_value(&cluster, "later", "13")?, Vec::from_iter((0..14).map(|line| line.to_string())));
    assert!(!fs::read_to_string(host.path("output"))?.contains("disappeared"));
    agent.stop()
}

#[test]
fn a_file_that_disappears_is_reported_once() -> Result<()> {
    let cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({}))?;
    write(&host, 1)?;
    host.once()?;
    fs::remove_file(host.path("app.log"))?;
    assert!(host.once()?.1.contains("app.log has disappeared"));
    assert!(!host.once()?.1.contains("disappeared"));

    let agent = host.start()?;
    write(&host, 2)?;
    wait_for_value(&cluster, TOPIC, "2")?;
    fs::remove_file(host.path("app.log"))?;
    host.wait_for_log("app.log has disappeared")?;
    agent.stop()
}

#[test]
fn the_generations_of_java_util_logging_are_sent() -> Result<()> {
    let cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"filePattern": "app.0.log"}))?;
    host.append("app.0.log", "0\n")?;
    host.once()?;

    for line in 1..4 {
        for generation in (0..line).rev() {
            fs::rename(host.path(format!("app.{generation}.log")), host.path(format!("app.{}.log", generation + 1)))?;
        }
        host.append("app.0.log", format!("{line}\n"))?;
    }
    host.once()?;

    assert_eq!(sorted_values(&cluster, TOPIC)?, ["0", "1", "2", "3"]);
    Ok(())
}
