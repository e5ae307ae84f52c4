//! ApiVersions: the supported API versions and features (KIP-35, KIP-511, KIP-584, KIP-1242; `ApiVersionsResponse.java`).

use std::future::ready;

use millrace_metadata::error::ErrorCode;
use millrace_metadata::{Image, NO_NODE, features};
use millrace_net::{Outcome, Software};
use millrace_wire::encode_response;
use millrace_wire::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use millrace_wire::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};

use super::Row;
use crate::{NodeCx, Response, table};

pub const KEY: i16 = ApiKey::ApiVersions as i16;

/// First version with the client's software name and version.
const FIRST_WITH_SOFTWARE: i16 = 3;

/// First version whose clients accept a minimum feature level of 0. Older ones fail on it (KAFKA-17492).
const FIRST_WITH_LEVEL_ZERO: i16 = 4;

/// Maximum length of the software name and of its version, in bytes.
const MAX_SOFTWARE_NAME: usize = 255;

pub fn handle(
    cx: NodeCx,
    request: ApiVersionsRequest,
) -> impl Future<Output = Response<ApiVersionsResponse>> + Send + 'static {
    ready(Response::Send(response(&cx, &request)))
}

pub fn refuse(_: &ApiVersionsRequest, _: i16, error: ErrorCode) -> ApiVersionsResponse {
    ApiVersionsResponse { error_code: error.code(), ..Default::default() }
}

/// The response to an unsupported version. It uses version 0, which every client can read, and lists only the versions
/// of ApiVersions itself (KIP-511).
pub fn unsupported_version(correlation_id: i32) -> Outcome {
    let api_keys = table::row(KEY).map(|row| version_range(row, false)).into_iter().collect();
    let response =
        ApiVersionsResponse { error_code: ErrorCode::UnsupportedVersion.code(), api_keys, ..Default::default() };
    match encode_response(KEY, 0, correlation_id, &response) {
        Ok(frame) => Outcome::Send(frame),
        Err(error) => Outcome::Close(error.to_string()),
    }
}

fn response(cx: &NodeCx, request: &ApiVersionsRequest) -> ApiVersionsResponse {
    if cx.version() >= FIRST_WITH_SOFTWARE {
        let name = &*request.client_software_name;
        let version = &*request.client_software_version;
        if !is_valid_software_field(name) || !is_valid_software_field(version) {
            return refuse(request, cx.version(), ErrorCode::InvalidRequest);
        }
        cx.conn.set_software(Software { name: name.to_owned(), version: version.to_owned() });
    }

    if let Err(error) = check_destination(cx, request) {
        return refuse(request, cx.version(), error);
    }

    let image = cx.node().image();
    let unstable = cx.node().config().current().unstable_api_versions;
    let served = table::ROWS.iter().filter(|row| row.on_controller || !cx.node().is_controller());
    ApiVersionsResponse {
        api_keys: served.map(|row| version_range(row, unstable)).collect(),
        supported_features: supported_features(cx.version()),
        finalized_features_epoch: i64::try_from(image.features_index).unwrap_or(i64::MAX),
        finalized_features: finalized_features(&image),
        ..Default::default()
    }
}

/// Makes a client bootstrap again if it has reached another broker than it intended (KIP-1242). As in Kafka, neither a
/// controller nor a connection that has yet to authenticate compares the ids.
fn check_destination(cx: &NodeCx, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    if request.cluster_id.is_some() != (request.node_id != NO_NODE) {
        return Err(ErrorCode::InvalidRequest);
    }
    let Some(cluster_id) = &request.cluster_id else { return Ok(()) };

    let node = cx.node();
    let is_intended = cluster_id == node.controller().cluster_id() && request.node_id == node.id();
    if is_intended || node.is_controller() || !cx.conn.is_authenticated() {
        Ok(())
    } else {
        Err(ErrorCode::RebootstrapRequired)
    }
}

fn supported_features(version: i16) -> Vec<SupportedFeatureKey> {
    features::TABLE
        .iter()
        .filter(|feature| feature.min > 0 || version >= FIRST_WITH_LEVEL_ZERO)
        .map(|feature| SupportedFeatureKey {
            name: feature.name.to_owned(),
            min_version: feature.min,
            max_version: feature.max,
        })
        .collect()
}

/// The enabled features and their finalized levels.
fn finalized_features(image: &Image) -> Vec<FinalizedFeatureKey> {
    image
        .features
        .iter()
        .filter(|&(_, &level)| level > 0)
        .map(|(name, &level)| FinalizedFeatureKey {
            name: name.clone(),
            min_version_level: level,
            max_version_level: level,
        })
        .collect()
}

fn version_range(row: &Row, unstable: bool) -> ApiVersion {
    let max = if unstable { row.unstable_max() } else { row.max };
    ApiVersion { api_key: row.key, min_version: row.advertised_min(), max_version: max }
}

/// ASCII letters and digits, plus `-` and `.` except at either end (`ApiVersionsRequest.java`).
fn is_valid_software_field(field: &str) -> bool {
    let bytes = field.as_bytes();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else {
        return false;
    };
    field.len() <= MAX_SOFTWARE_NAME
        && first.is_ascii_alphanumeric()
        && last.is_ascii_alphanumeric()
        && bytes.iter().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_fields_follow_kafkas_pattern() {
        for good in ["librdkafka", "apache-kafka-java", "4.3.1", "a", "v2.4.0-rc1"] {
            assert!(is_valid_software_field(good), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "a_b", "é"] {
            assert!(!is_valid_software_field(bad), "{bad}");
        }
    }
}
