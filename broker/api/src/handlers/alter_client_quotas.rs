//! AlterClientQuotas (KIP-546; `ControllerApis.handleAlterClientQuotas`, `ClientQuotaControlManager`).

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;

use millrace_metadata::command::{Command, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::quota::{QuotaChange, QuotaEntity, QuotaKey};
use millrace_wire::kp::messages::alter_client_quotas_request::EntryData;
use millrace_wire::kp::messages::alter_client_quotas_response::{EntityData, EntryData as EntryResult};
use millrace_wire::kp::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use millrace_wire::kp::protocol::StrBytes;

use crate::convert::{error_fields, owned};
use crate::{Answer, Cx};

/// Has the controller change what is valid, and answers for each entity.
pub fn handle(
    cx: Cx,
    request: AlterClientQuotasRequest,
) -> impl Future<Output = Answer<AlterClientQuotasResponse>> + Send + 'static {
    async move {
        let mut seen = BTreeSet::new();
        let read: Vec<_> = request.entries.iter().map(|entry| change(entry, &mut seen)).collect();
        let changes: Vec<QuotaChange> = read.iter().filter_map(|change| change.clone().ok()).collect();
        let mut done = if changes.is_empty() {
            Vec::new()
        } else {
            let (count, validate_only) = (changes.len(), request.validate_only);
            match cx.broker.submit_and_serve(Command::AlterClientQuotas { changes, validate_only }).await {
                Ok(Reply::AlterClientQuotas(results)) => results,
                Ok(_) => vec![Err(ErrorCode::UnknownServerError.into()); count],
                Err(error) => vec![Err(error); count],
            }
        }
        .into_iter();
        // One answer for each entity, as in Kafka: what it says of an entity that is named again is the last word.
        let mut results = BTreeMap::new();
        for (entry, read) in request.entries.iter().zip(read) {
            let decided = read.and_then(|_| done.next().unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into())));
            results.insert(parts(entry), decided);
        }
        let mut response = AlterClientQuotasResponse::default();
        response.entries = results.into_iter().map(|(parts, decided)| result(parts, &decided)).collect();
        Answer::Send(response)
    }
}

/// Names by entity type.
type Parts = BTreeMap<StrBytes, Option<StrBytes>>;

fn parts(entry: &EntryData) -> Parts {
    entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect()
}

/// The change that is asked for. An entity, and a quota of one, may be named once.
fn change(entry: &EntryData, seen: &mut BTreeSet<QuotaEntity>) -> Result<QuotaChange, ApiError> {
    let invalid = |why: String| ApiError::new(ErrorCode::InvalidRequest, why);
    let parts = entry.entity.iter().map(|part| (part.entity_type.to_string(), owned(&part.entity_name)));
    let entity = QuotaEntity::from_parts(parts).map_err(invalid)?;
    if !seen.insert(entity.clone()) {
        return Err(invalid("The request has this entity twice; the first one counts.".to_owned()));
    }
    let (mut limits, mut keys) = (Vec::with_capacity(entry.ops.len()), BTreeSet::new());
    for op in &entry.ops {
        if !keys.insert(&*op.key) {
            return Err(invalid(format!("The request changes {} of this entity twice.", &*op.key)));
        }
        let key = QuotaKey::of(&entity, &op.key).map_err(invalid)?;
        let value = if op.remove { None } else { Some(key.value(op.value).map_err(invalid)?) };
        limits.push((key, value));
    }
    Ok(QuotaChange { entity, limits })
}

fn result(parts: Parts, result: &Result<(), ApiError>) -> EntryResult {
    let mut out = EntryResult::default();
    (out.error_code, out.error_message) = error_fields(result);
    let part = |(entity_type, entity_name)| {
        let mut part = EntityData::default();
        (part.entity_type, part.entity_name) = (entity_type, entity_name);
        part
    };
    out.entity = parts.into_iter().map(part).collect();
    out
}

/// Answers every entity of the request with the error.
pub fn refuse(request: &AlterClientQuotasRequest, _version: i16, error: ErrorCode) -> AlterClientQuotasResponse {
    let mut response = AlterClientQuotasResponse::default();
    response.entries = request.entries.iter().map(|entry| result(parts(entry), &Err(error.into()))).collect();
    response
}
