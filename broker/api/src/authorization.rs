//! ACL checks shared by the handlers, and access to partitions and groups once a check has passed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use millrace_core::Node;
use millrace_groups::GroupCoordinator;
use millrace_groups::types::{GroupListing, ListFilter};
use millrace_metadata::image::TopicImage;
use millrace_metadata::names::{CONNECT_OFFSETS_PREFIX, CONNECT_PREFIX};
use millrace_metadata::{ApiError, ErrorCode, features};
use millrace_replica::Partition;
use millrace_security::{CLUSTER_NAME, Decision, Granted, Operation, OperationSet, ResourceKind};
use millrace_transactions::TransactionCoordinator;

use crate::node_rights::Basis;
use crate::{Cx, error_codes};

impl<N: Node + ?Sized> Cx<N> {
    /// Authorizes `operation` on the topic.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`
    pub fn authorize_topic<'a>(&self, operation: Operation, topic: &'a str) -> Result<Granted<&'a str>, ErrorCode> {
        if self.is_front_end()
            && let Some(cluster) = self.cluster_wide_grant(Operation::ClusterAction)
        {
            return Ok(cluster.map(|_| topic));
        }
        if self.denies_control(operation, ResourceKind::Topic, topic) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }

        let granted = self.node().authorizer().grant_topic(self.subject(), operation, topic, &self.conn.allowed);
        granted.map_err(|_| ErrorCode::TopicAuthorizationFailed)
    }

    /// Whether a client of a managed cluster asks for the control topics or the group of the manager's workers. No ACL
    /// counts, because the right to alter that cluster must not lead to the manager's machine.
    fn denies_control(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        let is_control = name.starts_with(CONNECT_PREFIX) && !name.starts_with(CONNECT_OFFSETS_PREFIX);
        let is_description = matches!(operation, Operation::Describe | Operation::DescribeConfigs);
        let is_denied = is_control && !is_description && self.is_managed_client();
        if is_denied {
            self.node().authorizer().report_denial(self.subject(), operation, kind, name, Decision::InterBrokerOnly);
        }
        is_denied
    }

    /// Authorizes `operation` on the cluster.
    pub fn authorize_cluster(&self, operation: Operation) -> Option<Granted<&'static str>> {
        let authorizer = self.node().authorizer();
        if let Some(denial) = self.cluster_action_denial(operation) {
            authorizer.report_denial(self.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME, denial);
            return None;
        }
        authorizer.grant(self.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME).ok()
    }

    /// Checks for a cluster permission that covers every resource. `None` is not a denial: the caller then checks the
    /// individual resource.
    pub fn cluster_wide_grant(&self, operation: Operation) -> Option<Granted<&'static str>> {
        let granted =
            self.node().authorizer().would_grant(self.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME);
        granted.filter(|_| self.cluster_action_denial(operation).is_none())
    }

    /// `ClusterAction` reads every topic, so `allow.everyone.if.no.acl.found` grants it only where nodes connect.
    /// On a managed cluster an ACL does not grant it elsewhere either: see [`Cx::denies_control`].
    fn cluster_action_denial(&self, operation: Operation) -> Option<Decision<'static>> {
        if operation != Operation::ClusterAction || self.is_on_node_listener() {
            return None;
        }
        if self.is_managed_client() {
            return Some(Decision::InterBrokerOnly);
        }
        if self.cluster_basis(operation) == Some(Basis::OpenDefault) {
            return Some(Decision::NeedsAcl);
        }

        None
    }
}

impl Cx {
    /// Looks up a local partition. Handlers reach partitions only through a [`Granted`] topic.
    ///
    /// # Errors
    /// The partition is not on this broker, or its log directory is offline.
    pub fn partition(&self, topic: &Granted<&str>, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.broker.replicas.partition(topic, index).map_err(|error| error_codes::lookup(&error))
    }

    /// Like [`Cx::partition`], but by topic id, so that a recreated topic of the same name does not match.
    ///
    /// # Errors
    /// See [`Cx::partition`].
    pub fn partition_by_id(&self, topic: &Granted<&TopicImage>, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.broker.replicas.partition_by_id(&topic.id, index).map_err(|error| error_codes::lookup(&error))
    }

    /// Authorizes `operation` on the group and returns the coordinator. Handlers have no other access to groups.
    ///
    /// # Errors
    /// `GROUP_AUTHORIZATION_FAILED`
    pub fn authorize_group(&self, operation: Operation, group: &str) -> Result<Granted<&GroupCoordinator>, ErrorCode> {
        if self.is_front_end()
            && let Some(cluster) = self.cluster_wide_grant(Operation::ClusterAction)
        {
            return Ok(cluster.map(|_| &self.broker.coordinators.groups));
        }
        if self.denies_control(operation, ResourceKind::Group, group) {
            return Err(ErrorCode::GroupAuthorizationFailed);
        }

        let granted = self.broker.security.authorizer.grant(self.subject(), operation, ResourceKind::Group, group);
        granted
            .map(|group| group.map(|_| &self.broker.coordinators.groups))
            .map_err(|_| ErrorCode::GroupAuthorizationFailed)
    }

    /// [`Cx::authorize_group`] for the APIs of the consumer protocol.
    ///
    /// # Errors
    /// Also `UNSUPPORTED_VERSION` if that protocol is not enabled.
    pub fn authorize_consumer_group(
        &self,
        operation: Operation,
        group: &str,
    ) -> Result<Granted<&GroupCoordinator>, ApiError> {
        let groups = self.authorize_group(operation, group)?;
        if !self.broker.config.current().groups.consumer.enabled {
            return Err(ErrorCode::UnsupportedVersion.into());
        }
        features::require_consumer_groups(&self.broker.image()).map(|()| groups)
    }

    /// [`Cx::authorize_consumer_group`] for the APIs of the streams protocol.
    pub fn authorize_streams_group(
        &self,
        operation: Operation,
        group: &str,
    ) -> Result<Granted<&GroupCoordinator>, ApiError> {
        let groups = self.authorize_group(operation, group)?;
        if !self.broker.config.current().groups.streams.enabled {
            return Err(ErrorCode::UnsupportedVersion.into());
        }
        features::require_streams_groups(&self.broker.image()).map(|()| groups)
    }

    /// [`Cx::authorize_group`] for the APIs of share groups.
    ///
    /// # Errors
    /// Also `UNSUPPORTED_VERSION` until the cluster has enabled share groups.
    pub fn authorize_share_group(
        &self,
        operation: Operation,
        group: &str,
    ) -> Result<Granted<&GroupCoordinator>, ApiError> {
        let groups = self.authorize_group(operation, group)?;
        features::require_share_groups(&self.broker.image()).map(|()| groups)
    }

    /// Authorizes `operation` on the transactional id and returns the coordinator.
    ///
    /// # Errors
    /// `TRANSACTIONAL_ID_AUTHORIZATION_FAILED`, or `UNSUPPORTED_VERSION` until the cluster has enabled transactions.
    pub fn authorize_transactional_id(
        &self,
        operation: Operation,
        id: &str,
    ) -> Result<&TransactionCoordinator, ApiError> {
        if !self.allows_transactional_id(operation, id) {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed.into());
        }
        features::require_transactions(&self.broker.image()).inspect_err(|error| {
            // librdkafka drops the message and reports a timeout.
            if !self.broker.metrics.warned_of_disabled_transactions.swap(true, Ordering::Relaxed) {
                tracing::warn!(%error, "refused a transactional client");
            }
        })?;
        Ok(&self.broker.coordinators.transactions)
    }

    /// Whether the client may describe the transactional id. Used to filter responses, so a denial is not reported.
    pub fn is_transactional_id_visible(&self, id: &str) -> bool {
        self.broker.security.authorizer.would_allow(
            self.subject(),
            Operation::Describe,
            ResourceKind::TransactionalId,
            id,
        )
    }

    /// The groups that this broker coordinates and the client may describe.
    ///
    /// # Errors
    /// The coordinator has not loaded its groups yet.
    pub fn visible_groups(&self, filter: &ListFilter) -> Result<Vec<GroupListing>, ErrorCode> {
        let mut groups = self.broker.coordinators.groups.list(filter)?;
        if !self.allows_cluster_wide(Operation::Describe) {
            groups.retain(|group| self.is_group_visible(&group.group_id));
        }
        Ok(groups)
    }
}

impl<N: Node + ?Sized> Cx<N> {
    pub fn allows_topic(&self, operation: Operation, topic: &str) -> bool {
        self.authorize_topic(operation, topic).is_ok()
    }

    pub fn allows_cluster(&self, operation: Operation) -> bool {
        self.authorize_cluster(operation).is_some()
    }

    pub fn allows_group(&self, operation: Operation, group: &str) -> bool {
        !self.denies_control(operation, ResourceKind::Group, group)
            && self.node().authorizer().allows(self.subject(), operation, ResourceKind::Group, group)
    }

    pub fn allows_transactional_id(&self, operation: Operation, id: &str) -> bool {
        // The leader of a Connect group writes the config topic under this id. Tasks' ids start with the group's.
        let group = id.strip_prefix("connect-cluster-");
        !group.is_some_and(|group| self.denies_control(operation, ResourceKind::Group, group))
            && self.node().authorizer().allows(self.subject(), operation, ResourceKind::TransactionalId, id)
    }

    /// Whether the client may describe the topic. Used to filter responses, so a denial is not reported.
    pub fn is_topic_visible(&self, topic: &str) -> bool {
        self.node().authorizer().would_allow(self.subject(), Operation::Describe, ResourceKind::Topic, topic)
    }

    /// As [`Cx::is_topic_visible`], for a text that may quote its records.
    pub fn is_topic_readable(&self, topic: &str) -> bool {
        self.node().authorizer().would_allow(self.subject(), Operation::Read, ResourceKind::Topic, topic)
    }

    /// As [`Cx::is_topic_visible`].
    pub fn is_group_visible(&self, group: &str) -> bool {
        self.node().authorizer().would_allow(self.subject(), Operation::Describe, ResourceKind::Group, group)
    }

    /// See [`Cx::cluster_wide_grant`].
    pub fn allows_cluster_wide(&self, operation: Operation) -> bool {
        self.cluster_wide_grant(operation).is_some()
    }

    /// Whether the client may write to at least one topic.
    pub fn allows_any_topic_write(&self) -> bool {
        self.node().authorizer().allows_any(self.subject(), Operation::Write, ResourceKind::Topic)
    }

    /// The client's authorized operations on the topic, as a bit field (KIP-430).
    pub fn topic_operations(&self, topic: &str) -> i32 {
        self.operations(ResourceKind::Topic, topic).bits()
    }

    /// The client's authorized operations on the group.
    pub fn group_operations(&self, group: &str) -> i32 {
        self.operations(ResourceKind::Group, group).bits()
    }

    /// The client's authorized operations on the cluster; 0 without Describe permission.
    pub fn cluster_operations(&self) -> i32 {
        if self.allows_cluster_wide(Operation::Describe) {
            self.operations(ResourceKind::Cluster, CLUSTER_NAME).bits()
        } else {
            OperationSet::default().bits()
        }
    }

    fn operations(&self, kind: ResourceKind, name: &str) -> OperationSet {
        self.node().authorizer().operations(self.subject(), kind, name)
    }
}
