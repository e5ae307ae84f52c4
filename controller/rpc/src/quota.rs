//! Converts client quotas to and from protobuf.

use millrace_metadata::quota::{ClientQuota, QuotaChange, QuotaEntity, QuotaKey, QuotaValue};

use crate::convert::Convert;
use crate::{DecodeError, pb};

fn entity_to_pb(entity: &QuotaEntity) -> Vec<pb::QuotaPart> {
    entity.parts().into_iter().map(|(kind, name)| pb::QuotaPart { kind: kind.to_owned(), name: name.clone() }).collect()
}

fn entity_from_pb(parts: Vec<pb::QuotaPart>) -> Result<QuotaEntity, DecodeError> {
    let parts = parts.into_iter().map(|part| (part.kind, part.name));
    QuotaEntity::from_parts(parts).map_err(|_| DecodeError::Unknown("quota entity"))
}

fn limit_from_pb(
    entity: &QuotaEntity,
    key: &str,
    value: Option<f64>,
) -> Result<(QuotaKey, Option<QuotaValue>), DecodeError> {
    let key = QuotaKey::of(entity, key).map_err(|_| DecodeError::Unknown("quota"))?;
    let value = value.map(|value| key.value(value)).transpose();
    Ok((key, value.map_err(|_| DecodeError::Unknown("quota value"))?))
}

impl Convert<pb::ClientQuota> for ClientQuota {
    fn to_pb(&self) -> pb::ClientQuota {
        let key = self.key.name().to_owned();
        let value = self.value.map(QuotaValue::get);
        pb::ClientQuota { entity: entity_to_pb(&self.entity), key, value }
    }

    fn from_pb(quota: pb::ClientQuota) -> Result<Self, DecodeError> {
        let entity = entity_from_pb(quota.entity)?;
        let (key, value) = limit_from_pb(&entity, &quota.key, quota.value)?;
        Ok(ClientQuota { entity, key, value })
    }
}

impl Convert<pb::QuotaChange> for QuotaChange {
    fn to_pb(&self) -> pb::QuotaChange {
        let limit = |(key, value): &(QuotaKey, Option<QuotaValue>)| pb::QuotaLimit {
            key: key.name().to_owned(),
            value: value.map(QuotaValue::get),
        };
        pb::QuotaChange { entity: entity_to_pb(&self.entity), limits: self.limits.iter().map(limit).collect() }
    }

    fn from_pb(change: pb::QuotaChange) -> Result<Self, DecodeError> {
        let entity = entity_from_pb(change.entity)?;
        let limits = change.limits.into_iter().map(|limit| limit_from_pb(&entity, &limit.key, limit.value));
        Ok(QuotaChange { limits: limits.collect::<Result<_, _>>()?, entity })
    }
}
