//! Checks ACLs, super users and IAM policies. Every authorization goes through [`Authorizer`].

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use millrace_metadata::acl::{CLUSTER_NAME, Operation, ResourceKind, WILDCARD_PRINCIPAL};
use millrace_metadata::names::SCHEMAS;
use millrace_metadata::{AclSet, Image};

use super::cache::AclCache;
use super::decision::Decision;
use super::denials::Denials;
use super::index::AclIndex;
use super::operation_set::OperationSet;
use super::protected::{BackingTopic, is_control, may_be_backing_topic};
use super::subject::Subject;
use crate::audit::{self, Entry, Event, Outcome};
use crate::iam::{AccessKeys, IamDecision};
use crate::principal::Principal;

/// A resource with proof that an operation on it was authorized. Only an [`Authorizer`] can construct one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Granted<T> {
    value: T,
    operation: Operation,
}

impl<T> Granted<T> {
    /// The authorized operation.
    pub fn operation(&self) -> Operation {
        self.operation
    }

    /// Carries the permission over to a resource that the value identifies or belongs to.
    pub fn map<U>(self, to: impl FnOnce(T) -> U) -> Granted<U> {
        Granted { value: to(self.value), operation: self.operation }
    }
}

impl<T> Deref for Granted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// Authorization failed. Returns the resource for the error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denied<T>(pub T);

/// Settings of the ACL authorizer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuthorizerConfig {
    /// Principals that bypass ACLs (`super.users`).
    pub super_users: Vec<Principal>,
    /// Allows access to resources without any ACL (`allow.everyone.if.no.acl.found`).
    pub allow_if_no_acl: bool,
}

impl AuthorizerConfig {
    /// Parses `super.users`. The separator is `;`, because distinguished names contain commas.
    ///
    /// # Errors
    /// An entry is the wildcard principal or has no principal type.
    pub fn new(super_users: &str, open: bool) -> Result<AuthorizerConfig, String> {
        let mut users = Vec::new();
        for name in super_users.split(';').map(str::trim).filter(|name| !name.is_empty()) {
            if name == WILDCARD_PRINCIPAL {
                let reason = "would make every user a super user; list the principals individually";
                return Err(format!("super.users={super_users}: {name} {reason}"));
            }
            if !name.contains(':') {
                return Err(format!("super.users={super_users}: {name} is not a principal; write it as User:{name}"));
            }
            users.push(Principal::read(name));
        }

        Ok(AuthorizerConfig { super_users: users, allow_if_no_acl: open })
    }
}

/// Kafka's placeholder for a resource name without ACLs. Super users may access it, and so may everyone under
/// `allow.everyone.if.no.acl.found`. The same name gives the same result as Kafka if an ACL does match it.
const UNMATCHED_NAME: &str = "hardcode";

/// Authorizes operations on resources.
///
/// Without a configured authorizer everything is allowed, as in Kafka with an
/// empty `authorizer.class.name`.
#[derive(Debug)]
pub struct Authorizer {
    mode: Mode,
    /// Incremented by each ACL update.
    version: AtomicU64,
    /// IAM policies, which take precedence over ACLs.
    access_keys: Option<Arc<AccessKeys>>,
    /// Whether `_schemas` holds the subjects of this broker's schema registry.
    has_schema_registry: bool,
    /// Has the owners of backing topics.
    image: ArcSwap<Image>,
    denials: Denials,
}

#[derive(Debug)]
enum Mode {
    /// No authorizer is configured.
    AllowAll,
    /// Lets tests verify that every API checks authorization.
    DenyAll,
    /// The semantics of Kafka's `StandardAuthorizer`.
    Acls { config: AuthorizerConfig, index: ArcSwap<AclIndex> },
}

impl Authorizer {
    /// Allows everything.
    pub fn allow_all() -> Self {
        Self::with(Mode::AllowAll)
    }

    /// Denies everything.
    pub fn deny_all() -> Self {
        Self::with(Mode::DenyAll)
    }

    /// Authorizes by ACLs. The set is empty until [`Authorizer::follow`] is called.
    pub fn acls(config: AuthorizerConfig) -> Self {
        Self::with(Mode::Acls { config, index: ArcSwap::default() })
    }

    fn with(mode: Mode) -> Self {
        Self {
            mode,
            access_keys: None,
            has_schema_registry: false,
            version: AtomicU64::new(0),
            image: ArcSwap::default(),
            denials: Denials::default(),
        }
    }

    /// Authorizes IAM principals by their policies, regardless of ACLs and `super.users`. ACLs decide for a user
    /// without a policy. A user without an active key is denied everything.
    #[must_use]
    pub fn with_access_keys(self, access_keys: Option<Arc<AccessKeys>>) -> Self {
        Self { access_keys, ..self }
    }

    /// Exempts `_schemas` from `allow.everyone.if.no.acl.found`, because its records bypass the ACLs of subjects.
    #[must_use]
    pub fn with_schema_registry(self, has_schema_registry: bool) -> Self {
        Self { has_schema_registry, ..self }
    }

    /// Evaluates the policy of an IAM principal. `None`: ACLs decide.
    fn iam_decision(
        &self,
        subject: Subject<'_>,
        check: impl FnOnce(&AccessKeys, &str) -> IamDecision,
    ) -> Option<Decision<'static>> {
        let keys = self.access_keys.as_ref()?;
        let owner = subject.principal.as_iam()?;
        match check(keys, owner) {
            IamDecision::Open => None,
            IamDecision::NoPolicy => (!self.has_acls()).then_some(Decision::NoPolicy),
            IamDecision::NoKey => Some(Decision::NoKey),
            IamDecision::Policy(allows) => Some(Decision::Policy(allows)),
        }
    }

    /// Whether an ACL authorizer is configured.
    pub fn has_acls(&self) -> bool {
        matches!(self.mode, Mode::Acls { .. })
    }

    /// Whether it has `allow.everyone.if.no.acl.found`.
    pub fn is_open_by_default(&self) -> bool {
        matches!(&self.mode, Mode::Acls { config, .. } if config.allow_if_no_acl)
    }

    /// Replaces all ACLs, at a cost that follows the change. Calls must not overlap.
    pub fn follow(&self, acls: &AclSet) {
        if let Mode::Acls { index, .. } = &self.mode
            && let Some(updated) = index.load().updated(acls)
        {
            index.store(Arc::new(updated));
            self.version.fetch_add(1, Ordering::Release);
        }
    }

    /// Learns which topics belong to streams. Call it before any handler can see those topics.
    pub fn follow_topics(&self, image: &Arc<Image>) {
        self.image.store(image.clone());
    }

    /// A version that changes with every ACL or policy update. A request that waited after its authorization compares
    /// it to know whether to authorize again.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire) + self.access_keys.as_ref().map_or(0, |keys| keys.version())
    }

    /// Whether `subject` may perform `operation` on the resource. Writes a denial and its reason to the audit log.
    pub fn allows(&self, subject: Subject<'_>, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.decide(subject, operation, kind, name, |decision| {
            let allowed = decision.allow();
            if !allowed {
                self.report_denial(subject, operation, kind, name, decision);
            }
            allowed
        })
    }

    /// Whether `subject` may call an AWS API. A user's policy decides on `action` and the resource's `arn`. Without a
    /// policy, ACLs decide on the equivalent Kafka operation. Audits a denial.
    pub fn allows_action(
        &self,
        subject: Subject<'_>,
        action: &str,
        arn: &str,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> bool {
        match self.iam_decision(subject, |keys, user| keys.decide_action(user, action, arn)) {
            Some(decision) if decision.allow() => true,
            Some(decision) => {
                self.report_denial(subject, operation, kind, arn, decision);
                false
            }
            None => self.allows(subject, operation, kind, name),
        }
    }

    /// Whether the key file lets `subject` call an AWS API that has no equivalent ACL. Does not audit.
    pub fn would_allow_action(&self, subject: Subject<'_>, action: &str, arn: &str) -> bool {
        let decision = self.iam_decision(subject, |keys, user| keys.decide_action(user, action, arn));
        decision.map_or(matches!(self.mode, Mode::AllowAll), |decision| decision.allow())
    }

    /// Whether ACLs, and not a policy, decide for `subject`.
    pub fn uses_acls(&self, subject: Subject<'_>) -> bool {
        self.iam_decision(subject, |keys, user| keys.decide_action(user, "", "")).is_none()
    }

    /// Whether an ACL for the subject's address or network allows `ClusterAction`. Nothing else can identify a node on a
    /// listener without authentication.
    pub fn names_node_address(&self, subject: Subject<'_>) -> bool {
        let Mode::Acls { index, .. } = &self.mode else { return false };
        index.load().allows_by_address(subject, Operation::ClusterAction, ResourceKind::Cluster, CLUSTER_NAME)
    }

    /// Counts a denial, and writes it to the log and to the audit log.
    pub fn report_denial(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
        why: Decision<'_>,
    ) {
        audit::record(|| Entry {
            resource: Some(if name.starts_with("arn:") { name.to_owned() } else { format!("{kind:?}:{name}") }),
            reason: Some(format!("{operation:?}: {why}")),
            ..Entry::new(Event::Denial, subject.api, subject.host, Outcome::Denied).by(subject.principal)
        });

        if let Some(count) = self.denials.count(subject.principal) {
            tracing::info!(
                target: "millrace::audit",
                principal = %subject.principal,
                host = %subject.host,
                api = subject.api,
                ?operation,
                ?kind,
                name,
                reason = %why,
                count,
                "denied"
            );
        }
    }

    /// Denial counts by principal.
    pub fn denials(&self) -> &Denials {
        &self.denials
    }

    /// Like [`Authorizer::allows`], without auditing. For filtering a listing, or when another permission is tried
    /// next.
    pub fn would_allow(&self, subject: Subject<'_>, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.decide(subject, operation, kind, name, |decision| decision.allow())
    }

    /// Passes the decision to `consume`. The callback lets the decision borrow the matching ACL instead of copying it.
    pub fn decide<T>(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
        consume: impl FnOnce(Decision<'_>) -> T,
    ) -> T {
        let is_candidate = kind == ResourceKind::Topic && may_be_backing_topic(name);
        match is_candidate.then(|| BackingTopic::find(&self.image.load(), name)).flatten() {
            Some(backing) => self.decide_backing_topic(subject, operation, name, &backing, consume),
            None => self.decide_by_name(subject, operation, kind, name, consume),
        }
    }

    /// [`Authorizer::decide`] for the topic `name`, which belongs to a stream.
    pub fn decide_backing_topic<T>(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        name: &str,
        backing: &BackingTopic,
        consume: impl FnOnce(Decision<'_>) -> T,
    ) -> T {
        let is_data = matches!(operation, Operation::Read | Operation::Write);
        let is_description = matches!(operation, Operation::Describe | Operation::DescribeConfigs);
        // A policy protects a stream with its own service's actions, which Kafka's actions must not bypass.
        if (backing.is_private && is_data) || !(is_description || self.uses_acls(subject)) {
            return consume(Decision::BackingTopic);
        }

        // ACLs on the topic's own name can restrict access, and never extend it.
        let kind = ResourceKind::Topic;
        let is_denied =
            self.decide_by_name(subject, operation, kind, name, |found| matches!(found, Decision::Denied(_)));
        let is_open = self.decide_by_name(subject, operation, kind, &backing.owner, |found| found == Decision::Open);
        self.decide_by_name(subject, operation, kind, if is_denied || is_open { name } else { &backing.owner }, consume)
    }

    fn decide_by_name<T>(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
        consume: impl FnOnce(Decision<'_>) -> T,
    ) -> T {
        if let Some(decision) = self.iam_decision(subject, |keys, owner| keys.decide(owner, operation, kind, name)) {
            return consume(decision);
        }

        let (config, index) = match &self.mode {
            Mode::AllowAll => return consume(Decision::Unguarded),
            Mode::DenyAll => return consume(Decision::Nobody),
            Mode::Acls { config, index } => (config, index),
        };
        if config.super_users.contains(subject.principal) || subject.principal.is_in_process() {
            return consume(Decision::SuperUser);
        }

        consume(match index.load().decide(subject, operation, kind, name) {
            Decision::Uncovered if config.allow_if_no_acl => self.open_default(subject, kind, name),
            decision => decision,
        })
    }

    /// What `allow.everyone.if.no.acl.found` grants on a resource without ACLs.
    fn open_default(&self, subject: Subject<'_>, kind: ResourceKind, name: &str) -> Decision<'static> {
        let is_manager_admin = || self.access_keys.as_ref().is_some_and(|keys| keys.are_manager_admins());
        let needs_policy = subject.principal.as_iam().is_some() && !is_manager_admin();

        // A token authenticates as its owner, who may be a node or a super user.
        let is_identity = matches!(kind, ResourceKind::User | ResourceKind::DelegationToken);

        let is_registry = self.has_schema_registry && kind == ResourceKind::Topic && name == SCHEMAS;

        if needs_policy || is_identity || is_registry || is_control(kind, name) {
            Decision::NeedsAcl
        } else {
            Decision::Open
        }
    }

    /// Whether `subject` may perform `operation` on at least one resource of this type
    /// (`Authorizer.authorizeByResourceType`).
    pub fn allows_any(&self, subject: Subject<'_>, operation: Operation, kind: ResourceKind) -> bool {
        let by_acl = || match &self.mode {
            Mode::AllowAll | Mode::DenyAll => false,
            Mode::Acls { index, .. } => index.load().allows_any(subject, operation, kind),
        };
        let by_policy = |keys: &AccessKeys, owner: &str| keys.decide_any(owner, operation, kind, UNMATCHED_NAME);
        self.would_allow(subject, operation, kind, UNMATCHED_NAME)
            || self.iam_decision(subject, by_policy).map_or_else(by_acl, |decision| decision.allow())
    }

    /// Authorizes `operation` and wraps `resource` as proof. Audits a denial.
    pub fn grant<T: AsRef<str>>(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        resource: T,
    ) -> Result<Granted<T>, Denied<T>> {
        if self.allows(subject, operation, kind, resource.as_ref()) {
            Ok(Granted { value: resource, operation })
        } else {
            Err(Denied(resource))
        }
    }

    /// Like [`Authorizer::grant`], without auditing. For when another permission is tried next.
    pub fn would_grant<T: AsRef<str>>(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        resource: T,
    ) -> Option<Granted<T>> {
        let allowed = self.would_allow(subject, operation, kind, resource.as_ref());
        allowed.then_some(Granted { value: resource, operation })
    }

    /// Like [`Authorizer::grant`], but caches topic Read and Write grants, which clients need on every request.
    pub fn grant_topic<'a>(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        topic: &'a str,
        cache: &AclCache,
    ) -> Result<Granted<&'a str>, Denied<&'a str>> {
        let check = || self.grant(subject, operation, ResourceKind::Topic, topic);
        // A topic can get an owner without a change of the version.
        if !self.has_acls() || !matches!(operation, Operation::Read | Operation::Write) || may_be_backing_topic(topic) {
            return check();
        }

        let version = self.version();
        if cache.contains(version, operation, topic) {
            return Ok(Granted { value: topic, operation });
        }

        let granted = check()?;
        cache.insert(version, operation, topic);
        Ok(granted)
    }

    /// The operations that `subject` may perform on the resource, for `authorized_operations` in responses (KIP-430).
    pub fn operations(&self, subject: Subject<'_>, kind: ResourceKind, name: &str) -> OperationSet {
        kind.operations()
            .iter()
            .filter(|&&operation| self.would_allow(subject, operation, kind, name))
            .fold(OperationSet::default(), |set, &operation| set.with(operation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_metadata::acl::{Acl, Pattern, Permission};

    fn subject(principal: &Principal) -> Subject<'_> {
        Subject { principal, host: [127, 0, 0, 1].into(), api: "Test" }
    }

    #[test]
    fn grant_carries_resource_and_operation() {
        let anonymous = Principal::anonymous();
        let granted =
            Authorizer::allow_all().grant(subject(&anonymous), Operation::Read, ResourceKind::Topic, "orders").unwrap();
        assert_eq!((*granted, granted.operation()), ("orders", Operation::Read));
        let denied = Authorizer::deny_all().grant(subject(&anonymous), Operation::Read, ResourceKind::Topic, "orders");
        assert_eq!(denied, Err(Denied("orders")));
    }

    #[test]
    fn operations_use_kafkas_bits() {
        let anonymous = Principal::anonymous();
        let topic = Authorizer::allow_all().operations(subject(&anonymous), ResourceKind::Topic, "orders");
        // Apache Kafka returns this for a topic without an authorizer.
        assert_eq!(topic.bits(), 3576);
        let none = Authorizer::deny_all().operations(subject(&anonymous), ResourceKind::Topic, "orders");
        assert_eq!(none.bits(), 0);
    }

    #[test]
    fn super_users_bypass_acls_and_allow_everyone_applies_only_without_acls() {
        let (admin, alice) = (Principal::user("admin"), Principal::user("alice"));
        let acl = Acl {
            kind: ResourceKind::Topic,
            pattern: Pattern::Literal,
            name: "orders".into(),
            principal: "User:*".into(),
            host: "*".into(),
            operation: Operation::All,
            permission: Permission::Deny,
        };
        let reads = |authorizer: &Authorizer, principal: &Principal, topic: &str| {
            authorizer.allows(subject(principal), Operation::Read, ResourceKind::Topic, topic)
        };
        for open in [true, false] {
            let authorizer =
                Authorizer::acls(AuthorizerConfig { super_users: vec![admin.clone()], allow_if_no_acl: open });
            assert_eq!(reads(&authorizer, &alice, "orders"), open);
            authorizer.follow(&AclSet::from_iter([Arc::new(acl.clone())]));
            assert!(reads(&authorizer, &admin, "orders"));
            assert!(!reads(&authorizer, &alice, "orders"));
            assert_eq!(reads(&authorizer, &alice, "other"), open);
            assert_eq!(authorizer.allows_any(subject(&alice), Operation::Read, ResourceKind::Topic), open);
            assert!(authorizer.allows_any(subject(&admin), Operation::Read, ResourceKind::Topic));
        }
    }

    #[test]
    fn acl_update_invalidates_cached_grants() {
        let alice = Principal::user("alice");
        let authorizer = Authorizer::acls(AuthorizerConfig::default());
        let acl = |topic: usize| Acl {
            kind: ResourceKind::Topic,
            pattern: Pattern::Literal,
            name: format!("t{topic}"),
            principal: "User:alice".into(),
            host: "*".into(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        // More topics than the cache holds.
        let acls: AclSet = (0..20).map(|topic| Arc::new(acl(topic))).collect();
        let cache = AclCache::default();
        let allows =
            |operation, topic: &Acl| authorizer.grant_topic(subject(&alice), operation, &topic.name, &cache).is_ok();
        for _ in 0..3 {
            authorizer.follow(&acls);
            for _ in 0..3 {
                assert!(acls.iter().all(|topic| allows(Operation::Read, topic)));
                assert!(!acls.iter().any(|topic| allows(Operation::Write, topic)));
            }
            authorizer.follow(&AclSet::default());
            assert!(!acls.iter().any(|topic| allows(Operation::Read, topic)));
        }
    }
}
