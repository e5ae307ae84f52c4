//! `millrace cluster upgrade` and `downgrade`. `upgrade.rs` runs them on a cluster of two releases.

use std::time::Duration;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use serde_json::json;

use crate::command::conventions::Cli;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn levels_are_lowered_and_raised_after_a_confirmation() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.bootstrap())] };
    let highest = cluster.connect(1)?.levels()?;
    assert_eq!(cli.json("broker list")[0]["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(cli.json("cluster upgrade")["features"], json!([]));

    cli.json("cluster downgrade share.version=0 transaction.version=1 --yes");
    let lowered = cluster.connect(1)?.levels()?;
    assert_eq!([lowered.now("share.version"), lowered.now("transaction.version")], [0, 1]);

    let changes =
        json!([{"name": "share.version", "from": 0, "to": 1}, {"name": "transaction.version", "from": 1, "to": 2}]);
    assert_eq!(cli.json("cluster upgrade --dry-run")["features"], changes);
    for (args, expected, part) in [
        ("cluster upgrade", 2, "No node can be rolled back"),
        ("cluster downgrade group.version=0", 2, "will stop working"),
        ("cluster downgrade millrace.version=1 --yes", 1, "cannot be lowered"),
        ("cluster downgrade share.version=1 --yes", 2, "millrace cluster upgrade share.version=1"),
        ("cluster upgrade group.version=0 --yes", 2, "millrace cluster downgrade group.version=0"),
        ("cluster upgrade share.version=1 transaction.version=99 --yes", 1, "no running broker supports"),
        ("cluster upgrade shared.version=1 --yes", 1, "share.version"),
        ("cluster upgrade share.version", 2, "such as group.version=1"),
    ] {
        let (code, out, err) = cli.run(args);
        assert!(code == expected && err.contains(part), "{args}: {code}\n{out}{err}");
    }
    assert_eq!(cluster.connect(1)?.levels()?, lowered);

    let (code, screen) = cli.in_terminal("cluster upgrade", &[("Continue?", "yes\n")]);
    assert!(code == 0 && screen.contains("share.version: 0 to 1"), "{code} {screen}");
    cluster.wait("the highest levels", TIMEOUT, |cluster| Ok((cluster.connect(1)?.levels()? == highest).then_some(())))
}
