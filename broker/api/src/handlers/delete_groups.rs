//! DeleteGroups (`KafkaApis.handleDeleteGroupsRequest`).

use std::collections::BTreeSet;

use futures::future::{Either, join_all};
use millrace_core::share::group_state;
use millrace_metadata::error::ErrorCode;
use millrace_security::Operation;
use millrace_wire::messages::delete_groups_response::DeletableGroupResult;
use millrace_wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use crate::{Cx, Response};

/// Deletes in arrival order and responds once the deletion is committed.
pub fn handle(
    cx: Cx,
    request: DeleteGroupsRequest,
) -> impl Future<Output = Response<DeleteGroupsResponse>> + Send + 'static {
    let mut seen = BTreeSet::new();
    let mut deletions = Vec::new();
    for id in request.groups_names {
        if !seen.insert(id.clone()) {
            continue;
        }

        let deleted = cx.authorize_group(Operation::Delete, &id).map(|groups| {
            if groups.is_share_group(&id) {
                Either::Left(group_state::delete_group(cx.broker.clone(), id.clone()))
            } else {
                Either::Right(groups.delete_group(&id))
            }
        });

        deletions.push(async move {
            let error = match deleted {
                Ok(deleted) => deleted.await.err().unwrap_or(ErrorCode::None),
                Err(error) => error,
            };
            result(id, error)
        });
    }

    async move { Response::Send(DeleteGroupsResponse { results: join_all(deletions).await, throttle_time_ms: 0 }) }
}

pub fn refuse(request: &DeleteGroupsRequest, _version: i16, error: ErrorCode) -> DeleteGroupsResponse {
    let results = request.groups_names.iter().map(|id| result(id.clone(), error));
    DeleteGroupsResponse { results: results.collect(), throttle_time_ms: 0 }
}

/// Kafka sends a message only if its plugin for topology descriptions fails.
fn result(group_id: String, error: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult { group_id, error_code: error.code(), error_message: None }
}
