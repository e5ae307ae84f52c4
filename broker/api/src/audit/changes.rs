//! The administrative requests: what each changes, and where its response has error codes. No value of a setting, no
//! credential and no token is named.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use millrace_metadata::acl::{Operation, Pattern, Permission, ResourceKind};
use millrace_wire::extensions::*;
use millrace_wire::messages::alter_client_quotas_request::EntryData;
use millrace_wire::messages::create_acls_request::AclCreation;
use millrace_wire::messages::delete_acls_request::DeleteAclsFilter;
use millrace_wire::messages::*;

const CLUSTER: &str = "Cluster:kafka-cluster";

macro_rules! changes {
    ($($request:ident($q:pat) $(if $applies:expr)? => $resources:expr, $response:ident($r:ident) => $codes:expr;)*) => {
        /// `None` if the request changes nothing.
        pub fn resources(request: &dyn Any) -> Option<Box<dyn Iterator<Item = String> + '_>> {
            $(if let Some($q) = request.downcast_ref::<$request>() $(&& $applies)? {
                return Some(Box::new($resources.into_iter()));
            })*
            None
        }

        pub fn error_codes(response: &dyn Any) -> BTreeSet<i16> {
            $(if let Some($r) = response.downcast_ref::<$response>() {
                return $codes.into_iter().collect();
            })*
            BTreeSet::new()
        }

        #[cfg(test)]
        const REQUESTS: &[&str] = &[$(stringify!($request)),*];
    };
}

/// The error codes in a list of results, or in a list of such lists.
macro_rules! codes {
    ($results:expr) => {
        $results.iter().map(|result| result.error_code)
    };
    ($topics:expr, $partitions:ident) => {
        $topics.iter().flat_map(|topic| codes!(topic.$partitions))
    };
}

changes! {
    CreateTopicsRequest(q) if !q.validate_only => q.topics.iter().map(|it| topic(&it.name)),
    CreateTopicsResponse(r) => codes!(r.topics);

    DeleteTopicsRequest(q) => deleted_topics(q),
    DeleteTopicsResponse(r) => codes!(r.responses);

    CreatePartitionsRequest(q) if !q.validate_only => q.topics.iter().map(|it| topic(&it.name)),
    CreatePartitionsResponse(r) => codes!(r.results);

    DeleteRecordsRequest(q) => q.topics.iter().filter(|it| !it.partitions.is_empty()).map(|it| topic(&it.name)),
    DeleteRecordsResponse(r) => codes!(r.topics, partitions);

    CreateAclsRequest(q) => q.creations.iter().map(acl),
    CreateAclsResponse(r) => codes!(r.results);

    DeleteAclsRequest(q) => q.filters.iter().map(acl_filter),
    DeleteAclsResponse(r) => codes!(r.filter_results);

    AlterConfigsRequest(q) if !q.validate_only =>
        q.resources.iter().map(|it| settings(it.resource_type, &it.resource_name, it.configs.iter().map(|c| &*c.name))),
    AlterConfigsResponse(r) => codes!(r.responses);

    IncrementalAlterConfigsRequest(q) if !q.validate_only =>
        q.resources.iter().map(|it| settings(it.resource_type, &it.resource_name, it.configs.iter().map(|c| &*c.name))),
    IncrementalAlterConfigsResponse(r) => codes!(r.responses);

    AlterReplicaLogDirsRequest(q) =>
        q.dirs.iter().flat_map(|dir| &dir.topics).filter(|it| !it.partitions.is_empty()).map(|it| topic(&it.name)),
    AlterReplicaLogDirsResponse(r) => codes!(r.results, partitions);

    AlterPartitionReassignmentsRequest(q) =>
        q.topics.iter().filter(|it| !it.partitions.is_empty()).map(|it| topic(&it.name)),
    AlterPartitionReassignmentsResponse(r) => codes!(r.responses, partitions).chain(failure(r.error_code));

    ElectLeadersRequest(q) => elected_topics(q),
    ElectLeadersResponse(r) => codes!(r.replica_election_results, partition_result).chain(failure(r.error_code));

    CreateDelegationTokenRequest(q) => [format!("DelegationToken:{}", q.owner_principal_name.as_deref().unwrap_or(""))],
    CreateDelegationTokenResponse(r) => [r.error_code];

    RenewDelegationTokenRequest(_) => ["DelegationToken:".to_owned()],
    RenewDelegationTokenResponse(r) => [r.error_code];

    ExpireDelegationTokenRequest(_) => ["DelegationToken:".to_owned()],
    ExpireDelegationTokenResponse(r) => [r.error_code];

    DeleteGroupsRequest(q) => q.groups_names.iter().map(|name| group(name)),
    DeleteGroupsResponse(r) => codes!(r.results);

    OffsetDeleteRequest(q) => [group(&q.group_id)],
    OffsetDeleteResponse(r) => codes!(r.topics, partitions).chain(failure(r.error_code));

    AlterShareGroupOffsetsRequest(q) => [group(&q.group_id)],
    AlterShareGroupOffsetsResponse(r) => codes!(r.responses, partitions).chain(failure(r.error_code));

    DeleteShareGroupOffsetsRequest(q) => [group(&q.group_id)],
    DeleteShareGroupOffsetsResponse(r) => codes!(r.responses).chain(failure(r.error_code));

    AlterClientQuotasRequest(q) if !q.validate_only => q.entries.iter().map(quota),
    AlterClientQuotasResponse(r) => codes!(r.entries);

    AlterUserScramCredentialsRequest(q) => scram_users(q),
    AlterUserScramCredentialsResponse(r) => codes!(r.results);

    UpdateFeaturesRequest(q) if !q.validate_only =>
        q.feature_updates.iter().map(|it| format!("Feature:{}={}", it.feature, it.max_version_level)),
    UpdateFeaturesResponse(r) => codes!(r.results).chain(failure(r.error_code));

    UnregisterBrokerRequest(q) => [format!("Broker:{}", q.broker_id.0)],
    UnregisterBrokerResponse(r) => [r.error_code];

    UnregisterControllerRequest(q) => [format!("Controller:{}", q.controller_id)],
    UnregisterControllerResponse(r) => [r.error_code];

    AddRaftVoterRequest(q) => [format!("Controller:{}", q.voter_id)],
    AddRaftVoterResponse(r) => [r.error_code];

    RemoveRaftVoterRequest(q) => [format!("Controller:{}", q.voter_id)],
    RemoveRaftVoterResponse(r) => [r.error_code];

    AlterConfigurationsRequest(q) if !q.validate_only => [format!("Configuration:{}", q.name)],
    AlterConfigurationsResponse(r) => [r.error_code];

    AlterOperationsRequest(q) if !q.validate_only => [CLUSTER.to_owned()],
    AlterOperationsResponse(r) => [r.error_code];

    AlterLinksRequest(q) if !q.validate_only => [format!("Link:{}", q.name)],
    AlterLinksResponse(r) => [r.error_code];

    TakeOverBucketRequest(q) if !q.validate_only => [CLUSTER.to_owned()],
    TakeOverBucketResponse(r) => [r.error_code];

    WriteTxnMarkersRequest(q) => marked_topics(q),
    WriteTxnMarkersResponse(r) => r.markers.iter().flat_map(|marker| codes!(marker.topics, partitions));

    // Without the requests that copy the files.
    BackupRequest(q) if q.file.is_empty() => [CLUSTER.to_owned()],
    BackupResponse(r) => [r.error_code];
}

/// The error codes by resource, for the responses whose resources are authorized one by one.
pub fn codes_by_resource(response: &dyn Any) -> BTreeMap<String, BTreeSet<i16>> {
    let mut all: BTreeMap<String, BTreeSet<i16>> = BTreeMap::new();
    macro_rules! collect {
        ($response:ident.$results:ident, |$it:ident| $resource:expr, $codes:expr) => {
            for $it in response.downcast_ref::<$response>().iter().flat_map(|response| &response.$results) {
                all.entry($resource).or_default().extend($codes);
            }
        };
    }

    collect!(CreateTopicsResponse.topics, |it| topic(&it.name), [it.error_code]);
    collect!(
        DeleteTopicsResponse.responses,
        |it| it.name.as_ref().map(|name| topic(name)).unwrap_or_default(),
        [it.error_code]
    );
    collect!(CreatePartitionsResponse.results, |it| topic(&it.name), [it.error_code]);
    collect!(DeleteRecordsResponse.topics, |it| topic(&it.name), codes!(it.partitions));
    collect!(DeleteGroupsResponse.results, |it| group(&it.group_id), [it.error_code]);
    collect!(AlterConfigsResponse.responses, |it| configured(it.resource_type, &it.resource_name), [it.error_code]);
    collect!(
        IncrementalAlterConfigsResponse.responses,
        |it| configured(it.resource_type, &it.resource_name),
        [it.error_code]
    );
    all
}

/// The ACLs that a DeleteAcls response lists, each with its error code. A filter does not show them.
pub fn deleted_acls(response: &dyn Any) -> impl Iterator<Item = (String, i16)> {
    let results = response.downcast_ref::<DeleteAclsResponse>().into_iter().flat_map(|it| &it.filter_results);
    results.flat_map(|result| &result.matching_acls).map(|deleted| {
        let creation = AclCreation::default()
            .with_resource_type(deleted.resource_type)
            .with_resource_name(deleted.resource_name.clone())
            .with_resource_pattern_type(deleted.pattern_type)
            .with_principal(deleted.principal.clone())
            .with_host(deleted.host.clone())
            .with_operation(deleted.operation)
            .with_permission_type(deleted.permission_type);
        (acl(&creation), deleted.error_code)
    })
}

/// A top-level code of 0 says nothing about the resources.
fn failure(code: i16) -> Option<i16> {
    (code != 0).then_some(code)
}

fn topic(name: &str) -> String {
    format!("Topic:{name}")
}

fn group(name: &str) -> String {
    format!("Group:{name}")
}

fn deleted_topics(request: &DeleteTopicsRequest) -> impl Iterator<Item = String> {
    let current = request.topics.iter().map(|it| match &it.name {
        Some(name) => topic(name),
        None => format!("TopicId:{}", millrace_metadata::TopicId(it.topic_id.into_bytes())),
    });
    request.topic_names.iter().map(|name| topic(name)).chain(current)
}

fn elected_topics(request: &ElectLeadersRequest) -> impl Iterator<Item = String> {
    let all = request.topic_partitions.is_none().then(|| CLUSTER.to_owned());
    request
        .topic_partitions
        .iter()
        .flatten()
        .filter(|it| !it.partitions.is_empty())
        .map(|it| topic(&it.topic))
        .chain(all)
}

fn marked_topics(request: &WriteTxnMarkersRequest) -> impl Iterator<Item = String> {
    let topics = request.markers.iter().flat_map(|marker| &marker.topics);
    topics.filter(|it| !it.partition_indexes.is_empty()).map(|it| topic(&it.name))
}

fn scram_users(request: &AlterUserScramCredentialsRequest) -> impl Iterator<Item = String> {
    let deleted = request.deletions.iter().map(|it| format!("User:{} (delete)", it.name));
    deleted.chain(request.upsertions.iter().map(|it| format!("User:{}", it.name)))
}

fn settings<'a>(kind: i8, name: &str, keys: impl Iterator<Item = &'a str>) -> String {
    format!("{} ({})", configured(kind, name), keys.collect::<Vec<_>>().join(", "))
}

fn configured(kind: i8, name: &str) -> String {
    format!("{}:{name}", name_of(millrace_metadata::ResourceKind::from_code(kind)))
}

fn quota(entry: &EntryData) -> String {
    let parts = entry
        .entity
        .iter()
        .map(|it| format!("{}={}", it.entity_type, it.entity_name.as_deref().unwrap_or("<default>")));
    format!("Quota:{}", parts.collect::<Vec<_>>().join(","))
}

fn acl(acl: &AclCreation) -> String {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(acl.resource_name.clone()))
        .with_pattern_type_filter(acl.resource_pattern_type)
        .with_principal_filter(Some(acl.principal.clone()))
        .with_host_filter(Some(acl.host.clone()))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    acl_filter(&filter)
}

fn acl_filter(filter: &DeleteAclsFilter) -> String {
    format!(
        "{}:{} ({} ACL: {} {} for {} from {})",
        name_of(ResourceKind::from_code(filter.resource_type_filter)),
        filter.resource_name_filter.as_deref().unwrap_or("Any"),
        name_of(Pattern::from_code(filter.pattern_type_filter)),
        name_of(Permission::from_code(filter.permission_type)),
        name_of(Operation::from_code(filter.operation)),
        filter.principal_filter.as_deref().unwrap_or("Any"),
        filter.host_filter.as_deref().unwrap_or("Any"),
    )
}

fn name_of(variant: Option<impl Debug>) -> String {
    variant.map_or_else(|| "Any".to_owned(), |variant| format!("{variant:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{ROWS, Rule};

    /// They change nothing, and need the permission because they connect to another cluster.
    const READ_ONLY: [&str; 2] = ["CheckLink", "ReadLink"];

    #[test]
    fn every_api_that_needs_an_administrative_permission_is_listed() {
        for row in ROWS.iter().filter(|row| !READ_ONLY.contains(&row.name)) {
            let (Rule::Cluster(operation) | Rule::Each(&[(operation, _), ..])) = row.acls else { continue };
            if matches!(operation, Operation::Create | Operation::Delete | Operation::Alter | Operation::AlterConfigs) {
                assert!(REQUESTS.contains(&&*format!("{}Request", row.name)), "{}", row.name);
            }
        }
    }
}
