//! The size of the source's topics, and the rate at which this broker can read them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_client::admin::offsets::EARLIEST_LOCAL;
use millrace_client::{Broker, Client, Offsets, name_of};
use millrace_metadata::ErrorCode;
use millrace_records::Batches;
use millrace_wire::messages::metadata_response::MetadataResponseTopic;
use millrace_wire::messages::older::DescribeLogDirsRequest;
use millrace_wire::messages::{MetadataRequest, MetadataResponse};
use tokio::time::timeout;

use crate::error::LinkError;
use crate::findings::Findings;
use crate::host::LinkHost;
use crate::local::Local;
use crate::source::fetch;
use crate::source::snapshot::Snapshot;

/// The sample ends at the first of these limits.
const SAMPLE_TIME: Duration = Duration::from_secs(2);
const SAMPLE_BYTES: u64 = 128 << 20;
const FETCH_BYTES: i32 = 4 << 20;
/// For one read of the sample, which a quota can delay.
const READ_TIMEOUT: Duration = Duration::from_secs(15);
const LOCAL_TIMEOUT: Duration = Duration::from_secs(5);
/// `AclOperation.READ` in a bit set of authorized operations.
const READ: i32 = 1 << 3;

pub(super) struct Size {
    /// The bytes of one replica, by topic. `None` if the source gives no basis for them.
    topics: Option<BTreeMap<String, i64>>,
    sample: Sample,
}

#[derive(Default)]
struct Sample {
    bytes: u64,
    offsets: i64,
    time: Duration,
    /// Its bytes and offsets by topic.
    topics: BTreeMap<String, (u64, i64)>,
}

impl Sample {
    /// The bytes of so many offsets. A topic that was not read has the average of the others.
    fn estimate(&self, topic: &str, length: i64) -> Option<i64> {
        let (bytes, offsets) = self.topics.get(topic).copied().unwrap_or((self.bytes, self.offsets));
        (length == 0 || offsets > 0).then(|| (length as f64 * bytes as f64 / offsets.max(1) as f64) as i64)
    }
}

impl Size {
    pub fn total(&self) -> Option<i64> {
        self.topics.as_ref().map(|topics| topics.values().sum())
    }

    /// From the rate of one connection, and so without the time of replication here or of parallel fetchers.
    pub fn estimate_ms(&self, throttle: Option<u64>, brokers: usize) -> Option<i64> {
        let total = self.total()?;
        if total == 0 {
            return Some(0);
        }
        if self.sample.bytes == 0 {
            return None;
        }

        let measured = self.sample.bytes as f64 / self.sample.time.as_secs_f64();
        let allowed = throttle.map_or(f64::MAX, |rate| rate as f64 * brokers as f64);
        Some((total as f64 / measured.min(allowed) * 1000.0) as i64)
    }
}

pub(super) async fn measure(snapshot: &Snapshot, findings: &mut Findings) -> Result<Size, LinkError> {
    let Snapshot { client, metadata, .. } = snapshot;

    let mut lengths = Vec::new();
    for topic in &metadata.topics {
        let name = name_of(topic);
        for index in topic.partitions.iter().map(|partition| partition.partition_index) {
            let Some(ends) = snapshot.ends.get(name, index) else {
                let remedy = "Repair the source first. Every broker here must reach its advertised.listeners.";
                findings.problem(name, "a partition has no leader at the source that responds", remedy);
                continue;
            };

            lengths.push((ends.last_stable - ends.log_start, topic, index));
            if ends.last_stable < ends.high_watermark {
                let remedy = "If it stays open, find it with `millrace txn list` or kafka-transactions.sh.";
                findings.warning(
                    name,
                    "a transaction is open, and the copy ends before it until it is decided",
                    remedy,
                );
            }
        }
    }
    lengths.sort_by_key(|(length, ..)| -length);

    check_read_rights(client, metadata, findings).await?;
    let sample = sample(client, &lengths, findings).await;

    let stored = stored_bytes(client, metadata).await;
    let local_starts = local_starts(snapshot).await;
    let mut topics: BTreeMap<String, i64> = BTreeMap::new();
    let mut is_known = true;
    for (length, topic, index) in lengths {
        let name = name_of(topic).to_owned();
        let key = (name.clone(), index);
        let start = snapshot.ends.get(&name, index).map_or(0, |ends| ends.log_start);
        let remote_length = local_starts.get(&key).map_or(0, |local_start| (local_start - start).max(0));

        let bytes = match stored.get(&key) {
            Some(on_disk) if length > 0 => sample.estimate(&name, remote_length).map(|remote| remote + on_disk),
            _ => sample.estimate(&name, length),
        };

        is_known &= bytes.is_some();
        *topics.entry(name).or_default() += bytes.unwrap_or(0);
    }

    Ok(Size { topics: is_known.then_some(topics), sample })
}

/// Where the disks of the tiered topics begin. The records before that are only in the source's bucket.
async fn local_starts(snapshot: &Snapshot) -> Offsets {
    let tiered =
        snapshot.configs.iter().filter(|(_, config)| config.as_ref().is_ok_and(|it| it.resolve().remote.is_enabled));
    let tiered: BTreeSet<&str> = tiered.map(|(name, _)| name.as_str()).collect();

    let starts = snapshot.client.list_offsets(&snapshot.metadata, |name, _| tiered.contains(name), EARLIEST_LOCAL);
    starts.await.unwrap_or_default()
}

async fn check_read_rights(
    client: &Client,
    metadata: &MetadataResponse,
    findings: &mut Findings,
) -> Result<(), LinkError> {
    let request = MetadataRequest::default().with_topics(None).with_include_topic_authorized_operations(true);

    for topic in client.send(&request).await?.topics {
        let name = name_of(&topic);
        let is_selected = metadata.topics.binary_search_by(|selected| name_of(selected).cmp(name)).is_ok();
        // MSK with IAM reports no operation at all.
        if is_selected && topic.topic_authorized_operations > 0 && topic.topic_authorized_operations & READ == 0 {
            findings.problem(name, "the link's user may not read the topic", "Allow it Read, or exclude the topic.");
        }
    }
    Ok(())
}

/// Reads the longest partitions from their start, as the first copy would.
async fn sample(client: &Client, lengths: &[(i64, &MetadataResponseTopic, i32)], findings: &mut Findings) -> Sample {
    let began = Instant::now();
    let mut sample = Sample::default();

    for (_, topic, index) in lengths.iter().filter(|(length, ..)| *length > 0) {
        let mut offset = 0;
        while began.elapsed() < SAMPLE_TIME && sample.bytes < SAMPLE_BYTES {
            let sent = Instant::now();
            let Ok(read) = timeout(READ_TIMEOUT, fetch::read(client, topic, *index, offset, FETCH_BYTES)).await else {
                let what = format!("the source returned no batch within {READ_TIMEOUT:?}");
                findings.warning(name_of(topic), what, "Check the quota of the link's user there.");
                break;
            };
            let (records, ends) = match read {
                Ok(read) => read,
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                    let remedy = "Allow it Read, or exclude the topic.";
                    findings.problem(name_of(topic), "the link's user may not read the topic", remedy);
                    break;
                }
                Err(_) => break,
            };

            let from = offset.max(ends.log_start);
            let bytes = records.len() as u64;
            let Some(Ok(last)) = Batches::new(records.freeze()).last() else { break };
            offset = last.view().last_offset() + 1;
            sample.bytes += bytes;
            sample.offsets += offset - from;
            sample.time += sent.elapsed();

            let (topic_bytes, topic_offsets) = sample.topics.entry(name_of(topic).to_owned()).or_default();
            *topic_bytes += bytes;
            *topic_offsets += offset - from;
            if offset >= ends.last_stable {
                break;
            }
        }
    }
    sample
}

/// The size of each partition's largest replica. Empty unless the link's user may describe the cluster.
async fn stored_bytes(client: &Client, metadata: &MetadataResponse) -> Offsets {
    let mut sizes = Offsets::new();

    for broker in metadata.brokers.iter().map(Broker::from) {
        let dirs = client.describe_log_dirs(&broker).await.unwrap_or_default();
        for replica in dirs.into_iter().flat_map(|dir| dir.replicas) {
            let size = sizes.entry(replica.partition).or_default();
            *size = replica.bytes.max(*size);
        }
    }
    sizes
}

/// `replicas` has the replication factor of each topic that is not tiered.
pub(super) async fn check_space(
    host: &Arc<dyn LinkHost>,
    size: &Size,
    replicas: &BTreeMap<String, i16>,
    findings: &mut Findings,
) {
    let Some(topics) = &size.topics else { return };
    let needed: i64 = topics.iter().map(|(name, bytes)| bytes * i64::from(*replicas.get(name).unwrap_or(&0))).sum();

    let local = Local::new(host.clone());
    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let brokers: Vec<_> = host.image().live_brokers().map(|broker| broker.id).collect();
    let mut free = 0;
    for broker in brokers {
        let Ok(response) = local.call(broker, LOCAL_TIMEOUT, async |it| it.send(&request).await).await else { return };
        free += response.results.iter().map(|dir| dir.usable_bytes.max(0)).sum::<i64>();
    }

    if needed > free {
        let what = format!(
            "the copies need {} MiB with their replicas, and the disks have {} MiB free",
            needed >> 20,
            free >> 20
        );
        findings.problem("", what, "Add disks, select fewer topics, or set topic.config.remote.storage.enable=true.");
    }
}
