//! UpdateFeatures (KIP-584, KIP-1022; `FeatureControlManager.java`).

use millrace_metadata::command::{Command, FeatureChange, FeatureChangeKind, Reply};
use millrace_metadata::{ApiError, ErrorCode};
use millrace_wire::messages::update_features_request::FeatureUpdateKey;
use millrace_wire::messages::update_features_response::UpdatableFeatureResult;
use millrace_wire::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::convert::text;
use crate::{NodeCx, Response};

/// Last version with per-feature results.
const RESULT_PER_FEATURE: i16 = 1;

/// Updates the finalized feature levels atomically.
pub async fn handle(cx: NodeCx, request: UpdateFeaturesRequest) -> Response<UpdateFeaturesResponse> {
    Response::Send(match update(&cx, &request).await {
        Ok(()) => succeeded(&request, cx.version()),
        Err(error) => failed(&error),
    })
}

async fn update(cx: &NodeCx, request: &UpdateFeaturesRequest) -> Result<(), ApiError> {
    let changes = request.feature_updates.iter().map(change).collect::<Result<Vec<_>, ApiError>>()?;
    let command = Command::UpdateFeatures { changes, validate_only: request.validate_only };
    match cx.node().submit_within(command, request.timeout_ms).await? {
        Reply::UpdateFeatures(result) => result,
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

fn change(update: &FeatureUpdateKey) -> Result<FeatureChange, ApiError> {
    let kind = match update.upgrade_type {
        1 => FeatureChangeKind::Upgrade,
        2 => FeatureChangeKind::SafeDowngrade,
        3 => FeatureChangeKind::UnsafeDowngrade,
        other => {
            let text = format!("Unknown upgrade type {other} for feature {}.", &*update.feature);
            return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, text));
        }
    };
    Ok(FeatureChange { name: update.feature.to_string(), level: update.max_version_level, kind })
}

fn succeeded(request: &UpdateFeaturesRequest, version: i16) -> UpdateFeaturesResponse {
    let mut response = UpdateFeaturesResponse::default();
    response.error_message = None;
    if version <= RESULT_PER_FEATURE {
        let result = |update: &FeatureUpdateKey| {
            UpdatableFeatureResult::default().with_feature(update.feature.clone()).with_error_message(None)
        };
        response.results = request.feature_updates.iter().map(result).collect();
    }
    response
}

fn failed(error: &ApiError) -> UpdateFeaturesResponse {
    UpdateFeaturesResponse::default().with_error_code(error.code.code()).with_error_message(Some(text(&error.message)))
}

pub fn refuse(_request: &UpdateFeaturesRequest, _version: i16, error: ErrorCode) -> UpdateFeaturesResponse {
    failed(&error.into())
}
