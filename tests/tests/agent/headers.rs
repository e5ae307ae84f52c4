//! `skipHeaderLines` after a truncation that leaves no copy, after which the program writes no header.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Host, TOPIC, start_cluster, values};

#[test]
fn a_truncated_file_that_was_then_rotated_keeps_its_first_row() -> Result<()> {
    let mut cluster = start_cluster()?;
    let cases = [
        ("app.log", "app.log", "app.log.1"),
        ("app.log.*", "app.log.2025-01-08", "app.log.2025-01-08"),
        ("app.log-*", "app.log-20250108", "app.log-20250108.1"),
        ("app.*", "app.8080", "app.8080"),
    ];

    for (index, (pattern, name, rotated)) in cases.into_iter().enumerate() {
        let topic = format!("t{index}");
        cluster.create_topic(&topic, 1, 1, &[])?;
        let host = Host::new(&cluster, json!({"topic": topic, "filePattern": pattern, "skipHeaderLines": 1}))?;
        host.append(name, "id\n0\n")?;
        host.once()?;

        fs::write(host.path(name), "1\n2\n")?;
        fs::rename(host.path(name), host.path(rotated))?;
        ensure!(Command::new("gzip").arg(host.path(rotated)).status()?.success());
        host.once()?;
        assert_eq!(values(&cluster, &topic)?, ["0", "1", "2"], "{name}");
    }
    Ok(())
}

/// A flow without the setting stores no first line, as release 0.3.0 does.
#[test]
fn the_first_scan_stores_the_header_of_a_finished_file() -> Result<()> {
    let cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"filePattern": "*.log"}))?;
    host.append("app.log", "id\n")?;
    host.append("early.log", "id\n")?;
    host.once()?;

    host.configure(json!({"flows": [{"filePattern": "*.log", "topic": TOPIC, "skipHeaderLines": 1}]}))?;
    fs::write(host.path("early.log"), "name\n0\n")?;
    let (_, log) = host.once()?;
    assert!(log.contains("early.log follows a truncation of an unknown header"), "{log}");

    fs::write(host.path("app.log"), "1\n2\n")?;
    host.once()?;
    assert_eq!(values(&cluster, TOPIC)?, ["id", "id", "0", "1", "2"]);
    Ok(())
}
