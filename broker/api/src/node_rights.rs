//! Decides whether a connection belongs to a node. Only its principal and its listener prove that.

use millrace_core::Node;
use millrace_metadata::names::FRONT_END_CLIENT_ID;
use millrace_security::{CLUSTER_NAME, Decision, Operation, Principal, ResourceKind};

use crate::Cx;

/// Why an operation is allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Basis {
    NoAuthorizer,
    SuperUser,
    /// An ACL or an IAM policy.
    Rule,
    /// `allow.everyone.if.no.acl.found`.
    OpenDefault,
}

impl<N: Node + ?Sized> Cx<N> {
    /// `None` if the authorizer denies `operation` on the cluster.
    pub(crate) fn cluster_basis(&self, operation: Operation) -> Option<Basis> {
        self.node().authorizer().decide(self.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME, basis_of)
    }

    /// Whether the request arrived where nodes connect to each other.
    pub(crate) fn is_on_node_listener(&self) -> bool {
        self.node().is_controller() || *self.conn.listener == *self.node().config().current().inter_broker_listener
    }

    /// Whether the request arrived on a client listener of a managed cluster.
    pub(crate) fn is_managed_client(&self) -> bool {
        self.node().config().current().managed_cluster_arn.is_some() && !self.is_on_node_listener()
    }

    /// Any client can claim this.
    #[inline]
    pub(crate) fn claims_front_end(&self) -> bool {
        self.header.client_id.as_deref() == Some(FRONT_END_CLIENT_ID)
    }

    /// Whether the request is from the AWS front end of a broker, which has authorized its own caller.
    #[inline]
    pub fn is_front_end(&self) -> bool {
        if !self.claims_front_end() {
            return false;
        }

        self.is_authenticated_node()
            || (self.is_on_node_listener() && self.cluster_basis(Operation::ClusterAction) == Some(Basis::NoAuthorizer))
    }

    pub(crate) fn is_authenticated_node(&self) -> bool {
        let principal = self.conn.principal();
        if principal.is_in_process() {
            return true;
        }
        if !self.is_on_node_listener() {
            return false;
        }

        // `ClusterAction` alone proves nothing, because a user who takes backups has it too.
        let config = self.node().config().current();
        match (self.cluster_basis(Operation::ClusterAction), &config.sasl.inter_broker) {
            (None, _) => false,
            (Some(Basis::SuperUser), _) => true,
            (Some(_), Some((_, own))) => *principal == Principal::user(&own.user),
            (Some(_), None) => {
                *principal == Principal::anonymous() && self.node().authorizer().names_node_address(self.subject())
            }
        }
    }
}

fn basis_of(decision: Decision<'_>) -> Option<Basis> {
    match decision {
        Decision::Unguarded => Some(Basis::NoAuthorizer),
        Decision::SuperUser => Some(Basis::SuperUser),
        Decision::Open => Some(Basis::OpenDefault),
        other if other.allow() => Some(Basis::Rule),
        _ => None,
    }
}
