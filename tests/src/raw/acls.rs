//! ACL requests, with Kafka's wire codes.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;

use super::Conn;

const VERSION: i16 = 3;
/// Matches any resource type, pattern type, operation or permission.
const ANY: i8 = 1;

/// One ACL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclRule {
    /// 2 topic, 3 group, 4 cluster, 5 transactional id.
    pub kind: i8,
    /// 3 literal, 4 prefixed.
    pub pattern: i8,
    pub name: &'static str,
    pub principal: &'static str,
    pub host: &'static str,
    pub operation: i8,
    /// 2 deny, 3 allow.
    pub permission: i8,
}

impl Conn {
    pub fn create_acls(&mut self, rules: &[AclRule]) -> anyhow::Result<()> {
        let text = StrBytes::from_static_str;
        let creation = |rule: &AclRule| {
            AclCreation::default()
                .with_resource_type(rule.kind)
                .with_resource_pattern_type(rule.pattern)
                .with_resource_name(text(rule.name))
                .with_principal(text(rule.principal))
                .with_host(text(rule.host))
                .with_operation(rule.operation)
                .with_permission_type(rule.permission)
        };
        let request = CreateAclsRequest::default().with_creations(rules.iter().map(creation).collect());
        for result in self.request(VERSION, &request)?.results {
            anyhow::ensure!(result.error_code == 0, "{result:?} in {rules:?}");
        }
        Ok(())
    }

    pub fn count_acls(&mut self) -> anyhow::Result<usize> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        Ok(self.request(VERSION, &request)?.resources.iter().map(|resource| resource.acls.len()).sum())
    }

    /// Deletes the ACLs of `principal`, or all ACLs for `None`.
    pub fn delete_acls(&mut self, principal: Option<&'static str>) -> anyhow::Result<()> {
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(principal.map(StrBytes::from_static_str))
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let response = self.request(VERSION, &DeleteAclsRequest::default().with_filters(vec![filter]))?;
        anyhow::ensure!(response.filter_results.iter().all(|result| result.error_code == 0), "{response:?}");
        Ok(())
    }
}
