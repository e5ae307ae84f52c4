//! A consumer, a share and a streams group of Java's client. Each must receive exactly the committed records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::Cx;
use super::java::Jvm;
use crate::checker::History;
use crate::cluster::Cluster;
use crate::harness::kafka_jars;

const GROUPS: [&str; 3] = ["consumer", "share", "streams"];
const SHARE_CONFIGS: [(&str, &str); 2] =
    [("share.auto.offset.reset", "earliest"), ("share.isolation.level", "read_committed")];
/// Longer than a session timeout and a record lock together.
const TIMEOUT: Duration = Duration::from_secs(150);

/// Partitions and offsets.
type Positions = BTreeSet<(i32, i64)>;
type Received = Mutex<BTreeMap<String, Positions>>;

pub struct GroupReaders {
    received: Arc<Received>,
    _jvm: Jvm,
    _state_dir: TempDir,
}

impl GroupReaders {
    pub fn start(cluster: &Cluster, cx: &Arc<Cx>) -> Result<GroupReaders> {
        for id in cluster.brokers() {
            cluster.connect(id)?.set_group_configs("share", &SHARE_CONFIGS)?;
        }
        let state_dir = tempfile::tempdir()?;
        let args = [&*cx.bootstrap, &cx.load.topic, &state_dir.path().to_string_lossy()];
        let (jvm, output) = Jvm::start(&kafka_jars()?, "GroupReaders.java", &args)?;

        let received = Arc::<Received>::default();
        let shared = received.clone();
        let cx = cx.clone();
        std::thread::spawn(move || {
            for line in output.map_while(Result::ok) {
                if line.starts_with("redelivered") {
                    cx.record_error(format!("the share group: {line}"));
                } else if record_read(&shared, &line).is_none() {
                    cx.log(format!("group readers: {line}"));
                }
            }
        });
        Ok(GroupReaders { received, _jvm: jvm, _state_dir: state_dir })
    }

    /// Waits until each group has received a record.
    pub fn wait_started(&self, cluster: &mut Cluster) -> Result<()> {
        cluster.wait("a record in each group", TIMEOUT, |_| {
            Ok(GROUPS.iter().all(|group| self.with(group, |found| !found.is_empty())).then_some(()))
        })
    }

    /// `history` has the final log.
    pub fn check(self, cluster: &mut Cluster, history: &History) -> Result<()> {
        let expected: Positions = if history.stable.is_empty() {
            history.log.iter().map(|logged| (logged.at.partition, logged.at.offset)).collect()
        } else {
            history.stable.iter().flat_map(|stable| &stable.records).map(|at| (at.partition, at.offset)).collect()
        };

        for group in GROUPS {
            let caught_up = cluster.wait("all records", TIMEOUT, |_| {
                Ok(self.with(group, |found| found.is_superset(&expected)).then_some(()))
            });
            let found = self.with(group, Positions::clone);
            caught_up.with_context(|| format!("the {group} group lacks {}", difference(&expected, &found)))?;
            ensure!(found == expected, "the {group} group read uncommitted records: {}", difference(&found, &expected));
        }
        Ok(())
    }

    fn with<T>(&self, group: &str, read: impl FnOnce(&Positions) -> T) -> T {
        read(self.received.lock().unwrap_or_else(PoisonError::into_inner).entry(group.to_owned()).or_default())
    }
}

/// `None` if the line reports no record.
fn record_read(received: &Received, line: &str) -> Option<()> {
    let mut words = line.strip_prefix("read ")?.split(' ');
    let group = words.next()?.to_owned();
    let partition = words.next()?.parse().ok()?;
    let offset = words.next()?.parse().ok()?;

    received.lock().unwrap_or_else(PoisonError::into_inner).entry(group).or_default().insert((partition, offset));
    Some(())
}

fn difference(all: &Positions, except: &Positions) -> String {
    const SHOWN: usize = 20;
    let first = Vec::from_iter(all.difference(except).take(SHOWN));
    format!("{}, first {first:?}", all.difference(except).count())
}
