//! Questions to the authorizer that several handlers ask, and the way to the partitions and groups of which it said yes.

use std::sync::Arc;

use millrace_groups::GroupCoordinator;
use millrace_groups::types::{ListFilter, Listed};
use millrace_metadata::ErrorCode;
use millrace_metadata::image::TopicImage;
use millrace_replica::Partition;
use millrace_security::{CLUSTER_NAME, Granted, Operation, OperationSet, ResourceKind};

use crate::{Cx, error_codes};

impl Cx {
    /// The topic, if the client may do `operation` on it.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`
    pub fn topic<'a>(&self, operation: Operation, topic: &'a str) -> Result<Granted<&'a str>, ErrorCode> {
        let granted = self.broker.authorizer.grant_topic(self.subject(), operation, topic, &self.conn.allowed);
        granted.map_err(|_| ErrorCode::TopicAuthorizationFailed)
    }

    /// The cluster, if the client may do `operation` on it.
    pub fn cluster(&self, operation: Operation) -> Option<Granted<&'static str>> {
        self.broker.authorizer.grant(self.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME).ok()
    }

    /// The cluster, if the client may do `operation` on it, and so on each of its resources. Without it, the right to the
    /// single resource decides.
    pub fn everywhere(&self, operation: Operation) -> Option<Granted<&'static str>> {
        self.broker.authorizer.would_grant(self.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME)
    }

    /// A partition on this broker. Handlers get to it in no other way.
    ///
    /// # Errors
    /// It is not here, or its directory has failed.
    pub fn partition(&self, topic: &Granted<&str>, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.broker.replicas.partition(topic, index).map_err(|error| error_codes::lookup(&error))
    }

    /// As [`Cx::partition`], of just this topic and not of one that has its name now.
    ///
    /// # Errors
    /// See there.
    pub fn partition_of(&self, topic: &Granted<&TopicImage>, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.broker.replicas.partition_by_id(&topic.id, index).map_err(|error| error_codes::lookup(&error))
    }

    /// The coordinator of groups, if the client may do `operation` on this group. Handlers get to groups in no other way.
    ///
    /// # Errors
    /// `GROUP_AUTHORIZATION_FAILED`
    pub fn group(&self, operation: Operation, group: &str) -> Result<Granted<&GroupCoordinator>, ErrorCode> {
        let granted = self.broker.authorizer.grant(self.subject(), operation, ResourceKind::Group, group);
        granted.map(|group| group.map(|_| &self.broker.groups)).map_err(|_| ErrorCode::GroupAuthorizationFailed)
    }

    /// The groups that this broker coordinates, without those that the client may not see.
    ///
    /// # Errors
    /// They are not known yet.
    pub fn visible_groups(&self, filter: &ListFilter) -> Result<Vec<Listed>, ErrorCode> {
        let mut groups = self.broker.groups.list(filter)?;
        if !self.may_everywhere(Operation::Describe) {
            groups.retain(|group| self.sees_group(&group.group_id));
        }
        Ok(groups)
    }

    /// Whether the client may do `operation` on the topic.
    pub fn may_topic(&self, operation: Operation, topic: &str) -> bool {
        self.topic(operation, topic).is_ok()
    }

    /// Whether the client may do `operation` on the cluster.
    pub fn may_cluster(&self, operation: Operation) -> bool {
        self.cluster(operation).is_some()
    }

    /// Whether the client may do `operation` on the group.
    pub fn may_group(&self, operation: Operation, group: &str) -> bool {
        self.group(operation, group).is_ok()
    }

    /// Whether the client may write under the transactional id.
    pub fn may_transactional_id(&self, operation: Operation, id: &str) -> bool {
        self.broker.authorizer.allows(self.subject(), operation, ResourceKind::TransactionalId, id)
    }

    /// Whether the client may see the topic. One that it may not see is left out of an answer, and nobody is told.
    pub fn sees_topic(&self, topic: &str) -> bool {
        self.broker.authorizer.would_allow(self.subject(), Operation::Describe, ResourceKind::Topic, topic)
    }

    fn sees_group(&self, group: &str) -> bool {
        self.broker.authorizer.would_allow(self.subject(), Operation::Describe, ResourceKind::Group, group)
    }

    /// Whether the client may do `operation` on each resource, as [`Cx::everywhere`] has it.
    pub fn may_everywhere(&self, operation: Operation) -> bool {
        self.everywhere(operation).is_some()
    }

    /// Whether the client may write to some topic.
    pub fn may_write_somewhere(&self) -> bool {
        self.broker.authorizer.allows_any(self.subject(), Operation::Write, ResourceKind::Topic)
    }

    /// What the client may do with the topic, as KIP-430 has it.
    pub fn topic_operations(&self, topic: &str) -> i32 {
        self.operations(ResourceKind::Topic, topic).bits()
    }

    /// What the client may do with the group.
    pub fn group_operations(&self, group: &str) -> i32 {
        self.operations(ResourceKind::Group, group).bits()
    }

    /// What the client may do with the cluster: 0 for one that may not even see it.
    pub fn cluster_operations(&self) -> i32 {
        if self.may_everywhere(Operation::Describe) {
            self.operations(ResourceKind::Cluster, CLUSTER_NAME).bits()
        } else {
            OperationSet::default().bits()
        }
    }

    fn operations(&self, kind: ResourceKind, name: &str) -> OperationSet {
        self.broker.authorizer.operations(self.subject(), kind, name)
    }
}
