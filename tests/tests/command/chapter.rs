//! Runs the administration commands of the manual, both those in fenced blocks and those in inline code.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, kafka_tool, repo_root};
use regex::Regex;

use crate::command::records::shell;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Every command on these pages must be in a `SCRIPTED` section, `BROKER_COMMANDS` or `CONTROLLER_COMMANDS`.
const PAGES: [&str; 3] = ["clusters.md", "operations.md", "monitoring.md"];
/// Sections whose commands run as written, in this order, on one cluster.
const SCRIPTED: [(&str, &str); 7] = [
    ("upgrading.md", "Feature levels"),
    ("operations.md", "Stop and restart"),
    ("operations.md", "Maintenance mode"),
    ("operations.md", "Automatic rebalancing"),
    ("operations.md", "Support bundle"),
    ("operations.md", "Cluster configurations"),
    ("operations.md", "Long-running operations"),
];
/// Kafka's tools and their classes.
const TOOLS: [(&str, &str); 2] = [
    ("kafka-configs.sh", "org.apache.kafka.tools.ConfigCommand"),
    ("kafka-features.sh", "org.apache.kafka.tools.FeatureCommand"),
];

/// Run on three nodes, two of them with a second data directory, after broker 4 has joined.
const BROKER_COMMANDS: [&str; 13] = [
    "kafka-configs.sh --bootstrap-server localhost:9092 --alter --entity-type brokers --entity-default --add-config min.insync.replicas=2",
    "kafka-configs.sh --bootstrap-server localhost:9092 --alter --entity-type broker-loggers --entity-name 1 --add-config millrace_log=DEBUG",
    "millrace broker undrain 4",
    "millrace rebalance apply",
    "millrace broker drain 1 --directory /data/b",
    "millrace broker drain 3 --directory /data/b",
    "millrace broker drain 3",
    "millrace broker undrain 3",
    "millrace leader elect",
    "millrace cluster status",
    "millrace doctor",
    "millrace broker remove 3",
    "millrace cluster remove-controller 3",
];
/// Run while controller 4 is an observer.
const CONTROLLER_COMMANDS: [&str; 2] =
    ["millrace cluster add-controller 4 --address node4:9093", "millrace cluster remove-controller 2"];

fn page(name: &str) -> anyhow::Result<String> {
    Ok(std::fs::read_to_string(repo_root().join("docs").join(name))?)
}

fn is_command(text: &str) -> bool {
    text.starts_with("millrace ") || TOOLS.iter().any(|(tool, _)| text.starts_with(&format!("{tool} ")))
}

/// Extracts the calls of `millrace` and of Kafka's tools, in page order, each on one line.
fn commands(markdown: &str) -> Vec<String> {
    let code = Regex::new(r"(?s)```\w*\n(.*?)```|`([^`]+)`").unwrap();
    let markdown = markdown.replace("\\\n", " ");
    code.captures_iter(&markdown)
        .flat_map(|found| match found.get(1) {
            Some(block) => block.as_str().lines().collect::<Vec<_>>(),
            None => found.get(2).map(|inline| inline.as_str()).into_iter().collect(),
        })
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .filter(|line| is_command(line))
        .collect()
}

fn scripted_commands() -> anyhow::Result<Vec<String>> {
    let mut all = Vec::new();
    for (name, heading) in SCRIPTED {
        let text = page(name)?;
        let section = text.split("\n## ").find(|section| section.lines().next() == Some(heading));
        all.extend(commands(section.with_context(|| format!("{name} has no section {heading:?}"))?));
    }
    Ok(all)
}

/// Runs a command without a terminal and returns its output.
fn run(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    let mut line = Regex::new(r"(localhost|node1):9092").unwrap().replace(line, cluster.bootstrap()).into_owned();
    for (tool, class) in TOOLS {
        if let Some(args) = line.strip_prefix(tool) {
            return kafka_tool(&[], class, &args.split_whitespace().collect::<Vec<_>>());
        }
    }
    if [" remove", " downgrade", " upgrade"].iter().any(|verb| line.contains(verb)) {
        line += " --yes";
    }
    let home = tempfile::tempdir()?;
    Ok(shell(home.path(), &cluster.bootstrap(), &line))
}

#[test]
fn documented_upgrade_and_rollout_commands_work() -> anyhow::Result<()> {
    let cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    let commands = scripted_commands()?;
    assert!(commands.len() > 7, "{commands:#?}");
    let outputs = commands.iter().map(|line| run(&cluster, line)).collect::<anyhow::Result<Vec<_>>>()?;
    let last = outputs.iter().rev().find(|output| output.contains("apply production:1"));
    // `operation list` shows both rollouts, and the second one was resumed.
    assert!(last.is_some_and(|last| last.contains("apply production:2") && !last.contains("paused")), "{outputs:#?}");
    Ok(())
}

#[test]
fn documented_broker_commands_work() -> anyhow::Result<()> {
    let scripted = scripted_commands()?;
    let mut documented = BTreeSet::new();
    for name in PAGES {
        documented.extend(commands(&page(name)?).into_iter().filter(|line| !scripted.contains(line)));
    }
    let listed = BROKER_COMMANDS.iter().chain(&CONTROLLER_COMMANDS).map(|line| (*line).to_owned());
    assert_eq!(documented, listed.collect(), "the documented and the tested commands differ");
    let mut cluster = Plan::combined(Peer::Millrace, 3).broker(4).prepare()?;
    for id in [1, 3] {
        let dirs = ["a", "b"].map(|name| cluster.spec(id).dir.path().join(name).display().to_string());
        *cluster.spec_mut(id)? = cluster.spec(id).clone().set("log.dirs", &dirs.join(","));
    }
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic("orders", 12, 3, &[])?;
    cluster.start_node(4)?;
    for line in BROKER_COMMANDS {
        let owner = if line.contains("drain 1") { 1 } else { 3 };
        let second = cluster.spec(owner).dir.path().join("b").display().to_string();
        if line == "millrace broker remove 3" {
            run(&cluster, "millrace broker drain 3")?;
            cluster.stop(3)?;
        }
        let output = run(&cluster, &line.replace("/data/b", &second))?;
        let names_the_voter = output.contains("`millrace cluster remove-controller 3`");
        assert!(line != "millrace broker remove 3" || names_the_voter, "{output}");
    }
    assert!(cluster.leaders("orders")?.iter().all(|view| !view.replicas.contains(&3)));
    Ok(())
}

#[test]
fn documented_controller_replacement_works() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).controller(4))?;
    cluster.wait_observer(4, TIMEOUT)?;
    let address = format!("{}:{}", cluster.spec(4).host, cluster.spec(4).controller_port);
    for line in CONTROLLER_COMMANDS {
        run(&cluster, &line.replace("node4:9093", &address))?;
    }
    let voters: Vec<i32> = cluster.on_any_broker(|conn| conn.quorum())?.voters.iter().map(|(id, _)| *id).collect();
    assert_eq!(voters, [1, 3, 4]);
    Ok(())
}
