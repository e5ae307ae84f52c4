//! DescribeAcls, CreateAcls and DeleteAcls.

use millrace_metadata::acl::{Acl, AclFilter, Operation, Pattern, PatternFilter, Permission, ResourceKind};
use millrace_wire::extensions::TaggedFields;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::create_acls_request::AclCreation;
use millrace_wire::messages::delete_acls_request::DeleteAclsFilter;
use millrace_wire::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use crate::client::Client;
use crate::error::{Error, check};
use crate::protocol::str_bytes;

/// Matches every value in a filter (`ResourceType.ANY` and others).
const ANY: i8 = 1;
/// Matches every pattern that covers the name (`PatternType.MATCH`).
const MATCH: i8 = 2;
const RESOURCE: &str = "ACLs";

/// Matches every ACL.
pub const ALL_ACLS: AclFilter = AclFilter {
    kind: None,
    pattern: PatternFilter::Any,
    name: None,
    principal: None,
    host: None,
    operation: None,
    permission: None,
};

fn pattern_code(pattern: PatternFilter) -> i8 {
    match pattern {
        PatternFilter::Any => ANY,
        PatternFilter::Match => MATCH,
        PatternFilter::Only(pattern) => pattern.code(),
    }
}

/// `None` if this version does not know one of the codes.
fn decode_acl(codes: [i8; 4], name: &StrBytes, principal: &StrBytes, host: &StrBytes) -> Option<Acl> {
    let [kind, pattern, operation, permission] = codes;
    Some(Acl {
        kind: ResourceKind::from_code(kind)?,
        pattern: Pattern::from_code(pattern)?,
        name: name.to_string(),
        principal: principal.to_string(),
        host: host.to_string(),
        operation: Operation::from_code(operation)?,
        permission: Permission::from_code(permission)?,
    })
}

impl Client {
    /// The ACLs that match the filter, sorted.
    ///
    /// # Errors
    /// `SECURITY_DISABLED` if the brokers have no authorizer.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, Error> {
        Ok(self.describe_acls_with(filter, TaggedFields::new()).await?.0)
    }

    /// As [`Client::describe_acls`], with the tagged fields of the request and of the response.
    pub async fn describe_acls_with(
        &self,
        filter: &AclFilter,
        fields: TaggedFields,
    ) -> Result<(Vec<Acl>, TaggedFields), Error> {
        let request = DescribeAclsRequest::default()
            .with_unknown_tagged_fields(fields)
            .with_resource_type_filter(filter.kind.map_or(ANY, ResourceKind::code))
            .with_resource_name_filter(filter.name.as_deref().map(str_bytes))
            .with_pattern_type_filter(pattern_code(filter.pattern))
            .with_principal_filter(filter.principal.as_deref().map(str_bytes))
            .with_host_filter(filter.host.as_deref().map(str_bytes))
            .with_operation(filter.operation.map_or(ANY, Operation::code))
            .with_permission_type(filter.permission.map_or(ANY, Permission::code));

        let response = self.send(&request).await?;
        check(RESOURCE, response.error_code, response.error_message.as_deref())?;
        let mut acls = Vec::new();
        for resource in &response.resources {
            acls.extend(resource.acls.iter().filter_map(|acl| {
                let codes = [resource.resource_type, resource.pattern_type, acl.operation, acl.permission_type];
                decode_acl(codes, &resource.resource_name, &acl.principal, &acl.host)
            }));
        }

        acls.sort();
        Ok((acls, response.unknown_tagged_fields))
    }

    /// Returns one result per ACL. An ACL that already exists is not an error.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Vec<Result<(), Error>>, Error> {
        let creations = acls.iter().map(|acl| {
            AclCreation::default()
                .with_resource_type(acl.kind.code())
                .with_resource_name(str_bytes(&acl.name))
                .with_resource_pattern_type(acl.pattern.code())
                .with_principal(str_bytes(&acl.principal))
                .with_host(str_bytes(&acl.host))
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        });

        let response = self.mutate(&CreateAclsRequest::default().with_creations(creations.collect())).await?;
        let results = response.results.iter();
        Ok(results.map(|result| check(RESOURCE, result.error_code, result.error_message.as_deref())).collect())
    }

    /// Deletes exactly these ACLs, and returns those that existed.
    pub async fn delete_acls(&self, acls: &[Acl]) -> Result<Vec<Acl>, Error> {
        let filters = acls.iter().map(|acl| {
            DeleteAclsFilter::default()
                .with_resource_type_filter(acl.kind.code())
                .with_resource_name_filter(Some(str_bytes(&acl.name)))
                .with_pattern_type_filter(acl.pattern.code())
                .with_principal_filter(Some(str_bytes(&acl.principal)))
                .with_host_filter(Some(str_bytes(&acl.host)))
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        });

        let response = self.mutate(&DeleteAclsRequest::default().with_filters(filters.collect())).await?;
        let mut removed = Vec::new();
        for result in &response.filter_results {
            check(RESOURCE, result.error_code, result.error_message.as_deref())?;
            for acl in &result.matching_acls {
                check(RESOURCE, acl.error_code, acl.error_message.as_deref())?;
                let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
                removed.extend(decode_acl(codes, &acl.resource_name, &acl.principal, &acl.host));
            }
        }

        Ok(removed)
    }
}
