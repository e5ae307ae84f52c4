//! Flows to topics: conversions, limits, metrics and failures.

use std::process::Command;

use anyhow::{Result, ensure};
use millrace_tests::harness::proc::wait_for;
use millrace_tests::harness::{free_port, metrics, program, repo_root};
use serde_json::json;

use super::{Host, TIMEOUT, TOPIC, merged, start_cluster, values, wait_for_value};

#[test]
fn flows_convert_count_and_do_not_wait_for_each_other() -> Result<()> {
    let (mut cluster, port) = (start_cluster()?, free_port()?);
    let host = Host::new(&cluster, json!({}))?;
    let csv = json!({"optionName": "CSVTOJSON", "customFieldNames": ["id", "name"]});
    host.configure(json!({"metrics.listener": format!("127.0.0.1:{port}"), "cloudwatch.emitMetrics": true, "flows": [
        {"filePattern": "*.csv", "topic": TOPIC, "skipHeaderLines": 1, "dataProcessingOptions": [csv]},
        {"filePattern": "*.log", "topic": "later", "multiLineStartPattern": "\\S", "retryMaxBackoffMillis": 100,
         "dataProcessingOptions": [{"optionName": "SINGLELINE"}]},
    ]}))?;
    let agent = host.start()?;
    host.wait_for_log("ignored settings: cloudwatch.emitMetrics")?;
    host.append("app.log", "failed:\n  at main\n")?;
    host.wait_for_log("create it with `millrace topic create`")?;
    host.append("\u{1b}[2J.csv", b"\xef\xbb\xbfid,name\r\n1,\"a,\r\nb\"\r\n2,\"x\"y\r\n3,\xff\r\n")?;
    let last = r#"{"id":"3","name":"�"}"#;
    assert_eq!(wait_for_value(&cluster, TOPIC, last)?, [r#"{"id":"1","name":"a,\nb"}"#, last]);
    host.wait_for_log("[2J.csv at byte 23: cannot convert the record")?;
    assert!(!std::fs::read_to_string(host.path("output"))?.contains('\u{1b}'));

    cluster.create_topic("later", 1, 1, &[])?;
    assert_eq!(wait_for_value(&cluster, "later", "failed:at main")?.len(), 1);
    let has = |page: &str, name: &str, value: u64| {
        let series = format!("millrace_agent_{name}{{destination=\"topic:logs\"");
        page.lines().any(|line| line.starts_with(&series) && line.ends_with(&format!(" {value}")))
    };
    let page =
        wait_for("the count", TIMEOUT, || Ok(Some(metrics(port)?).filter(|page| has(page, "sent_records_total", 2))))?;
    assert!(has(&page, "conversion_errors_total", 1) && has(&page, "invalid_utf8_records_total", 1), "{page}");
    let manual = std::fs::read_to_string(repo_root().join("docs/agent.md"))?;
    for name in page.lines().filter_map(|line| line.strip_prefix("# TYPE millrace_agent_")?.split(' ').next()) {
        ensure!(manual.contains(&format!("`{name}`")), "docs/agent.md lacks {name}");
    }
    agent.stop()
}

#[test]
fn a_line_over_the_limit_is_truncated_and_a_partial_line_waits() -> Result<()> {
    let cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"partitionKeyOption": "DETERMINISTIC"}))?;
    host.append("app.log", format!("a\n{}\nb\npar", "x".repeat(5 << 20)))?;
    let (code, planned, _) = host.run(&["--dry-run"])?;
    assert_eq!((code, &planned[0]["unread_bytes"]), (0, &json!((5 << 20) + 8)));
    assert!(!host.path("checkpoints").exists());
    let (summary, log) = host.once()?;
    assert_eq!((&summary["truncated_records"], &summary["unread_bytes"]), (&json!(1), &json!(3)));
    assert!(log.contains("app.log at byte 2: truncated the record to 1048000 bytes"), "{log}");
    host.append("app.log", "tial\n")?;
    host.once()?;
    assert!(values(&cluster, TOPIC)? == ["a", &"x".repeat(1_047_999), "b", "partial"]);
    assert_eq!(crate::compaction::read_committed(&cluster, TOPIC, 0)?[0].0, "0cc175b9c0f1b6a831c399e269772661");
    Ok(())
}

#[test]
fn once_fails_while_the_broker_is_down_and_loses_nothing() -> Result<()> {
    let mut cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"retryMaxBackoffMillis": 10}))?;
    host.append("app.log", "1\n")?;
    cluster.kill9(1)?;
    let (code, _, log) = host.run(&["--once"])?;
    assert!(code == 1 && log.contains("cannot connect"), "{log}");
    cluster.start_node(1)?;
    host.once()?;
    assert_eq!(values(&cluster, TOPIC)?, ["1"]);

    host.configure(json!({"flows": [{"filePattern": "app.log", "kinesisStream": "s"}]}))?;
    let (code, _, log) = host.run(&[])?;
    assert!(code == 2 && log.contains("agent.json: flows[0].kinesisStream needs kinesis.endpoint"), "{log}");
    Ok(())
}

#[test]
fn a_rejected_line_does_not_repeat_the_lines_before_it() -> Result<()> {
    let mut cluster = start_cluster()?;
    cluster.create_topic("small", 1, 1, &[("max.message.bytes", "30000")])?;
    let host = Host::new(&cluster, json!({"topic": "small", "retryMaxBackoffMillis": 10, "maxBufferSizeRecords": 3}))?;
    let long = "x".repeat(60_000);
    host.append("app.log", format!("1\n2\n3\n4\n{long}\n5\n"))?;
    for _ in 0..2 {
        let (code, _, log) = host.run(&["--once"])?;
        assert!(code == 1 && log.contains("max.message.bytes"), "{log}");
        assert_eq!(values(&cluster, "small")?, ["1", "2", "3", "4"]);
    }

    let agent = host.start()?;
    let raise = ["-b", &host.bootstrap, "topic", "alter", "small", "-c", "max.message.bytes=100000"];
    ensure!(Command::new(program("millrace")).args(raise).status()?.success());
    assert!(wait_for_value(&cluster, "small", "5")? == ["1", "2", "3", "4", &long, "5"]);
    agent.stop()
}

#[test]
fn stray_quotes_neither_drop_nor_merge_rows() -> Result<()> {
    let mut cluster = start_cluster()?;
    let texts = ["\"Hello\" she said", "\"red shoes", "hat", "tv 55\""];
    let cases = [
        ("tab", "\t", json!({"delimiter": "\\t"}), "\"x\""),
        ("pipe", "|", json!({"delimiter": "|"}), "x"),
        ("comma", ",", json!({"quoting": "NONE"}), "\"x\""),
    ];
    for (topic, delimiter, settings, last) in cases {
        cluster.create_topic(topic, 1, 1, &[])?;
        let option = merged(json!({"optionName": "CSVTOJSON", "customFieldNames": ["id", "text"]}), settings);
        let host = Host::new(&cluster, json!({"topic": topic, "dataProcessingOptions": [option]}))?;
        for text in texts.into_iter().chain(["\"x\""]) {
            host.append("app.log", format!("1{delimiter}{text}\n"))?;
        }
        host.once()?;
        let expected = texts.into_iter().chain([last]).map(|text| json!({"id": "1", "text": text}).to_string());
        assert_eq!(values(&cluster, topic)?, Vec::from_iter(expected), "{topic}");
    }
    Ok(())
}
