//! DescribeClientQuotas (KIP-546; `ClientQuotasImage.describe`).

use std::collections::BTreeMap;
use std::future::ready;

use millrace_link::origins;
use millrace_metadata::ErrorCode;
use millrace_metadata::quota::{CLIENT_ID, EntityName, IP, QuotaEntity, QuotaLimits, USER};
use millrace_wire::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use millrace_wire::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use crate::convert::{owned, text};
use crate::{Cx, Response};

/// Match types.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// Returns the quotas of all entities that match the filter.
pub fn handle(
    cx: Cx,
    request: DescribeClientQuotasRequest,
) -> impl Future<Output = Response<DescribeClientQuotasResponse>> + Send + 'static {
    let response = match Filter::parse(&request) {
        Ok(filter) => {
            let image = cx.broker.image();
            let matching = image.quotas().iter().filter(|(entity, _)| filter.matches(entity));
            let mut response = DescribeClientQuotasResponse::default()
                .with_entries(Some(matching.map(|(entity, limits)| entry(entity, limits)).collect()));
            if origins::are_requested(&request.unknown_tagged_fields) {
                response.unknown_tagged_fields = origins::of_quotas(&image);
            }
            response
        }
        Err((code, reason)) => failed(code, &reason),
    };
    ready(Response::Send(response))
}

#[derive(Debug)]
struct Filter {
    /// The entity types that must be present, each with an optional name to match.
    components: BTreeMap<String, Option<EntityName>>,
    /// Whether to exclude entities that have other types too.
    strict: bool,
}

impl Filter {
    fn parse(request: &DescribeClientQuotasRequest) -> Result<Filter, (ErrorCode, String)> {
        let invalid = |reason: String| Err((ErrorCode::InvalidRequest, reason));
        let mut components = BTreeMap::new();
        for component in &request.components {
            let kind: &str = &component.entity_type;
            if kind.is_empty() {
                return invalid("The filter has an entity without a type.".to_owned());
            }
            if components.contains_key(kind) {
                return invalid(format!("The filter names {kind} twice."));
            }
            if ![USER, CLIENT_ID, IP].contains(&kind) {
                return Err((ErrorCode::UnsupportedVersion, format!("Unsupported entity type {kind}.")));
            }

            let name = match (component.match_type, owned(&component._match)) {
                (EXACT, Some(name)) => Some(Some(name)),
                (DEFAULT, None) => Some(None),
                (ANY, None) => None,
                (EXACT, None) => return invalid(format!("The filter for {kind} needs a name.")),
                (DEFAULT | ANY, Some(_)) => return invalid(format!("The filter for {kind} must not have a name.")),
                (other, _) => return invalid(format!("Unknown match type {other}.")),
            };

            components.insert(kind.to_owned(), name);
        }

        if components.contains_key(IP) && components.len() > 1 {
            return invalid("An IP address cannot be combined with a user or a client id.".to_owned());
        }
        Ok(Filter { components, strict: request.strict })
    }

    fn matches(&self, entity: &QuotaEntity) -> bool {
        let parts = entity.parts();
        let has = |(kind, name): (&String, &Option<EntityName>)| {
            parts
                .iter()
                .any(|(part_kind, part_name)| part_kind == kind && name.as_ref().is_none_or(|name| name == *part_name))
        };
        (!self.strict || parts.len() == self.components.len()) && self.components.iter().all(has)
    }
}

fn entry(entity: &QuotaEntity, limits: &QuotaLimits) -> EntryData {
    let parts = entity.parts().into_iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
    });
    let values =
        limits.iter().map(|(key, limit)| ValueData::default().with_key(text(key.name())).with_value(limit.get()));
    EntryData::default().with_entity(parts.collect()).with_values(values.collect())
}

fn failed(code: ErrorCode, reason: &str) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse::default()
        .with_error_code(code.code())
        .with_error_message(Some(text(reason)))
        .with_entries(None)
}

pub fn refuse(_request: &DescribeClientQuotasRequest, _version: i16, error: ErrorCode) -> DescribeClientQuotasResponse {
    failed(error, error.default_message())
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_wire::messages::describe_client_quotas_request::ComponentData;

    fn filter(components: &[(&str, i8, Option<&str>)], strict: bool) -> Result<Filter, ErrorCode> {
        let mut request = DescribeClientQuotasRequest::default();
        request.strict = strict;
        request.components = components
            .iter()
            .map(|(kind, match_type, name)| {
                let mut component = ComponentData::default();
                component.entity_type = text(kind);
                component.match_type = *match_type;
                component._match = name.map(text);
                component
            })
            .collect();
        Filter::parse(&request).map_err(|(code, _)| code)
    }

    #[test]
    fn filters_match_as_in_kafka() {
        let alice = || Some("alice".to_owned());
        let entities = [
            QuotaEntity::User(alice()),
            QuotaEntity::User(None),
            QuotaEntity::UserClient { user: alice(), client: None },
            QuotaEntity::Ip(None),
        ];
        let matching = |components: &[_], strict| {
            let filter = filter(components, strict).unwrap();
            entities.each_ref().map(|entity| filter.matches(entity))
        };
        assert_eq!(matching(&[], false), [true, true, true, true]);
        assert_eq!(matching(&[], true), [false, false, false, false]);
        assert_eq!(matching(&[(USER, ANY, None)], false), [true, true, true, false]);
        assert_eq!(matching(&[(USER, ANY, None)], true), [true, true, false, false]);
        assert_eq!(matching(&[(USER, DEFAULT, None)], false), [false, true, false, false]);
        assert_eq!(matching(&[(USER, EXACT, Some("alice"))], true), [true, false, false, false]);
        assert_eq!(
            matching(&[(USER, EXACT, Some("alice")), (CLIENT_ID, DEFAULT, None)], true),
            [false, false, true, false]
        );
        assert_eq!(matching(&[(IP, ANY, None)], true), [false, false, false, true]);
    }

    #[test]
    fn invalid_filters_are_rejected() {
        let code = |components: &[_]| filter(components, false).unwrap_err();
        for bad in [("", ANY, None), (USER, EXACT, None), (USER, DEFAULT, Some("a")), (USER, ANY, Some("a"))] {
            assert_eq!(code(&[bad]), ErrorCode::InvalidRequest, "{bad:?}");
        }
        assert_eq!(code(&[(USER, 3, None)]), ErrorCode::InvalidRequest);
        assert_eq!(code(&[(USER, ANY, None), (USER, ANY, None)]), ErrorCode::InvalidRequest);
        assert_eq!(code(&[(USER, ANY, None), (IP, ANY, None)]), ErrorCode::InvalidRequest);
        assert_eq!(code(&[("group", ANY, None)]), ErrorCode::UnsupportedVersion);
    }
}
