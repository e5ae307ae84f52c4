//! DescribeLogDirs (KIP-113, KIP-827; `ReplicaManager.describeLogDirs`): the location and size of each replica.

use std::collections::{BTreeMap, HashSet};

use millrace_metadata::error::ErrorCode;
use millrace_replica::{DirReport, ReplicaReport};
use millrace_wire::extensions::{BrokerClock, BrokerFault, BrokerFaults};
use millrace_wire::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use millrace_wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use crate::{Cx, Response};

/// Reports every log directory, even one that holds none of the requested partitions.
pub async fn handle(cx: Cx, request: DescribeLogDirsRequest) -> Response<DescribeLogDirsResponse> {
    let requested = requested(&request);
    let clock = BrokerClock { now_ms: cx.broker.clock.now_ms() };
    let faults = BrokerFaults { faults: faults(&cx) };
    let dirs = cx.broker.replicas.describe_dirs().await;
    let results = dirs.iter().map(|dir| report(dir, requested.as_ref())).collect();
    Response::Send(DescribeLogDirsResponse { results, clock, faults, ..Default::default() })
}

fn faults(cx: &Cx) -> Vec<BrokerFault> {
    let storage = cx.broker.storage.faults();
    let config = cx.broker.config.current();
    let storage = storage.iter().map(|fault| (fault.kind.is_problem(), fault.what(), fault.remedy.clone()));
    let security = config.unenforced.iter().map(|setting| (false, setting.what(), setting.remedy()));
    storage.chain(security).map(|(is_problem, what, remedy)| BrokerFault { is_problem, what, remedy }).collect()
}

type Partitions = HashSet<(String, i32)>;

/// The requested partitions; `None` selects all.
fn requested(request: &DescribeLogDirsRequest) -> Option<Partitions> {
    let topics = request.topics.as_ref()?.iter();
    Some(topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic.to_string(), *index))).collect())
}

fn report(dir: &DirReport, requested: Option<&Partitions>) -> DescribeLogDirsResult {
    let mut out = DescribeLogDirsResult { log_dir: absolute(&dir.path), ..Default::default() };
    if dir.offline {
        out.error_code = ErrorCode::KafkaStorageError.code();
        return out;
    }

    out.total_bytes = i64::try_from(dir.total_bytes).unwrap_or(i64::MAX);
    out.usable_bytes = i64::try_from(dir.usable_bytes).unwrap_or(i64::MAX);
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for replica in &dir.replicas {
        let is_requested = |requested: &Partitions| requested.contains(&(replica.topic.to_string(), replica.partition));
        if requested.is_none_or(is_requested) {
            topics.entry(&replica.topic).or_default().push(describe(replica));
        }
    }

    for (name, partitions) in topics {
        out.topics.push(DescribeLogDirsTopic { name: name.to_owned(), partitions });
    }
    out
}

fn describe(replica: &ReplicaReport) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: replica.partition,
        partition_size: i64::try_from(replica.bytes).unwrap_or(i64::MAX),
        offset_lag: replica.offset_lag,
        is_future_key: replica.is_future,
    }
}

fn absolute(path: &str) -> String {
    let absolute = std::path::absolute(path);
    absolute.map_or_else(|_| path.to_owned(), |absolute| absolute.display().to_string())
}

/// Versions without a top-level error code get an empty response.
pub fn refuse(_request: &DescribeLogDirsRequest, _version: i16, error: ErrorCode) -> DescribeLogDirsResponse {
    DescribeLogDirsResponse { error_code: error.code(), ..Default::default() }
}
