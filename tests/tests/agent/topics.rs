//! Flows to topics: conversions, limits, metrics and failures.

use anyhow::{Result, ensure};
use millrace_tests::harness::proc::wait_for;
use millrace_tests::harness::{free_port, metrics, repo_root};
use serde_json::json;

use super::{Host, TIMEOUT, TOPIC, start_cluster, values, wait_for_value};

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
