//! AlterClientQuotas (KIP-546; `ControllerApis.handleAlterClientQuotas`, `ClientQuotaControlManager`).

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::quota::{QuotaChange, QuotaEntity, QuotaKey};
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::alter_client_quotas_request::EntryData;
use millrace_wire::messages::alter_client_quotas_response::{EntityData, EntryData as EntryResult};
use millrace_wire::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use crate::convert::{error_fields, owned};
use crate::{NodeCx, Response};

/// Submits the valid changes to the controller and returns one result per entity.
pub async fn handle(cx: NodeCx, request: AlterClientQuotasRequest) -> Response<AlterClientQuotasResponse> {
    let mut seen = BTreeSet::new();
    let parsed: Vec<_> = request.entries.iter().map(|entry| change(entry, &mut seen)).collect();
    let changes: Vec<QuotaChange> = parsed.iter().filter_map(|change| change.clone().ok()).collect();
    let mut replies = if changes.is_empty() {
        Vec::new()
    } else {
        let count = changes.len();
        let validate_only = request.validate_only;
        match cx.node().submit_and_apply(Command::AlterClientQuotas { changes, validate_only }).await {
            Ok(Reply::AlterClientQuotas(results)) => results,
            Ok(_) => vec![Err(ErrorCode::UnknownServerError.into()); count],
            Err(error) => vec![Err(error); count],
        }
    }
    .into_iter();

    // As in Kafka, the last result for a duplicated entity wins.
    let mut results = BTreeMap::new();
    for (entry, parsed) in request.entries.iter().zip(parsed) {
        let outcome = parsed.and_then(|_| replies.next().unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into())));
        results.insert(parts(entry), outcome);
    }

    let mut response = AlterClientQuotasResponse::default();
    response.entries = results.into_iter().map(|(parts, outcome)| result(parts, &outcome)).collect();
    Response::Send(response)
}

/// Entity names by entity type.
type Parts = BTreeMap<StrBytes, Option<StrBytes>>;

fn parts(entry: &EntryData) -> Parts {
    entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect()
}

/// Parses one entry. Rejects duplicate entities and duplicate quota keys.
fn change(entry: &EntryData, seen: &mut BTreeSet<QuotaEntity>) -> Result<QuotaChange, ApiError> {
    let invalid = |reason: String| ApiError::new(ErrorCode::InvalidRequest, reason);
    let parts = entry.entity.iter().map(|part| (part.entity_type.to_string(), owned(&part.entity_name)));
    let entity = QuotaEntity::from_parts(parts).map_err(invalid)?;
    if !seen.insert(entity.clone()) {
        return Err(invalid("Duplicate entity in the request; only the first entry is applied.".to_owned()));
    }

    let mut limits = Vec::with_capacity(entry.ops.len());
    let mut keys = BTreeSet::new();
    for op in &entry.ops {
        if !keys.insert(&*op.key) {
            return Err(invalid(format!("Duplicate quota key {} for this entity.", &*op.key)));
        }
        let key = match QuotaKey::of(&entity, &op.key) {
            // The entity cannot have this quota, so there is nothing to remove.
            Err(_) if op.remove => continue,
            key => key.map_err(invalid)?,
        };
        let value = if op.remove { None } else { Some(key.value(op.value).map_err(invalid)?) };
        limits.push((key, value));
    }

    Ok(QuotaChange { entity, limits })
}

fn result(parts: Parts, result: &Result<(), ApiError>) -> EntryResult {
    let (code, message) = error_fields(result);
    let part = |(kind, name)| EntityData::default().with_entity_type(kind).with_entity_name(name);
    let entity = parts.into_iter().map(part).collect();
    EntryResult::default().with_error_code(code).with_error_message(message).with_entity(entity)
}

pub fn refuse(request: &AlterClientQuotasRequest, _version: i16, error: ErrorCode) -> AlterClientQuotasResponse {
    AlterClientQuotasResponse::default()
        .with_entries(request.entries.iter().map(|entry| result(parts(entry), &Err(error.into()))).collect())
}
