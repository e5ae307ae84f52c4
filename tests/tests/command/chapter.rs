//! What the README's chapters on operating tell people to type works: the indented lines in their order, and what stands in
//! the middle of sentences in an order that makes sense.

use std::collections::BTreeSet;
use std::time::Duration;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, kafka_tool, repo_root};
use regex::Regex;

use crate::command::records::shell;

const LIMIT: Duration = Duration::from_secs(60);
const CHAPTERS: [&str; 2] = ["Operate", "A cluster"];
/// Kafka's tools and their classes.
const TOOLS: [(&str, &str); 2] =
    [("kafka-configs.sh", "kafka.admin.ConfigCommand"), ("kafka-features.sh", "org.apache.kafka.tools.FeatureCommand")];

/// On three nodes, of which two have a second disk, when broker 4 has joined them.
const OF_BROKERS: [&str; 12] = [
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
];
/// When controller 4 follows.
const OF_CONTROLLERS: [&str; 2] =
    ["millrace cluster add-controller 4 --address node4:9093", "millrace cluster remove-controller 2"];

fn chapters() -> anyhow::Result<String> {
    let page = std::fs::read_to_string(repo_root().join("README.md"))?;
    let of = |name: &str| {
        let text = page.split(&format!("\n## {name}\n")).nth(1).unwrap_or_default();
        text.split("\n## ").next().unwrap_or_default().to_owned()
    };
    Ok(CHAPTERS.map(of).join("\n"))
}

fn is_command(text: &str) -> bool {
    text.starts_with("millrace ") || TOOLS.iter().any(|(tool, _)| text.starts_with(&format!("{tool} ")))
}

/// The lines that call `millrace` or one of Kafka's tools.
fn lines(text: &str) -> Vec<String> {
    text.lines()
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|line| is_command(line))
        .map(str::to_owned)
        .collect()
}

/// What stands between backquotes, over the ends of lines.
fn spoken(text: &str) -> BTreeSet<String> {
    let text: Vec<&str> = text.lines().filter(|line| !line.starts_with("    ")).collect();
    let quoted = Regex::new("`([^`]+)`").unwrap();
    let text = text.join("\n");
    let all = quoted.captures_iter(&text).map(|found| found[1].split_whitespace().collect::<Vec<_>>().join(" "));
    all.filter(|text| is_command(text)).collect()
}

/// Types a line; nobody can be asked anything.
fn types(cluster: &Cluster, line: &str) -> anyhow::Result<String> {
    let mut line = Regex::new(r"(localhost|node1):9092").unwrap().replace(line, cluster.bootstrap()).into_owned();
    for (tool, class) in TOOLS {
        if let Some(args) = line.strip_prefix(tool) {
            return kafka_tool(&[], class, &args.split_whitespace().collect::<Vec<_>>());
        }
    }
    if line.contains(" remove") {
        line += " --yes";
    }
    let home = tempfile::tempdir()?;
    Ok(shell(home.path(), &cluster.bootstrap(), &line))
}

#[test]
fn operators_can_type_what_the_readme_says() -> anyhow::Result<()> {
    let cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    let commands = lines(&chapters()?);
    assert!(commands.len() > 7, "{commands:#?}");
    let answers = commands.iter().map(|line| types(&cluster, line)).collect::<anyhow::Result<Vec<_>>>()?;
    let last = answers.iter().rev().find(|answer| answer.contains("apply production:1"));
    // The operations that the chapter begins, with the last one resumed.
    assert!(last.is_some_and(|last| last.contains("apply production:2") && !last.contains("paused")), "{answers:#?}");
    Ok(())
}

#[test]
fn brokers_come_and_go_as_the_readme_says() -> anyhow::Result<()> {
    let text = chapters()?;
    let listed = OF_BROKERS.iter().chain(&OF_CONTROLLERS).map(|line| (*line).to_owned());
    assert_eq!(spoken(&text), listed.collect(), "what the README says, and what is tried here");
    let mut cluster = Plan::combined(Peer::Millrace, 3).broker(4).lay_out()?;
    for id in [1, 3] {
        let dirs = ["a", "b"].map(|name| cluster.spec(id).dir.path().join(name).display().to_string());
        *cluster.spec_mut(id)? = cluster.spec(id).clone().set("log.dirs", &dirs.join(","));
    }
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_whole(LIMIT)?;
    cluster.create_topic("orders", 12, 3, &[])?;
    cluster.start_node(4)?;
    for line in OF_BROKERS {
        let owner = if line.contains("drain 1") { 1 } else { 3 };
        let second = cluster.spec(owner).dir.path().join("b").display().to_string();
        if line == "millrace broker remove 3" {
            types(&cluster, "millrace broker drain 3")?;
            cluster.stop(3)?;
        }
        types(&cluster, &line.replace("/data/b", &second))?;
    }
    assert!(cluster.leaders("orders")?.iter().all(|view| !view.replicas.contains(&3)));
    Ok(())
}

#[test]
fn a_controller_is_replaced_as_the_readme_says() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).controller(4))?;
    cluster.wait_observer(4, LIMIT)?;
    let address = format!("{}:{}", cluster.spec(4).host, cluster.spec(4).controller_port);
    for line in OF_CONTROLLERS {
        types(&cluster, &line.replace("node4:9093", &address))?;
    }
    let voters: Vec<i32> = cluster.ask(|conn| conn.quorum())?.voters.iter().map(|(id, _)| *id).collect();
    assert_eq!(voters, [1, 3, 4]);
    Ok(())
}
