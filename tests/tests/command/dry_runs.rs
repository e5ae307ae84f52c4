//! `--dry-run` for requests without a validate-only flag: it changes nothing, and fails where the real command would.

use std::time::Duration;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::proc::wait_for;
use millrace_tests::harness::{Broker, Peer, Spec};
use serde_json::json;

use crate::command::conventions::Cli;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Each command and its expected output.
const ACCEPTED: [(&str, &str); 4] = [
    ("reassign start t 0 --replicas 3,1", "partition t-0 would move to 3,1\n"),
    ("leader elect t", "partition t-0 would have a new leader\n"),
    ("cluster remove-controller 3", "controller 3 would be removed from the voters\n"),
    ("cluster add-controller 4 --address localhost:9093", "controller 4 would be added to the voters\n"),
];

/// Commands that the cluster rejects.
const REFUSED: [&str; 8] = [
    "reassign start t 0 --replicas 1,9",
    "reassign start t 0 --replicas 1,1",
    "reassign start t 7 --replicas 1,2",
    "reassign start nothing 0 --replicas 1,2",
    "leader elect nothing",
    "broker remove 3 --yes",
    "broker remove 9 --yes",
    "cluster add-controller 3 --address localhost:9093",
];

#[test]
fn dry_runs_change_nothing_and_fail_like_real_runs() -> anyhow::Result<()> {
    // Leaders move only on request.
    let plan = Plan::combined(Peer::Millrace, 3)
        .controller(4)
        .stable_controller()
        .set("auto.leader.rebalance.enable", "false");
    let mut cluster = Cluster::start(&plan)?;
    cluster.wait_observer(4, TIMEOUT)?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.bootstrap())] };
    let succeed = |args: &str| {
        let (code, out, err) = cli.run(args);
        assert!(code == 0 && err.is_empty(), "{args}: {code}\n{out}{err}");
        out
    };
    let placed = |replicas: [i32; 2], leader: &[i32]| {
        wait_for("the replicas in their order", TIMEOUT, || {
            let output = &cli.json("topic describe t")[0]["partitions"][0];
            let leads = leader.iter().any(|id| output["leader"] == *id);
            let in_sync = output["in_sync"].as_array().is_some_and(|all| all.len() == 2);
            Ok((output["replicas"] == json!(replicas) && leads && in_sync).then_some(()))
        })
    };
    // The first replica stays the leader after the assignment is reordered.
    succeed("topic create t --partitions 1 --replication-factor 2");
    succeed("reassign start t 0 --replicas 1,2");
    placed([1, 2], &[1, 2])?;
    succeed("leader elect t");
    placed([1, 2], &[1])?;
    // Use the raw request, because a CLI operation would also elect the preferred leader.
    assert_eq!(cluster.on_any_broker(|conn| conn.reassign("t", 0, Some(&[2, 1])))?, 0);
    placed([2, 1], &[1])?;
    let state = || ["topic describe t", "broker list", "reassign status", "cluster status"].map(&succeed).join("\n");
    let before = state();
    for (args, expected) in ACCEPTED {
        let output = succeed(&format!("{args} --dry-run"));
        assert!(output.starts_with(expected), "{args}: {output}");
    }
    for args in REFUSED {
        let (code, _, err) = cli.run(args);
        let (tried, out, why) = cli.run(&format!("{args} --dry-run"));
        let name =
            |text: &str| text.lines().next().and_then(|line| line.rsplit_once(' ')).map(|(_, name)| name.to_owned());
        assert!(
            code == 1 && tried == 1 && out.is_empty() && name(&err) == name(&why),
            "{args}: {err}{tried} {out}{why}"
        );
    }
    assert_eq!(state(), before);
    assert_eq!(succeed("leader elect t"), "partition t-0 has a new leader\n");
    Ok(())
}

#[test]
fn dry_runs_neither_produce_nor_commit() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    std::fs::write(home.path().join("lines"), "one\ntwo\nthree\n")?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let succeed = |args: &str| {
        let (code, out, err) = cli.run(args);
        assert!(code == 0 && err.is_empty(), "{args}: {code}\n{out}{err}");
        out
    };
    succeed("topic create t --partitions 1");
    assert!(succeed("produce t lines --dry-run").starts_with("3 record(s) would be written to t\n"));
    assert_eq!(succeed("consume t"), "");
    succeed("produce t lines");
    // A dry run commits no offsets, so the next run reads the same records.
    assert_eq!(succeed("consume t --group g --count 1"), "one\n");
    for _ in 0..2 {
        assert_eq!(succeed("consume t --group g --dry-run"), "two\nthree\n");
    }
    assert_eq!(succeed("consume t --group g"), "two\nthree\n");
    assert!(succeed("bench --clients 3 --dry-run").contains("with 3 partition(s) for 10 s"));
    assert_eq!(succeed("topic list -o name"), "t\n");
    broker.stop().map(|_| ())
}
