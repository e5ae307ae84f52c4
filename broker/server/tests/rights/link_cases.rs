//! The permissions of links. No case names a source, so none connects anywhere.

use millrace_metadata::ErrorCode;
use millrace_metadata::acl::{Operation, ResourceKind};
use millrace_wire::extensions::{
    AlterLinksRequest, CheckLinkRequest, CompareLinkRequest, DescribeLinksRequest, ReadLinkRequest,
};

use super::cases::{Case, Denial, Grant, TOPIC, case, cluster};

pub fn cases() -> Vec<Case> {
    let denial = Denial::Code(ErrorCode::ClusterAuthorizationFailed);
    let alter = [cluster(Operation::Alter)];
    let read = ReadLinkRequest { topic: TOPIC.to_owned(), ..Default::default() };

    vec![
        case(0, DescribeLinksRequest::default(), &[cluster(Operation::Describe)], denial),
        case(0, CompareLinkRequest::default(), &[cluster(Operation::Describe)], denial),
        case(0, AlterLinksRequest::default(), &alter, denial),
        case(0, CheckLinkRequest::default(), &alter, denial),
        case(0, read, &[alter[0], Grant(Operation::Read, ResourceKind::Topic, TOPIC)], denial),
    ]
}
