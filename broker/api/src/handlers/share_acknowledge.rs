//! ShareAcknowledge (KIP-932; `KafkaApis.handleShareAcknowledgeRequest`).

use std::collections::BTreeMap;

use millrace_metadata::{ApiError, ErrorCode};
use millrace_share::{FINAL_EPOCH, INITIAL_EPOCH};
use millrace_wire::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use millrace_wire::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use crate::share_requests::{Sender, acknowledgements, brief_status, by_topic};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: ShareAcknowledgeRequest) -> Response<ShareAcknowledgeResponse> {
    Response::Send(serve(&cx, request).await.unwrap_or_else(failed))
}

pub fn refuse(_: &ShareAcknowledgeRequest, _version: i16, error: ErrorCode) -> ShareAcknowledgeResponse {
    failed(error.into())
}

fn failed(error: ApiError) -> ShareAcknowledgeResponse {
    let (error_code, error_message) = brief_status::<()>(&Err(error));
    ShareAcknowledgeResponse { error_code, error_message, ..Default::default() }
}

async fn serve(cx: &Cx, request: ShareAcknowledgeRequest) -> Result<ShareAcknowledgeResponse, ApiError> {
    let sender = Sender::authorize(cx, request.group_id.as_deref(), request.member_id.as_deref())?;
    if request.share_session_epoch == INITIAL_EPOCH {
        return Err(ErrorCode::InvalidShareSessionEpoch.into());
    }

    let [_, session] = sender.advance(request.share_session_epoch, &[], &[])?;
    let results = sender.acknowledge(&session, &acknowledgements!(request.topics), request.is_renew_ack).0.await;
    if request.share_session_epoch == FINAL_EPOCH {
        sender.close_session();
    }

    let mut nodes = BTreeMap::new();
    let topics = by_topic(results.into_iter().map(|(partition, result)| {
        let hint = result.as_ref().err().map(|error| sender.leader_hint(partition, error.code, &mut nodes));
        let (error_code, error_message) = brief_status(&result);
        let (leader_id, leader_epoch) = hint.unwrap_or_default();
        let current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        (partition, PartitionData { partition_index: partition.1, error_code, error_message, current_leader })
    }));

    let topics =
        topics.into_iter().map(|(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions });
    let nodes = nodes.into_values().map(|node| NodeEndpoint {
        node_id: node.id,
        host: node.host,
        port: node.port,
        rack: node.rack,
    });

    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: sender.rules.lock_duration_ms,
        responses: topics.collect(),
        node_endpoints: nodes.collect(),
        ..Default::default()
    })
}
