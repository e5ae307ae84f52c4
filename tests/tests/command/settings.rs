//! `millrace config` and `millrace quota`. `PEER=kafka` validates the tests.

use millrace_tests::harness::{Broker, Peer, Spec};
use serde_json::json;

use crate::command::conventions::Cli;

#[test]
fn settings_are_changed_explained_and_compared() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::from_env())?.set("log.retention.hours", "24");
    let broker = Broker::start(&spec)?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let succeed = |args: &str| {
        let (code, out, err) = cli.run(args);
        assert!(code == 0 && err.is_empty(), "{args}: {code}\n{out}{err}");
        out
    };
    succeed("topic create orders");
    succeed("topic create payments");
    // Neither a dry run nor a request with one invalid value changes anything.
    let tried = succeed("config set topic orders retention.ms=5000 --dry-run");
    assert!(tried.starts_with("topic orders would have 1 changed setting(s)\n"), "{tried}");
    // Shortening retention deletes records, so it needs confirmation.
    for change in ["config set topic orders retention.ms=5000", "topic alter orders --config retention.bytes=5000"] {
        let (code, _, err) = cli.run(change);
        assert!(code == 2 && err.contains("older records are deleted") && err.contains("--yes"), "{code} {err}");
    }
    let (code, _, err) = cli.run("config set topic orders retention.ms=5000 segment.bytes=many");
    assert!(code == 1 && err.contains("segment.bytes"), "{code} {err}");
    assert_eq!(succeed("config get topic orders retention.ms"), "retention.ms=86400000\n");
    succeed("config set topic orders retention.ms=5000 --yes");
    assert_eq!(
        succeed("config get topic orders retention.ms cleanup.policy"),
        "retention.ms=5000\ncleanup.policy=delete\n"
    );
    let output = cli.json("config explain topic orders retention.ms");
    let one = &output[0];
    assert_eq!((&one["value"], &one["source"]), (&json!("5000"), &json!("dynamic_topic_config")), "{one}");
    assert_eq!((&one["default"], &one["range"]), (&json!("604800000"), &json!("-1 or more")), "{one}");
    assert_eq!(one["synonyms"][1]["key"], "log.retention.hours", "{one}");
    assert!(one["documentation"].as_str().is_some_and(|text| text.len() > 20 && !text.contains('<')), "{one}");
    let differences = cli.json("config diff topic orders payments");
    assert_eq!(differences["settings"], json!([{"key": "retention.ms", "value": "5000", "other": "86400000"}]));
    // After `unset`, the broker's default applies.
    let back = cli.json("config unset topic orders retention.ms");
    assert_eq!(back["settings"], json!([{"key": "retention.ms", "before": "5000", "value": "86400000"}]));
    assert_eq!(succeed("config get topic orders retention.ms"), "retention.ms=86400000\n");

    succeed("config set cluster log.cleaner.threads=2");
    succeed("config set broker 0 log.cleaner.threads=3");
    let threads = &cli.json("config explain broker 0 log.cleaner.threads")[0];
    assert_eq!((&threads["value"], &threads["source"]), (&json!("3"), &json!("dynamic_broker_config")), "{threads}");
    // A new cluster already has min.insync.replicas in this list.
    assert!(succeed("config list cluster -o name").lines().any(|key| key == "log.cleaner.threads"));
    succeed("config unset broker 0 log.cleaner.threads");
    assert_eq!(succeed("config get broker 0 log.cleaner.threads"), "log.cleaner.threads=2\n");
    succeed("config set group billing consumer.session.timeout.ms=50000");
    assert_eq!(succeed("config list group billing -o name"), "consumer.session.timeout.ms\n");

    for (args, part) in [
        ("config get topic orders retention", "has no setting retention"),
        ("config get topic orders log.retention.hours", "Did you mean retention.ms?"),
        ("config set topic orders retension.ms=1", "Did you mean retention.ms?"),
        ("topic create other --config message.max.bytes=1", "Did you mean max.message.bytes?"),
        ("topic create other --config retention.ms=week", "-1 sets no limit"),
        ("config get broker 7 log.dirs", "no broker 7"),
        ("config get topic nothing retention.ms", "UNKNOWN_TOPIC_OR_PARTITION"),
    ] {
        let (code, _, err) = cli.run(args);
        assert!(code == 1 && err.contains(part), "{args}: {code} {err}");
    }
    assert_eq!(cli.run("config get topic").0, 2);
    broker.stop().map(|_| ())
}

#[test]
fn logger_levels_are_set_and_unset() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    assert_eq!(cli.run("config set logger 0 millrace_groups=DEBUG").0, 0);
    assert_eq!(cli.run("config get logger 0 millrace_groups").1, "millrace_groups=DEBUG\n");
    assert_eq!(cli.run("config unset logger 0 millrace_groups").0, 0);
    assert_eq!(cli.run("config get logger 0 millrace_groups").1, "millrace_groups=INFO\n");
    broker.stop().map(|_| ())
}

#[test]
fn quotas_are_set_for_users_clients_and_addresses() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    for args in [
        "quota set producer_byte_rate=1048576 --user alice",
        "quota set producer_byte_rate=2048 --user alice --client-defaults",
        "quota set request_percentage=12.5 --client-defaults",
        "quota set connection_creation_rate=10 --ip 127.0.0.9",
    ] {
        let (code, out, err) = cli.run(args);
        assert_eq!(code, 0, "{args}: {out}{err}");
    }
    let all = cli.json("quota list");
    let entities: Vec<_> = all.as_array().unwrap().iter().map(|quota| quota["entity"].clone()).collect();
    let expected = [
        json!({"user": "alice"}),
        json!({"client_id": null}),
        json!({"user": "alice", "client_id": null}),
        json!({"ip": "127.0.0.9"}),
    ];
    assert_eq!(entities, expected);
    let alice = cli.json("quota list --user alice");
    assert_eq!(alice, json!([{"entity": {"user": "alice"}, "quotas": {"producer_byte_rate": 1_048_576.0}}]));
    let shown = cli.run("quota list --client-defaults").1;
    assert_eq!(shown, "FOR                  QUOTAS\nclient-id (default)  request_percentage=12.5\n");
    let changed = cli.json("quota unset --user alice");
    let gone = json!([{"name": "producer_byte_rate", "before": 1_048_576.0, "value": null}]);
    assert_eq!(changed["quotas"], gone);
    assert_eq!(cli.json("quota list --user alice"), json!([]));
    for args in
        ["quota set producer_byte_rate=1", "quota set producer_byte_rate=a --user alice", "quota list --ip here"]
    {
        assert_eq!(cli.run(args).0, 2, "{args}");
    }
    let (code, _, err) = cli.run("quota set connection_creation_rate=10 --user alice");
    assert!(code == 1 && err.contains("INVALID_REQUEST"), "{code} {err}");
    broker.stop().map(|_| ())
}
