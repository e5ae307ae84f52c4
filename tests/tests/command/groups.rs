//! `millrace group`: lag and offset resets. `PEER=kafka` validates the tests.

use std::process::Stdio;

use millrace_tests::harness::{Broker, Peer, Spec, proc, require};
use millrace_tests::raw::{Batch, Conn, ProducePart};
use serde_json::{Value, json};

use crate::command::conventions::Cli;
use crate::command::records::shell;

/// The first record's timestamp in ms. Three more follow, a minute apart.
const BEGIN: i64 = 1_700_000_000_000;
const APART: i64 = 60_000;

/// Writes records to the first partition, the first one at [`BEGIN`].
pub fn write(conn: &mut Conn, topic: &str, count: i64) -> anyhow::Result<()> {
    for n in 0..count {
        let batch = Batch::of_values([&b"x"[..]], BEGIN + n * APART).encode();
        let result = conn.produce(&ProducePart { topic, partition: 0, batch: &batch }, -1)?;
        anyhow::ensure!(result.error == 0, "{result:?}");
    }
    Ok(())
}

#[test]
fn offsets_are_reset_and_lag_is_explained() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    // Retention would otherwise delete these old records.
    assert_eq!(cli.run("topic create orders --config retention.ms=-1").0, 0);
    write(&mut Conn::open(broker.port())?, "orders", 4)?;
    // Offsets can be set for a group that does not exist yet.
    let reset = |args: &str| {
        let output = cli.json(&format!("group reset-offsets billing {args}"));
        let moved = output["partitions"].as_array().unwrap().first().cloned().unwrap_or_default();
        (moved["before"].clone(), moved["offset"].clone())
    };
    assert_eq!(reset("--topic orders --to-earliest --yes"), (Value::Null, json!(0)));
    assert_eq!(reset("--to-latest --dry-run"), (json!(0), json!(4)));
    assert_eq!(reset("--to-offset 3 --yes"), (json!(0), json!(3)));
    assert_eq!(reset("--shift-by -2 --yes"), (json!(3), json!(1)));
    // 61 seconds after the first record.
    assert_eq!(reset("--to-time 2023-11-14T22:14:21Z --yes"), (json!(1), json!(2)));
    assert_eq!(reset("--to-time 1h --dry-run"), (json!(2), json!(4)));
    assert_eq!(reset("--to-offset 99 --dry-run"), (json!(2), json!(4)));
    let (code, _, err) = cli.run("group reset-offsets billing --to-earliest");
    assert!(code == 2 && err.contains("orders-0: 0 instead of 2") && err.contains("--yes"), "{code} {err}");
    assert_eq!(cli.run("group reset-offsets billing").0, 2);
    assert_eq!(cli.run("group reset-offsets nobody --to-latest --yes").0, 1);

    let output = cli.json("group explain billing");
    let place = &output["partitions"][0];
    let expected = [("committed", 2), ("end", 4), ("lag", 2), ("lag_ms", APART), ("waits_since", BEGIN + 2 * APART)];
    for (field, value) in expected {
        assert_eq!(place[field], json!(value), "{field}: {output}");
    }
    assert_eq!(output["state"], "Empty");
    let text = cli.run("group explain billing").1;
    // The finding and the table both give the age of the oldest unread record.
    let (_, age) = text.lines().find_map(|line| line.split_once("orders-0, by 2 record(s) and ")).unwrap();
    assert!(age.ends_with(" years") && text.trim_end().ends_with(age), "{text}");
    assert_eq!(cli.run("group delete billing --yes").1, "group billing deleted: offsets of 1 partition(s)\n");
    let (code, _, err) = cli.run("group explain billing");
    assert!(code == 1 && err.contains("GROUP_ID_NOT_FOUND"), "{code} {err}");
    broker.stop().map(|_| ())
}

#[test]
fn active_members_are_shown_and_block_reset_and_delete() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    assert_eq!(cli.run("topic create orders --partitions 2").0, 0);
    let mut reader = require::command("kcat")
        .args(["-b", &broker.addr(), "-X", "client.id=till", "-G", "billing", "orders"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let explained = |is: &dyn Fn(&Value) -> bool| {
        proc::wait_for("the group", std::time::Duration::from_secs(60), || {
            let (code, out, _) = cli.run("group explain billing -o json");
            let output: Value = if code == 0 { serde_json::from_str(&out)? } else { Value::Null };
            Ok(is(&output).then_some(output))
        })
    };
    let seen = explained(&|output| output["state"] == "Stable");
    let refusals = ["reset-offsets billing --to-latest --yes", "delete billing --yes"]
        .map(|verb| cli.run(&format!("group {verb}")));
    // kcat leaves the group on SIGTERM.
    proc::signal(reader.id(), rustix::process::Signal::TERM)?;
    reader.wait()?;
    let gone = explained(&|output| output["state"] == "Empty")?;
    let output = seen?;
    assert_eq!(output["members"][0]["partitions"], 2, "{output}");
    assert_eq!(output["partitions"][1]["client_id"], "till", "{output}");
    for (code, _, err) in refusals {
        assert!(code == 1 && err.contains("1 active member(s)") && err.contains("Stop them first"), "{code} {err}");
    }
    // Only Millrace reports the reason for a rebalance.
    let reasons = [&output, &gone].map(|output| output["last_rebalance"]["reason"].as_str().unwrap_or("-"));
    let expected = match Peer::from_env() {
        Peer::Millrace => ["client till at 127.0.0.1 joined", "client till at 127.0.0.1 left"],
        _ => ["-", "-"],
    };
    assert_eq!(reasons, expected);
    broker.stop().map(|_| ())
}

#[test]
fn partitions_without_a_commit_are_named() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t -p 2; seq 5 | millrace produce t -p 0; seq 7 | millrace produce t -p 1");
    run("millrace group reset-offsets g --topic t:0 --to-offset 2 --yes");
    for line in ["describe g", "explain g", "reset-offsets g --to-latest --dry-run"] {
        let text = run(&format!("millrace group {line}"));
        assert!(text.contains(": t-1"), "{line}: {text}");
    }
    run("millrace group reset-offsets g --topic t:1 --to-offset 3 --yes");
    let listed: Value = serde_json::from_str(&run("millrace group list -o json"))?;
    assert_eq!((&listed[0]["members"], &listed[0]["lag"]), (&json!(0), &json!(7)));
    broker.stop().map(drop)
}

#[test]
fn offsets_are_imported_from_a_file_and_deleted_by_topic() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    let import = |text: &str, line: &str| {
        std::fs::write(broker.spec.dir.path().join("offsets.csv"), text).unwrap();
        run(&format!("{line} millrace group reset-offsets g --from-file offsets.csv --yes 2>&1"))
    };
    let unread = || run("millrace consume a b --group g --dry-run | sort | tr -d '\\n'");
    run("millrace topic create a b -p 1; seq 3 | millrace produce a; seq 4 6 | millrace produce b");
    import("a,0,1\nb,0,2\n", "");
    assert_eq!(unread(), "236");
    import("\u{feff}Topic;Partition;Offset\r\n\"a\";0;2\r\n;;\r\n\r\n", "");
    assert_eq!(unread(), "36");
    for (text, why) in [
        ("a,0,0\nb,0\n", "line 2 is invalid"),
        ("a,0,0\nb,0,-1\n", "line 2 is invalid"),
        ("a,0,0\na,0,1\n", "a second offset"),
        ("a,0,0\nb,1,0\n", "topic b has no partition 1"),
        ("\n", "no offsets"),
    ] {
        let output = import(text, "!");
        assert!(output.contains(why), "{text}: {output}");
    }
    run("millrace group delete-offsets g b --dry-run");
    assert_eq!(unread(), "36");
    run("millrace group delete-offsets g b --yes");
    assert_eq!(unread(), "3456");
    broker.stop().map(drop)
}
