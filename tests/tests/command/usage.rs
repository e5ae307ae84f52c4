//! Units, cluster-wide values, and hints for the commands of other tools.

use millrace_tests::harness::{Broker, Peer, Spec};

use crate::command::conventions::Cli;
use crate::command::records::shell;

#[test]
fn values_take_units() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let run = |line: &str| shell(broker.spec.dir.path(), &broker.addr(), line);
    run("millrace topic create t -c retention.ms=14d --brokers $B; millrace topic alter t -c segment.bytes=64MiB");
    run("millrace config set topic t segment.ms=2h; millrace quota set producer_byte_rate=10MB --user ann");
    assert_eq!(
        run("millrace config get topic t retention.ms segment.bytes segment.ms"),
        "retention.ms=1209600000\nsegment.bytes=67108864\nsegment.ms=7200000\n"
    );
    assert!(run("millrace quota list").contains("10000000"));
    let refused = run("! millrace config set topic t retention.ms=1M 2>&1");
    assert!(refused.contains("ms, s, m, h, d, w"), "{refused}");
    run("echo one | millrace produce t");
    assert_eq!(run("millrace consume t --from 2020-01-31; millrace consume t --from 2200-01-31"), "one\n");
    broker.stop().map(drop)
}

#[test]
fn cluster_settings_show_the_value_that_applies() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?.set("log.retention.hours", "48"))?;
    let cli = Cli { home: broker.spec.dir.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let retention = |verb: &str| {
        let found = cli.json(&format!("config {verb} cluster log.retention.ms"));
        format!("{} {}", found[0]["value"], found[0]["source"]).replace('"', "")
    };
    assert_eq!(retention("get"), "172800000 static_broker_config");
    assert_eq!(retention("explain"), "172800000 static_broker_config");
    assert_eq!(cli.run("config get cluster min.insync.replicas").1, "min.insync.replicas=1\n");
    let (code, _, err) = cli.run("config set cluster log.retention.hours=24");
    assert!(code == 1 && err.contains("Set log.retention.ms") && err.contains("millrace configuration"), "{err}");
    cli.json("config set cluster log.retention.ms=30d");
    assert_eq!(retention("get"), "2592000000 dynamic_default_broker_config");
    let (code, _, err) = cli.run("config get cluster log.retension.ms");
    assert!(code == 1 && err.contains("Did you mean log.retention.ms?"), "{err}");
    broker.stop().map(drop)
}

#[test]
fn commands_of_other_tools_get_the_equivalent() -> anyhow::Result<()> {
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: Vec::new() };
    for (args, hint) in [
        ("topic produce t", "millrace produce"),
        ("topic consume t", "millrace consume"),
        ("topic add-partitions t", "--partitions"),
        ("cluster info", "cluster describe"),
        ("cluster health", "cluster status"),
        ("group seek g", "reset-offsets"),
        ("broker decommission 1", "broker drain"),
        ("version", "--version"),
        ("topic list --format json", "--output"),
        ("topic describe --topic x", "without `--topic`"),
        ("group reset-offsets g --to-latest --execute", "--dry-run"),
        ("consume t --from -5", "--last"),
        ("topic alter t -r 3", "rebalance apply"),
    ] {
        let (code, _, err) = cli.run(args);
        let tips = Vec::from_iter(err.lines().filter(|line| line.contains("tip:")));
        assert!(code == 2 && tips.len() == 1 && tips[0].contains(hint), "{args}: {err}");
    }
    Ok(())
}
