//! Matches one ACL against a principal, a host and an operation.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use millrace_metadata::acl::{Acl, Operation, Permission, WILDCARD, WILDCARD_PRINCIPAL};

use super::subject::Subject;
use crate::principal::Principal;

/// An ACL with its principal and host parsed once.
#[derive(Debug)]
pub(crate) struct AclMatcher {
    pub acl: Arc<Acl>,
    /// `None` is the wildcard principal.
    principal: Option<Principal>,
    host: Host,
}

#[derive(Debug)]
enum Host {
    Any,
    Network(IpNet),
    /// Neither an IP address nor a CIDR range. Kafka compares strings, so such a host never matches.
    Unmatchable,
}

impl Host {
    fn read(text: &str) -> Host {
        let address = || text.parse::<IpAddr>().map(IpNet::from).ok();
        match text {
            WILDCARD => Host::Any,
            text => text.parse().ok().or_else(address).map_or(Host::Unmatchable, Host::Network),
        }
    }
}

/// Whether `host` is empty, or looks like a CIDR range and can match no client.
pub fn is_malformed_host(host: &str) -> bool {
    match Host::read(host) {
        Host::Any => false,
        Host::Network(net) => host.contains('/') && net.network().to_canonical() != net.network(),
        Host::Unmatchable => host.is_empty() || host.contains('/'),
    }
}

impl AclMatcher {
    pub fn new(acl: Arc<Acl>) -> AclMatcher {
        let principal = (acl.principal != WILDCARD_PRINCIPAL).then(|| Principal::read(&acl.principal));
        AclMatcher { principal, host: Host::read(&acl.host), acl }
    }

    /// Whether principal and host match.
    pub fn matches_subject(&self, subject: Subject<'_>) -> bool {
        let host_matches = match &self.host {
            Host::Any => true,
            Host::Network(net) => net.contains(&subject.host.to_canonical()),
            Host::Unmatchable => false,
        };
        host_matches && self.principal.as_ref().is_none_or(|principal| principal == subject.principal)
    }

    /// Whether the operation matches (`StandardAuthorizerData.findResult`). Allowing a read or a change implies
    /// allowing Describe or DescribeConfigs. A Deny implies nothing.
    pub fn matches_operation(&self, operation: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let granted = self.acl.operation;
        let implied = match operation {
            Describe => matches!(granted, Read | Write | Delete | Alter),
            DescribeConfigs => granted == AlterConfigs,
            _ => false,
        };
        granted == operation || granted == All || (implied && self.acl.permission == Permission::Allow)
    }
}
