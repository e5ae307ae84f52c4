//! A rolling upgrade under load from the broker that `MILLRACE_PREVIOUS_BROKER` names; `make upgrade` runs it.
//! One node is also rolled back. If this version adds a `millrace.version` level, the cluster must reject that level
//! until the last node is upgraded, and the previous broker must refuse to start once it is finalized.

use std::path::PathBuf;
use std::time::Duration;

use kafka_protocol::messages::FindCoordinatorRequest;
use millrace_tests::chaos::{Cx, Load, Running, ends, read_log};
use millrace_tests::checker::{check, report};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Broker, Peer, Spec, millrace_binary};
use millrace_tests::raw::{Conn, ProducePart, sample_batch};

use crate::aws::fixture::Aws;
use crate::command::conventions::Cli;
use crate::operations::readiness::roll;
use crate::transactions;
use crate::write_once::{SmallBatches, store_format};

const TOPIC: &str = "upgrade";
const PARTITIONS: i32 = 4;
const TIMEOUT: Duration = Duration::from_secs(90);
/// Gates Millrace's own metadata records.
const FEATURE: &str = "millrace.version";
const TRANSACTIONS: i16 = 6;
const WRITE_ONCE: i16 = 9;
const STORE_FORMAT_3: i16 = 12;
const INVALID_UPDATE_VERSION: i16 = 95;

fn previous() -> anyhow::Result<PathBuf> {
    let path = PathBuf::from(std::env::var_os("MILLRACE_PREVIOUS_BROKER").unwrap_or_default());
    anyhow::ensure!(path.is_file(), "MILLRACE_PREVIOUS_BROKER={path:?} is not a file; `make upgrade` builds one");
    anyhow::ensure!(path.canonicalize()? != millrace_binary().canonicalize()?, "{path:?} is the broker under test");
    Ok(path)
}

fn connect(cluster: &Cluster, id: i32) -> anyhow::Result<Conn> {
    cluster.connect(if id < 0 { cluster.brokers()[0] } else { id })
}

/// Finalizes the highest level that node `id` supports. Returns the error message if the cluster rejects it.
fn raise(cluster: &Cluster, id: i32) -> anyhow::Result<Option<String>> {
    let mut conn = cluster.connect(id)?;
    let level = conn.levels()?.highest(FEATURE);
    let (error, why) = conn.update_feature(FEATURE, level)?;
    anyhow::ensure!(error == 0 || error == INVALID_UPDATE_VERSION, "{FEATURE}={level}: error {error} ({why})");
    Ok((error != 0).then_some(why))
}

/// Fills two journal segments of every node with large batches. Returns the store format of node `id`.
fn write_large_batches(cluster: &mut Cluster, id: i32, topic: &str) -> anyhow::Result<String> {
    cluster.create_topic(topic, 1, 3, &[])?;
    cluster.wait_in_sync(topic, TIMEOUT)?;
    let (mut conn, batch) = (cluster.connect(cluster.leader(topic, 0)?)?, sample_batch(512 << 10, 1024));
    for _ in 0..140 {
        assert_eq!(conn.produce(&ProducePart { topic, partition: 0, batch: &batch }, -1)?.error, 0);
    }
    store_format(&cluster.spec(id).data_dir())
}

mod full {
    use super::*;

    #[test]
    fn a_roll_that_waits_only_for_readiness_fails_no_write() -> anyhow::Result<()> {
        roll(Plan::split(Peer::Millrace, 3, 3).binary(&previous()?), |cluster, id| {
            cluster.spec_mut(id)?.binary = None;
            Ok(())
        })
    }

    #[test]
    fn the_command_follows_a_rolling_upgrade_and_raises_the_levels() -> anyhow::Result<()> {
        let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).binary(&previous()?))?;
        let home = tempfile::tempdir()?;
        let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.addr(1).to_string())] };
        let release = cli.json("broker list")[0]["version"].clone();
        assert!(release.is_string() && release != env!("CARGO_PKG_VERSION"), "{release}");

        for (id, waiting) in [(1, "2,3"), (2, "3"), (3, "")] {
            cluster.spec_mut(id)?.binary = None;
            cluster.restart(id)?;
            cluster.wait_formed(TIMEOUT)?;
            cluster.wait_controller_reachable(TIMEOUT)?;
            for broker in cli.json("broker list").as_array().into_iter().flatten() {
                let is_upgraded = broker["id"].as_i64() <= Some(id.into());
                assert_eq!(
                    broker["version"],
                    if is_upgraded { env!("CARGO_PKG_VERSION").into() } else { release.clone() }
                );
            }

            let (code, _, err) = cli.run("cluster upgrade");
            let expected = match waiting {
                "" => (2, "This cannot be undone".to_owned()),
                _ => (1, format!("is not supported by broker {waiting}\n")),
            };
            assert!(code == expected.0 && err.contains(&expected.1), "{code} {err}");
        }

        cli.json("cluster upgrade --yes");
        let levels = cluster.connect(1)?.levels()?;
        assert!(levels.supported.keys().all(|feature| levels.now(feature) == levels.highest(feature)), "{levels:?}");
        Ok(())
    }

    #[test]
    fn positions_from_before_their_epochs_survive_an_unclean_election() -> anyhow::Result<()> {
        before_confirmed_positions(3, |plan| plan)?.python("test_positions", "upgrade_")
    }

    #[test]
    fn positions_without_an_owner_survive_an_election_after_the_upgrade() -> anyhow::Result<()> {
        let mut aws =
            before_confirmed_positions(5, |plan| (2..=5).fold(plan, |plan, id| plan.set_on(id, "aws.listeners", "")))?;
        aws.python("test_positions", "unowned_")
    }

    #[test]
    fn positions_survive_the_restore_of_an_older_backup() -> anyhow::Result<()> {
        before_confirmed_positions(1, |plan| plan)?.python("test_positions", "restore_")
    }

    #[test]
    fn share_state_from_before_its_epochs_survives_an_unclean_election() -> anyhow::Result<()> {
        crate::share_groups::truncation::elect_unclean_after_an_upgrade(&previous()?)
    }

    /// This release at level 21.
    fn before_confirmed_positions(nodes: i32, configure: fn(Plan) -> Plan) -> anyhow::Result<Aws> {
        let mut aws = Aws::start(nodes, |plan, dir| {
            let plan = plan
                .set("aws.s3.directory", &dir.join("buckets").to_string_lossy())
                .set("aws.replication.factor", &nodes.min(2).to_string());
            Ok(configure(plan).set("aws.lambda.endpoint", "http://127.0.0.1:4000").binary(&previous()?))
        })?;

        for id in 1..=nodes {
            aws.cluster.spec_mut(id)?.binary = None;
            aws.cluster.restart(id)?;
            aws.cluster.wait_formed(TIMEOUT)?;
        }
        aws.cluster.wait_controller_reachable(TIMEOUT)?;
        assert_eq!(aws.cluster.connect(1)?.update_feature(FEATURE, 21)?.0, 0);
        Ok(aws)
    }

    #[test]
    fn a_rolling_upgrade_under_load_loses_nothing() -> anyhow::Result<()> {
        let previous = previous()?;
        let plan = Plan::combined(Peer::Millrace, 3).set("offsets.topic.num.partitions", "3").binary(&previous);
        let mut cluster = Cluster::start(&plan)?;
        cluster.create_topic(TOPIC, PARTITIONS, 3, &[("retention.ms", "-1")])?;
        let addrs = cluster.brokers().into_iter().map(|id| (id, cluster.addr(id))).collect();
        let cx = Cx::new(&Load::new(TOPIC, PARTITIONS), addrs);
        let running = Running::start(&cx);
        running.wait_progress(TIMEOUT)?;
        let ids = cluster.ids();
        let before = cluster.connect(ids[0])?.levels()?;
        cluster.create_topic("t", 2, 3, &[])?;
        let mut committed = Vec::new();
        // The first node is upgraded, rolled back and upgraded again.
        let steps = [(ids[0], None), (ids[0], Some(&previous)), (ids[0], None), (ids[1], None), (ids[2], None)];
        for (id, binary) in steps {
            if binary.is_some() && before.now(FEATURE) < WRITE_ONCE {
                assert_eq!(write_large_batches(&mut cluster, id, "before")?, "millrace-store 1");
            }
            eprintln!("node {id} to {}", binary.map_or("this version", |_| "the previous version"));
            cluster.spec_mut(id)?.binary = binary.cloned();
            cluster.restart(id)?;
            cluster.wait_in_sync(TOPIC, TIMEOUT)?;
            running.wait_progress(TIMEOUT)?;
            if before.now(FEATURE) >= TRANSACTIONS {
                transactions::commit(&transactions::producer(&cluster, "id", "60000")?, "during the upgrade")?;
                committed.push("during the upgrade");
            }
            let levels = cluster.connect(id)?.levels()?;
            assert_eq!(levels.finalized, before.finalized, "a restart changed the finalized levels");
            if levels.highest(FEATURE) > before.highest(FEATURE) && id != ids[2] {
                let why = raise(&cluster, id)?.expect("finalized a level that the previous version does not support");
                eprintln!("refused: {why}");
            }
        }
        let known = cluster.connect(ids[0])?.levels()?.highest(FEATURE);
        if before.now(FEATURE) < TRANSACTIONS {
            let request = FindCoordinatorRequest::default().with_key_type(1).with_key("id".into());
            let why = cluster.connect(ids[0])?.request(3, &request)?.error_message.unwrap_or_default();
            assert!(
                why.contains("kafka-features.sh --bootstrap-server HOST:PORT upgrade --feature millrace.version=6"),
                "{why:?}"
            );
        }
        assert_eq!(raise(&cluster, ids[0])?, None);
        for id in &ids {
            cluster.wait("the finalized level on every node", TIMEOUT, |cluster| {
                Ok((cluster.connect(*id)?.levels()?.now(FEATURE) == known).then_some(()))
            })?;
        }
        assert_eq!(write_large_batches(&mut cluster, ids[0], "after")?, "millrace-store 3");
        transactions::commit(&transactions::producer(&cluster, "id", "60000")?, "after the upgrade")?;
        committed.push("after the upgrade");
        transactions::expect(&mut cluster, &committed)?;
        if known > before.highest(FEATURE) {
            cluster.stop(ids[0])?;
            cluster.spec_mut(ids[0])?.binary = Some(previous);
            let printed = cluster.start_failing(ids[0], TIMEOUT)?;
            eprintln!("{}", printed.lines().last().unwrap_or_default());
            cluster.spec_mut(ids[0])?.binary = None;
            cluster.start_node(ids[0])?;
            cluster.wait_in_sync(TOPIC, TIMEOUT)?;
        }
        running.wait_progress(TIMEOUT)?;
        let mut history = running.finish(|| ends(|id| connect(&cluster, id), TOPIC))?;
        history.log = read_log(|id| connect(&cluster, id), TOPIC)?;
        let violations = check(&history);
        assert!(violations.is_empty(), "{} violations\n{}", violations.len(), report(&violations));
        assert_eq!(cx.client_errors.lock().unwrap().clone(), Vec::<String>::new());
        assert_eq!(cluster.logged_errors(), Vec::<String>::new());
        let (acknowledged, reads, commits) = (history.acknowledged(), history.reads.len(), history.commits.len());
        eprintln!(
            "{FEATURE} {} to {known}; {acknowledged} acknowledged, {reads} reads, {commits} commits",
            before.now(FEATURE)
        );
        Ok(())
    }

    /// In store format 3 they stay in place, which no earlier release did.
    #[test]
    fn small_batches_on_a_slow_disk_survive_a_rollback() -> anyhow::Result<()> {
        let current = Spec::new(Peer::Millrace)?;
        let earlier = Spec { binary: Some(previous()?), ..current.clone() };

        let broker = Broker::start(&earlier)?;
        let level = Conn::open(broker.port())?.levels()?.now(FEATURE);
        broker.stop()?;

        let written = SmallBatches::produce(&current)?;
        if level >= STORE_FORMAT_3 {
            written.wait_until_in_place()?;
        }
        written.broker.kill9()?;

        SmallBatches::expect(&earlier)?;
        SmallBatches::expect(&current)
    }

    /// Release 0.1.0 did not authorize requests on a plaintext controller listener.
    #[test]
    fn nodes_without_cluster_action_on_the_controller_listener_keep_working() -> anyhow::Result<()> {
        let plan = Plan::split(Peer::Millrace, 2, 3).binary(&previous()?);
        let mut cluster = Cluster::start(&plan)?;
        for id in cluster.controllers() {
            let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            *cluster.spec_mut(id)? = cluster.spec(id).clone().set("authorizer.class.name", authorizer);
            cluster.restart(id)?;
        }
        for id in cluster.ids() {
            cluster.spec_mut(id)?.binary = None;
            cluster.restart(id)?;
            cluster.wait_formed(TIMEOUT)?;
            cluster.create_topic(&format!("after-{id}"), 1, 2, &[])?;
        }
        assert!(cluster.log_texts().contains("accepted only because a known node has this address"));
        Ok(())
    }
}
