//! DeleteShareGroupOffsets (KIP-932; `GroupCoordinatorService.deleteShareGroupOffsets`).

use std::collections::BTreeSet;

use millrace_core::share::group_state;
use millrace_metadata::{ApiError, ErrorCode};
use millrace_security::Operation;
use millrace_wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as Topic;
use millrace_wire::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

use crate::share_requests::{readable_topic, status};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: DeleteShareGroupOffsetsRequest) -> Response<DeleteShareGroupOffsetsResponse> {
    Response::Send(response(delete(&cx, &request).await))
}

pub fn refuse(_: &DeleteShareGroupOffsetsRequest, _version: i16, error: ErrorCode) -> DeleteShareGroupOffsetsResponse {
    response(Err(error.into()))
}

fn response(topics: Result<Vec<Topic>, ApiError>) -> DeleteShareGroupOffsetsResponse {
    let (error_code, error_message) = status(&topics);
    DeleteShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        responses: topics.unwrap_or_default(),
    }
}

async fn delete(cx: &Cx, request: &DeleteShareGroupOffsetsRequest) -> Result<Vec<Topic>, ApiError> {
    let groups = cx.authorize_share_group(Operation::Delete, &request.group_id)?;
    let image = cx.broker.image();
    let topics: Vec<_> =
        request.topics.iter().map(|topic| (&topic.topic_name, readable_topic(cx, &image, &topic.topic_name))).collect();
    let ids = topics.iter().filter_map(|(_, id)| id.ok()).collect();
    let change = groups.delete_share_offsets(&request.group_id, Some(ids)).await?;
    let with_state: BTreeSet<_> = change.partitions.keys().map(|(topic, _)| *topic).collect();
    let failures = group_state::apply(&cx.broker, change).await?;

    let deleted = topics.into_iter().map(|(name, id)| {
        let result = id.map_err(ApiError::from).and_then(|id| match failures.range((id, 0)..=(id, i32::MAX)).next() {
            Some((_, error)) => Err(error.clone()),
            None if with_state.contains(&id) => Ok(id),
            None => Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, "There is no offset information to delete.")),
        });
        let (error_code, error_message) = status(&result);
        Topic { topic_name: name.clone(), topic_id: result.unwrap_or_default().0, error_code, error_message }
    });
    Ok(deleted.collect())
}
