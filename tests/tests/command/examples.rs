//! Runs every example from `--help` in a shell, against a new cluster with the example's prerequisites. The examples
//! come from `millrace reference`, so those of a new verb are included.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Broker, Peer, Spec, cache_dir, program, require};
use millrace_tests::raw::Conn;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The placeholder in examples for an observer's address.
const OBSERVER: &str = "node4:9093";
/// The same for the source of a link.
const SOURCE: &str = "kafka-1:9092";
/// Removes what an example leaves on a shared node.
const CLEAN: [&str; 3] = [
    "millrace topic list -o name | xargs -r millrace topic delete --yes",
    "millrace group list -o name | xargs -r millrace group delete --yes",
    "millrace user list -o name | xargs -r millrace user delete --yes",
];
/// Prefixes of examples that Apache Kafka does not support, with the reason.
const NOT_IN_KAFKA: [(&str, &str); 7] = [
    ("millrace link", "it has no links"),
    ("millrace cluster upgrade share.version=1", "a new Kafka cluster has level 2"),
    ("millrace broker maintenance", "it has no maintenance mode"),
    ("millrace backup", "it has no snapshots"),
    ("millrace storage", "its data directories have another format"),
    ("millrace configuration", "it has no configuration revisions"),
    ("millrace operation", "its clients drive long-running operations"),
];

/// An example and its prerequisites.
struct Example {
    line: String,
    given: Vec<String>,
    on: String,
}

fn examples() -> anyhow::Result<Vec<Example>> {
    let output = Command::new(program("millrace")).args(["reference", "-o", "json"]).output()?;
    let verbs: Value = serde_json::from_slice(&output.stdout)?;
    let text = |value: &Value| value.as_str().map(str::to_owned).context("not a text");
    let all = verbs.as_array().context("no verbs")?.iter().filter_map(|verb| verb["examples"].as_array()).flatten();
    // The tests of the manager, of video streams and of the schema registry run their examples.
    all.filter(|example| ["manager", "video", "registry"].iter().all(|stage| example["on"] != *stage))
        .map(|example| {
            let given = example["given"].as_array().context("given")?.iter().map(text);
            Ok(Example {
                line: text(&example["line"])?,
                given: given.collect::<Result<_, _>>()?,
                on: text(&example["on"])?,
            })
        })
        .collect()
}

/// Starts the nodes for an example's `Stage`.
fn stage(peer: Peer, on: &str) -> anyhow::Result<Cluster> {
    let plan = match on {
        // With an authorizer. Anonymous clients are super users.
        "node" => Plan::combined(peer, 1)
            .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .set("super.users", "User:ANONYMOUS"),
        "link" | "tiered" => Plan::combined(peer, 1),
        "cluster" => Plan::combined(peer, 3),
        "observer" => Plan::combined(peer, 3).controller(4),
        other => anyhow::bail!("unknown stage {other}"),
    };
    begin(&plan, on)
}

fn begin(plan: &Plan, on: &str) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::start(plan)?;
    if on == "tiered" {
        let url = format!("file://{}", cluster.spec(1).data_dir().with_file_name("bucket").display());
        cluster.stop(1)?;
        *cluster.spec_mut(1)? =
            cluster.spec(1).clone().set("remote.log.storage.system.enable", "true").set("rsm.config.url", &url);
        cluster.start_node(1)?;
    }
    if on == "observer" {
        cluster.wait_observer(4, TIMEOUT)?;
    }
    Ok(cluster)
}

/// Runs a line in a shell that has `millrace` and the cluster's address. `stop 3` stops node 3, and links its data
/// directory as `node3`.
fn run(cluster: &mut Cluster, home: &Path, line: &str) -> anyhow::Result<()> {
    if let Some(node) = line.strip_prefix("stop ") {
        std::os::unix::fs::symlink(cluster.spec(node.parse()?).data_dir(), home.join(format!("node{node}")))?;
        return cluster.stop(node.parse()?).map(|_| ());
    }
    let line = if cluster.ids().contains(&4) {
        let spec = cluster.spec(4);
        line.replace(OBSERVER, &format!("{}:{}", spec.host, spec.controller_port))
    } else {
        line.to_owned()
    };
    let folder = program("millrace").parent().context("no folder")?.canonicalize()?;
    let path = format!("{}:{}", folder.display(), std::env::var("PATH")?);
    let done = Command::new("bash")
        .args(["-eo", "pipefail", "-c", &line])
        .current_dir(home)
        .env("PATH", path)
        .env("HOME", home)
        .env("MILLRACE_CACHE", cache_dir())
        .env_remove("XDG_CONFIG_HOME")
        .env_remove("LD_LIBRARY_PATH")
        .env("MILLRACE_BOOTSTRAP_SERVER", cluster.bootstrap())
        .stdin(Stdio::null())
        .output()?;
    let (out, err) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    anyhow::ensure!(done.status.success(), "{line}\n{}\n{out}{err}", done.status);
    Ok(())
}

fn run_example(cluster: &mut Cluster, example: &Example) -> anyhow::Result<()> {
    let home = tempfile::tempdir()?;
    require::program("kcat");
    // The kcat examples assume a configured bootstrap server.
    let settings = home.path().join(".config");
    std::fs::create_dir_all(&settings)?;
    std::fs::write(settings.join("kcat.conf"), format!("metadata.broker.list={}\n", cluster.bootstrap()))?;

    let source = (example.on == "link").then(link_source).transpose()?;
    let address = source.as_ref().map_or_else(|| SOURCE.to_owned(), Broker::addr);
    example
        .given
        .iter()
        .chain([&example.line])
        .try_for_each(|line| run(cluster, home.path(), &line.replace(SOURCE, &address)))
}

fn link_source() -> anyhow::Result<Broker> {
    let source = Broker::start(&Spec::new(Peer::Millrace)?.set("offsets.topic.num.partitions", "1"))?;
    let mut conn = Conn::connect(source.spec.socket())?;
    conn.create_and_wait("orders", 1, &[])?;
    millrace_tests::harness::proc::wait_for("a commit", std::time::Duration::from_secs(60), || {
        Ok((conn.coordinator("billing").is_ok() && conn.commit("billing", "orders", 0)? == 0).then_some(()))
    })?;
    Ok(source)
}

#[test]
fn every_example_works() -> anyhow::Result<()> {
    let examples = examples()?;
    assert!(examples.len() > 20, "only {} examples are listed", examples.len());
    let mut failed = Vec::new();
    for example in &examples {
        let outcome = stage(Peer::Millrace, &example.on).and_then(|mut cluster| run_example(&mut cluster, example));
        failed.extend(outcome.err().map(|error| format!("{error:#}")));
    }
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}

mod full {
    use super::*;

    /// JVMs start slowly, so all cluster examples share one cluster. Those that stop a broker run last.
    #[test]
    fn the_examples_for_a_cluster_work_on_apache_kafka() -> anyhow::Result<()> {
        let all = examples()?;
        let (quorum, mut rest): (Vec<_>, Vec<_>) = all
            .into_iter()
            .filter(|example| example.on != "node")
            .filter(|example| !NOT_IN_KAFKA.iter().any(|(prefix, _)| example.line.starts_with(prefix)))
            .partition(|example| example.line.contains("-controller"));
        rest.sort_by_key(|example| example.given.iter().any(|line| line.starts_with("stop ")));
        let mut cluster = stage(Peer::Kafka, "cluster")?;
        let mut failed = Vec::new();
        for example in &rest {
            failed.extend(run_example(&mut cluster, example).err().map(|error| format!("{error:#}")));
            if !example.given.iter().any(|line| line.starts_with("stop ")) {
                run(&mut cluster, Path::new("/"), CLEAN[0])?;
            }
        }
        drop(cluster);
        // The observer is added as a voter, then removed.
        let mut cluster = begin(&Plan::combined(Peer::Kafka, 1).dynamic().controller(4), "observer")?;
        for example in quorum {
            let example = Example { line: example.line.replace("-controller 3", "-controller 4"), ..example };
            // Kafka's new controller fetches before it accepts connections. Until then, the command asks for a retry.
            let mut outcome = run_example(&mut cluster, &example);
            let begin = std::time::Instant::now();
            while begin.elapsed() < TIMEOUT
                && outcome.as_ref().is_err_and(|e| format!("{e:#}").contains("Repeat the command"))
            {
                outcome = run_example(&mut cluster, &example);
            }
            failed.extend(outcome.err().map(|error| format!("{error:#}")));
        }
        assert!(failed.is_empty(), "{}", failed.join("\n\n"));
        Ok(())
    }

    /// All single-node examples share one node.
    #[test]
    fn the_examples_for_one_node_work_on_apache_kafka() -> anyhow::Result<()> {
        let mut cluster = stage(Peer::Kafka, "node")?;
        let mut failed = Vec::new();
        for example in examples()?.iter().filter(|example| example.on == "node") {
            let outcome = run_example(&mut cluster, example);
            match NOT_IN_KAFKA.iter().find(|(line, _)| example.line.starts_with(line)) {
                None => failed.extend(outcome.err().map(|error| format!("{error:#}"))),
                Some((line, why)) if outcome.is_ok() => {
                    failed.push(format!("{line} works on Kafka, but is listed as unsupported: {why}"))
                }
                Some(_) => {}
            }
            CLEAN.iter().try_for_each(|line| run(&mut cluster, Path::new("/"), line))?;
        }
        assert!(failed.is_empty(), "{}", failed.join("\n\n"));
        Ok(())
    }
}
