//! AlterReplicaLogDirs (KIP-113; `ReplicaManager.alterReplicaLogDirs`): moves replicas between this broker's log
//! directories. Responds once the moves have started.

use std::collections::BTreeMap;

use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::Image;
use millrace_wire::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use millrace_wire::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

use crate::convert::topic_name;
use crate::{Cx, Response, error_codes};

/// Length that Kafka adds to topic and partition in a future replica's directory name: `-` and `.<id>-future`, with a
/// 32-character id. Names too long for it are rejected here too, so that they work on both systems.
const SUFFIX: usize = "-".len() + ".".len() + 32 + "-future".len();
/// Maximum length of a file name.
const FILE_NAME_MAX: usize = 255;

/// For a duplicated partition, the last directory in the request wins.
pub async fn handle(cx: Cx, request: AlterReplicaLogDirsRequest) -> Response<AlterReplicaLogDirsResponse> {
    let mut moves: BTreeMap<(String, i32), String> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            for index in &topic.partitions {
                moves.insert((topic.name.to_string(), *index), dir.path.to_string());
            }
        }
    }

    let image = cx.broker.image();
    let mut results: BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for ((topic, index), path) in moves {
        let error = start(&cx, &image, &topic, index, &path).await.err().unwrap_or(ErrorCode::None);
        results.entry(topic).or_default().push(result(index, error));
    }
    Response::Send(response(results))
}

async fn start(cx: &Cx, image: &Image, topic: &str, index: i32, path: &str) -> Result<(), ErrorCode> {
    if topic.len() + index.to_string().len() + SUFFIX > FILE_NAME_MAX {
        return Err(ErrorCode::InvalidTopicException);
    }
    if !cx.broker.replicas.has_dir(path) {
        return Err(ErrorCode::LogDirNotFound);
    }
    image.partition(topic, index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let moved = cx.broker.replicas.move_to_dir(topic, index, path).await;
    moved.map_err(|error| error_codes::move_dir(&error))
}

fn result(index: i32, error: ErrorCode) -> AlterReplicaLogDirPartitionResult {
    AlterReplicaLogDirPartitionResult::default().with_partition_index(index).with_error_code(error.code())
}

fn response(results: BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>>) -> AlterReplicaLogDirsResponse {
    let mut response = AlterReplicaLogDirsResponse::default();
    for (name, partitions) in results {
        response.results.push(
            AlterReplicaLogDirTopicResult::default().with_topic_name(topic_name(&name)).with_partitions(partitions),
        );
    }
    response
}

pub fn refuse(request: &AlterReplicaLogDirsRequest, _version: i16, error: ErrorCode) -> AlterReplicaLogDirsResponse {
    let mut results: BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for topic in request.dirs.iter().flat_map(|dir| &dir.topics) {
        let partitions = results.entry(topic.name.to_string()).or_default();
        partitions.extend(topic.partitions.iter().map(|index| result(*index, error)));
    }
    response(results)
}
