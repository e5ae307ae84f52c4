//! Client quotas (KIP-546).

use millrace_metadata::quota::{EntityName, QuotaEntity};
use millrace_wire::extensions::TaggedFields;
use millrace_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use millrace_wire::messages::describe_client_quotas_request::ComponentData;
use millrace_wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use crate::client::Client;
use crate::error::{Error, check};
use crate::protocol::str_bytes;

/// Match types of DescribeClientQuotas.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;

/// Quotas of one entity.
#[derive(Debug, Clone)]
pub struct Quota {
    pub entity: QuotaEntity,
    /// By Kafka's quota name, sorted.
    pub limits: Vec<(String, f64)>,
}

impl Client {
    /// The quotas of one entity, or of all, sorted by entity.
    pub async fn describe_quotas(&self, entity: Option<&QuotaEntity>) -> Result<Vec<Quota>, Error> {
        self.describe_quotas_with(entity, TaggedFields::new()).await?.0.into_iter().collect()
    }

    /// As [`Client::describe_quotas`], with the tagged fields of the request and of the response. An entity
    /// that only Kafka accepts, such as a host name, has its own error.
    pub async fn describe_quotas_with(
        &self,
        entity: Option<&QuotaEntity>,
        fields: TaggedFields,
    ) -> Result<(Vec<Result<Quota, Error>>, TaggedFields), Error> {
        let component = |(kind, name): (&str, &EntityName)| {
            ComponentData::default()
                .with_entity_type(str_bytes(kind))
                .with_match_type(if name.is_some() { EXACT } else { DEFAULT })
                .with_match(name.as_deref().map(str_bytes))
        };

        let components = entity.map_or_else(Vec::new, |entity| entity.parts().into_iter().map(component).collect());
        let request = DescribeClientQuotasRequest::default()
            .with_components(components)
            .with_strict(entity.is_some())
            .with_unknown_tagged_fields(fields);
        let response = self.send(&request).await?;
        check("quotas", response.error_code, response.error_message.as_deref())?;

        let mut quotas = Vec::new();
        for entry in response.entries.iter().flatten() {
            let parts = entry.entity.iter();
            let parts =
                parts.map(|part| (part.entity_type.to_string(), part.entity_name.as_ref().map(ToString::to_string)));
            let entity = QuotaEntity::from_parts(parts).map_err(Error::InvalidMessage);
            let mut limits: Vec<(String, f64)> =
                entry.values.iter().map(|one| (one.key.to_string(), one.value)).collect();
            limits.sort_by(|a, b| a.0.cmp(&b.0));
            quotas.push(entity.map(|entity| Quota { entity, limits }));
        }

        quotas.sort_by_cached_key(|quota| quota.as_ref().ok().map(|quota| quota.entity.clone()));
        Ok((quotas, response.unknown_tagged_fields))
    }

    /// Sets the limits that have a value and removes the others.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        limits: &[(String, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), Error> {
        let part = |(kind, name): (&str, &EntityName)| {
            EntityData::default().with_entity_type(str_bytes(kind)).with_entity_name(name.as_deref().map(str_bytes))
        };
        let op = |(key, value): &(String, Option<f64>)| {
            OpData::default()
                .with_key(str_bytes(key))
                .with_value(value.unwrap_or_default())
                .with_remove(value.is_none())
        };

        let entry = EntryData::default()
            .with_entity(entity.parts().into_iter().map(part).collect())
            .with_ops(limits.iter().map(op).collect());
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]).with_validate_only(validate_only);
        let response = self.mutate(&request).await?;
        let mut results = response.entries.iter();
        results.try_for_each(|result| check("quota", result.error_code, result.error_message.as_deref()))
    }
}
