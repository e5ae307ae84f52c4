//! ElectLeaders (KIP-183, KIP-460; `ReplicationControlManager.electLeaders`).

use std::collections::BTreeMap;

use millrace_metadata::command::{Command, PartitionKey, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_wire::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use millrace_wire::messages::{ElectLeadersRequest, ElectLeadersResponse};

use crate::convert::{message_field, topic_name};
use crate::{NodeCx, Response};

/// Election types. Version 0 supports only preferred elections.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// First version with a top-level error code.
const TOP_LEVEL_ERROR: i16 = 1;

pub async fn handle(cx: NodeCx, request: ElectLeadersRequest) -> Response<ElectLeadersResponse> {
    let version = cx.version();
    if !matches!(request.election_type, PREFERRED | UNCLEAN) {
        let message = format!("Unknown election type {}", request.election_type);
        let error = ApiError::new(ErrorCode::InvalidRequest, message);
        return Response::Send(refuse_with(&request, version, error));
    }

    let partitions = request
        .topic_partitions
        .as_ref()
        .map(|topics| topics.iter().map(|topic| (topic.topic.to_string(), topic.partitions.clone())).collect());
    let unclean = request.election_type == UNCLEAN;
    let reply = cx.node().submit_within(Command::ElectLeaders { unclean, partitions }, request.timeout_ms).await;
    Response::Send(match reply {
        Ok(Reply::ElectLeaders(results)) => response(&cx, &request, &results),
        Ok(_) => refuse(&request, version, ErrorCode::UnknownServerError),
        Err(error) => refuse(&request, version, error.code),
    })
}

fn response(
    cx: &NodeCx,
    request: &ElectLeadersRequest,
    results: &BTreeMap<PartitionKey, Result<(), ApiError>>,
) -> ElectLeadersResponse {
    let topics = match &request.topic_partitions {
        Some(_) => requested(request, |topic, index| results.get(&(topic.to_owned(), index)).unwrap_or(&Ok(()))),
        // The response lists every topic, even if none of its partitions needed an election.
        None => {
            let result = |name: &str| {
                let of_topic = results.range((name.to_owned(), i32::MIN)..).take_while(|((topic, _), _)| topic == name);
                let partitions = of_topic.map(|((_, index), result)| partition(*index, result));
                ReplicaElectionResult::default()
                    .with_topic(topic_name(name))
                    .with_partition_result(partitions.collect())
            };
            cx.node().image().topics().map(|topic| result(&topic.name)).collect()
        }
    };

    ElectLeadersResponse::default().with_replica_election_results(topics)
}

/// One result for each partition that the request names.
fn requested<'a>(
    request: &ElectLeadersRequest,
    result: impl Fn(&str, i32) -> &'a Result<(), ApiError>,
) -> Vec<ReplicaElectionResult> {
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter().map(|index| partition(*index, result(&topic.topic, *index)));
        ReplicaElectionResult::default().with_topic(topic.topic.clone()).with_partition_result(partitions.collect())
    });
    topics.collect()
}

fn partition(index: i32, result: &Result<(), ApiError>) -> PartitionResult {
    let mut out = PartitionResult::default();
    out.partition_id = index;
    // As in Kafka, the message is included even if it is the code's default.
    (out.error_code, out.error_message) = match result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(error) => (error.code.code(), message_field(error)),
    };
    out
}

/// Sets the error on every partition, and at the top level if the version allows it.
pub fn refuse(request: &ElectLeadersRequest, version: i16, error: ErrorCode) -> ElectLeadersResponse {
    refuse_with(request, version, ApiError::new(error, ""))
}

fn refuse_with(request: &ElectLeadersRequest, version: i16, error: ApiError) -> ElectLeadersResponse {
    let mut response = ElectLeadersResponse::default();
    if version >= TOP_LEVEL_ERROR {
        response.error_code = error.code.code();
    }
    let failed = Err(error);
    response.with_replica_election_results(requested(request, |_, _| &failed))
}
