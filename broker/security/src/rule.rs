//! One access rule, read once so that it can be asked often.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use millrace_metadata::acl::{Acl, EVERYBODY, Operation, Permission, WILDCARD};

use crate::principal::Principal;
use crate::subject::Subject;

/// A rule with its principal and host taken apart.
#[derive(Debug)]
pub(crate) struct Rule {
    pub acl: Arc<Acl>,
    /// `None`: everybody.
    principal: Option<Principal>,
    host: Host,
}

#[derive(Debug)]
enum Host {
    Any,
    Within(IpNet),
    /// Neither an address nor a network: Kafka compares texts, and no address looks like this one.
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

    /// Whether the rule is about this client.
    pub fn is_about(&self, subject: Subject<'_>) -> bool {
        let here = match &self.host {
            Host::Any => true,
            Host::Within(net) => net.contains(&subject.host),
            Host::Nowhere => false,
        };
        here && self.principal.as_ref().is_none_or(|principal| principal == subject.principal)
    }

    /// Whether the rule decides about this operation, if it is about the client (`StandardAuthorizerData.findResult`).
    /// Who may change something may see it; who may not change it may still see it.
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
