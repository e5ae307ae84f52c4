//! Matches one ACL against a principal, a host and an operation.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use millrace_metadata::acl::{Acl, EVERYBODY, Operation, Permission, WILDCARD};

use super::subject::Subject;
use crate::principal::Principal;

/// An ACL with its principal and host parsed once.
#[derive(Debug)]
pub(crate) struct Rule {
    pub acl: Arc<Acl>,
    /// `None` is the wildcard principal.
    principal: Option<Principal>,
    host: Host,
}

#[derive(Debug)]
enum Host {
    Any,
    Within(IpNet),
    /// Neither an IP address nor a CIDR range. Kafka compares strings, so such a host never matches.
    Nowhere,
}

impl Host {
    fn read(text: &str) -> Host {
        let address = || text.parse::<IpAddr>().map(IpNet::from).ok();
        match text {
            WILDCARD => Host::Any,
            text => text.parse().ok().or_else(address).map_or(Host::Nowhere, Host::Within),
        }
    }
}

impl Rule {
    pub fn new(acl: Arc<Acl>) -> Rule {
        let principal = (acl.principal != EVERYBODY).then(|| Principal::read(&acl.principal));
        Rule { principal, host: Host::read(&acl.host), acl }
    }

    /// Whether principal and host match.
    pub fn is_about(&self, subject: Subject<'_>) -> bool {
        let here = match &self.host {
            Host::Any => true,
            Host::Within(net) => net.contains(&subject.host),
            Host::Nowhere => false,
        };
        here && self.principal.as_ref().is_none_or(|principal| principal == subject.principal)
    }

    /// Whether the operation matches (`StandardAuthorizerData.findResult`). Allowing a read or a change implies
    /// allowing Describe or DescribeConfigs. A Deny implies nothing.
    pub fn decides(&self, operation: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let rule = self.acl.operation;
        let implied = match operation {
            Describe => matches!(rule, Read | Write | Delete | Alter),
            DescribeConfigs => rule == AlterConfigs,
            _ => false,
        };
        rule == operation || rule == All || (implied && self.acl.permission == Permission::Allow)
    }
}
