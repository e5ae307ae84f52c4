//! Checks ACLs, super users and IAM policies. Every authorization goes through [`Authorizer`].

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use millrace_metadata::acl::{Acl, EVERYBODY, Operation, ResourceKind};

use super::cache::Allowed;
use super::denials::Denials;
use super::index::{Index, Verdict};
use super::operation_set::OperationSet;
use super::subject::Subject;
use crate::iam::{AccessKeys, Ruling};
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
pub struct Policy {
    /// Principals that bypass ACLs (`super.users`).
    pub super_users: Vec<Principal>,
    /// Allows access to resources without any ACL (`allow.everyone.if.no.acl.found`).
    pub open: bool,
}

impl Policy {
    /// Parses `super.users`. The separator is `;`, because distinguished names contain commas.
    ///
    /// # Errors
    /// An entry is the wildcard principal or has no principal type.
    pub fn new(super_users: &str, open: bool) -> Result<Policy, String> {
        let mut users = Vec::new();
        for name in super_users.split(';').map(str::trim).filter(|name| !name.is_empty()) {
            if name == EVERYBODY {
                let why = "would let everybody do everything; name them one by one";
                return Err(format!("super.users={super_users}: {name} {why}"));
            }
            if !name.contains(':') {
                return Err(format!("super.users={super_users}: {name} is not a principal; write it as User:{name}"));
            }
            users.push(Principal::read(name));
        }
        Ok(Policy { super_users: users, open })
    }
}

/// Kafka's placeholder for a resource name without ACLs. Super users may access it, and so may everyone under
/// `allow.everyone.if.no.acl.found`. The same name gives the same result as Kafka if an ACL does match it.
const SOME_NAME: &str = "hardcode";

/// Authorizes operations on resources.
///
/// Without a configured authorizer everything is allowed, as in Kafka with an
/// empty `authorizer.class.name`.
#[derive(Debug)]
pub struct Authorizer {
    rules: Rules,
    /// Incremented by each ACL update.
    turn: AtomicU64,
    /// IAM policies, which take precedence over ACLs.
    access_keys: Option<Arc<AccessKeys>>,
    denials: Denials,
}

#[derive(Debug)]
enum Rules {
    /// No authorizer is configured.
    AllowAll,
    /// Lets tests verify that every API checks authorization.
    DenyAll,
    /// The semantics of Kafka's `StandardAuthorizer`.
    Acls { policy: Policy, index: ArcSwap<Index> },
}

/// The result of an authorization, with its reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grounds<'a> {
    /// No authorizer is configured: everything is allowed.
    Unguarded,
    /// The principal is in `super.users`.
    SuperUser,
    /// This ACL allows the operation, and none denies it.
    Allowed(&'a Acl),
    /// No ACL matches the resource, and `allow.everyone.if.no.acl.found` is set.
    Open,
    /// This ACL denies the operation, which overrides any allowing ACL.
    Denied(&'a Acl),
    /// ACLs match the resource, but none allows the operation.
    NotAllowed,
    /// No ACL matches the resource.
    Uncovered,
    /// The authorizer is [`Authorizer::deny_all`].
    Nobody,
    /// The user's IAM policy allows or denies the operation.
    Policy(bool),
    /// The user has no active access key any more.
    NoKey,
    /// The access key file uses policies, the user has none, and no authorizer is configured.
    NoPolicy,
}

impl Grounds<'_> {
    /// Whether the operation is allowed.
    pub fn allow(&self) -> bool {
        match self {
            Grounds::Unguarded | Grounds::SuperUser | Grounds::Allowed(_) | Grounds::Open => true,
            Grounds::Denied(_)
            | Grounds::NotAllowed
            | Grounds::Uncovered
            | Grounds::Nobody
            | Grounds::NoKey
            | Grounds::NoPolicy => false,
            Grounds::Policy(allows) => *allows,
        }
    }
}

impl fmt::Display for Grounds<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Grounds::Unguarded => f.write_str("no authorizer is configured"),
            Grounds::SuperUser => f.write_str("super.users names the principal"),
            Grounds::Allowed(acl) | Grounds::Denied(acl) => write!(
                f,
                "rule {:?} {:?} for {} from {} on {:?} {:?} {}",
                acl.permission, acl.operation, acl.principal, acl.host, acl.pattern, acl.kind, acl.name
            ),
            Grounds::Open => f.write_str("no rule covers the resource, and allow.everyone.if.no.acl.found is set"),
            Grounds::NotAllowed => f.write_str("no rule allows it"),
            Grounds::Uncovered => f.write_str("no rule covers the resource"),
            Grounds::Nobody => f.write_str("nobody may"),
            Grounds::Policy(true) => f.write_str("the policy beside the access key allows it"),
            Grounds::Policy(false) => f.write_str("the policy beside the access key does not allow it"),
            Grounds::NoPolicy => f.write_str("the user has no IAM policy, and no authorizer is configured"),
            Grounds::NoKey => f.write_str("the access key is not there any more"),
        }
    }
}

impl Authorizer {
    /// Allows everything.
    pub fn allow_all() -> Self {
        Self::with(Rules::AllowAll)
    }

    /// Denies everything.
    pub fn deny_all() -> Self {
        Self::with(Rules::DenyAll)
    }

    /// Authorizes by ACLs. The set is empty until [`Authorizer::follow`] is called.
    pub fn acls(policy: Policy) -> Self {
        Self::with(Rules::Acls { policy, index: ArcSwap::default() })
    }

    fn with(rules: Rules) -> Self {
        Self { rules, access_keys: None, turn: AtomicU64::new(0), denials: Denials::default() }
    }

    /// Authorizes IAM principals by their policies, regardless of ACLs and `super.users`. ACLs decide for a user
    /// without a policy. A user without an active key is denied everything.
    #[must_use]
    pub fn with_access_keys(self, access_keys: Option<Arc<AccessKeys>>) -> Self {
        Self { access_keys, ..self }
    }

    /// Evaluates the policy of an IAM principal. `None`: ACLs decide.
    fn policy(&self, subject: Subject<'_>, ask: impl FnOnce(&AccessKeys, &str) -> Ruling) -> Option<Grounds<'static>> {
        let (keys, owner) = (self.access_keys.as_ref()?, subject.principal.as_iam()?);
        match ask(keys, owner) {
            Ruling::Open => None,
            Ruling::NoPolicy => (!self.has_rules()).then_some(Grounds::NoPolicy),
            Ruling::Gone => Some(Grounds::NoKey),
            Ruling::Policy(allows) => Some(Grounds::Policy(allows)),
        }
    }

    /// Whether an ACL authorizer is configured.
    pub fn has_rules(&self) -> bool {
        matches!(self.rules, Rules::Acls { .. })
    }

    /// Replaces all ACLs.
    pub fn follow<'a>(&self, acls: impl IntoIterator<Item = &'a Arc<Acl>>) {
        if let Rules::Acls { index, .. } = &self.rules {
            index.store(Arc::new(Index::new(acls)));
            self.turn.fetch_add(1, Ordering::Release);
        }
    }

    /// A version that changes with every ACL or policy update. A request that waited after its authorization compares
    /// it to know whether to authorize again.
    pub fn turn(&self) -> u64 {
        self.turn.load(Ordering::Acquire) + self.access_keys.as_ref().map_or(0, |keys| keys.turn())
    }

    /// Whether `subject` may perform `operation` on the resource. Writes a denial and its reason to the audit log.
    pub fn allows(&self, subject: Subject<'_>, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.decide(subject, operation, kind, name, |grounds| {
            let allowed = grounds.allow();
            if !allowed && let Some(count) = self.denials.count(subject.principal) {
                tracing::info!(
                    target: "millrace::audit",
                    principal = %subject.principal,
                    host = %subject.host,
                    api = subject.api,
                    ?operation,
                    ?kind,
                    name,
                    reason = %grounds,
                    count,
                    "denied"
                );
            }
            allowed
        })
    }

    /// Denial counts by principal.
    pub fn denials(&self) -> &Denials {
        &self.denials
    }

    /// Like [`Authorizer::allows`], without auditing. For filtering a listing, or when another permission is tried
    /// next.
    pub fn would_allow(&self, subject: Subject<'_>, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.decide(subject, operation, kind, name, |grounds| grounds.allow())
    }

    /// Passes the decision to `consume`. The callback lets the decision borrow the matching ACL instead of copying it.
    pub fn decide<T>(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
        hear: impl FnOnce(Grounds<'_>) -> T,
    ) -> T {
        if let Some(decided) = self.policy(subject, |keys, owner| keys.decide(owner, operation, kind, name)) {
            return hear(decided);
        }
        let (policy, index) = match &self.rules {
            Rules::AllowAll => return hear(Grounds::Unguarded),
            Rules::DenyAll => return hear(Grounds::Nobody),
            Rules::Acls { policy, index } => (policy, index),
        };
        if policy.super_users.contains(subject.principal) {
            return hear(Grounds::SuperUser);
        }
        hear(match index.load().decide(subject, operation, kind, name) {
            Verdict::Allowed(acl) => Grounds::Allowed(acl),
            Verdict::Uncovered if policy.open => Grounds::Open,
            Verdict::Uncovered => Grounds::Uncovered,
            Verdict::NotAllowed => Grounds::NotAllowed,
            Verdict::Denied(acl) => Grounds::Denied(acl),
        })
    }

    /// Whether `subject` may perform `operation` on at least one resource of this type
    /// (`Authorizer.authorizeByResourceType`).
    pub fn allows_any(&self, subject: Subject<'_>, operation: Operation, kind: ResourceKind) -> bool {
        let by_rule = || match &self.rules {
            Rules::AllowAll | Rules::DenyAll => false,
            Rules::Acls { index, .. } => index.load().allows_any(subject, operation, kind),
        };
        let by_policy = |keys: &AccessKeys, owner: &str| keys.decide_any(owner, operation, kind, SOME_NAME);
        self.would_allow(subject, operation, kind, SOME_NAME)
            || self.policy(subject, by_policy).map_or_else(by_rule, |grounds| grounds.allow())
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
        before: &Allowed,
    ) -> Result<Granted<&'a str>, Denied<&'a str>> {
        let ask = || self.grant(subject, operation, ResourceKind::Topic, topic);
        if !self.has_rules() || !matches!(operation, Operation::Read | Operation::Write) {
            return ask();
        }
        let turn = self.turn();
        if before.has(turn, operation, topic) {
            return Ok(Granted { value: topic, operation });
        }
        let granted = ask()?;
        before.keep(turn, operation, topic);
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
    use millrace_metadata::acl::{Pattern, Permission};

    fn subject(principal: &Principal) -> Subject<'_> {
        Subject { principal, host: [127, 0, 0, 1].into(), api: "Test" }
    }

    #[test]
    fn a_grant_carries_what_was_asked() {
        let nobody = Principal::anonymous();
        let granted =
            Authorizer::allow_all().grant(subject(&nobody), Operation::Read, ResourceKind::Topic, "orders").unwrap();
        assert_eq!((*granted, granted.operation()), ("orders", Operation::Read));
        let denied = Authorizer::deny_all().grant(subject(&nobody), Operation::Read, ResourceKind::Topic, "orders");
        assert_eq!(denied, Err(Denied("orders")));
    }

    #[test]
    fn operations_use_kafkas_bits() {
        let nobody = Principal::anonymous();
        let topic = Authorizer::allow_all().operations(subject(&nobody), ResourceKind::Topic, "orders");
        // Apache Kafka returns this for a topic without an authorizer.
        assert_eq!(topic.bits(), 3576);
        let none = Authorizer::deny_all().operations(subject(&nobody), ResourceKind::Topic, "orders");
        assert_eq!(none.bits(), 0);
    }

    #[test]
    fn super_users_stand_over_the_rules_and_open_resources_are_those_without_any() {
        let (admin, alice) = (Principal::user("admin"), Principal::user("alice"));
        let rule = Acl {
            kind: ResourceKind::Topic,
            pattern: Pattern::Literal,
            name: "orders".into(),
            principal: "User:*".into(),
            host: "*".into(),
            operation: Operation::All,
            permission: Permission::Deny,
        };
        let reads = |authorizer: &Authorizer, who: &Principal, topic: &str| {
            authorizer.allows(subject(who), Operation::Read, ResourceKind::Topic, topic)
        };
        for open in [true, false] {
            let authorizer = Authorizer::acls(Policy { super_users: vec![admin.clone()], open });
            assert_eq!(reads(&authorizer, &alice, "orders"), open);
            authorizer.follow(&[Arc::new(rule.clone())]);
            assert!(reads(&authorizer, &admin, "orders"));
            assert!(!reads(&authorizer, &alice, "orders"));
            assert_eq!(reads(&authorizer, &alice, "other"), open);
            assert_eq!(authorizer.allows_any(subject(&alice), Operation::Read, ResourceKind::Topic), open);
            assert!(authorizer.allows_any(subject(&admin), Operation::Read, ResourceKind::Topic));
        }
    }

    #[test]
    fn what_was_allowed_before_ends_with_the_rule() {
        let alice = Principal::user("alice");
        let authorizer = Authorizer::acls(Policy::default());
        let rule = |topic: usize| Acl {
            kind: ResourceKind::Topic,
            pattern: Pattern::Literal,
            name: format!("t{topic}"),
            principal: "User:alice".into(),
            host: "*".into(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        // More topics than the cache holds.
        let rules: Vec<_> = (0..20).map(|topic| Arc::new(rule(topic))).collect();
        let before = Allowed::default();
        let may =
            |operation, topic: &Acl| authorizer.grant_topic(subject(&alice), operation, &topic.name, &before).is_ok();
        for _ in 0..3 {
            authorizer.follow(&rules);
            for _ in 0..3 {
                assert!(rules.iter().all(|topic| may(Operation::Read, topic)));
                assert!(!rules.iter().any(|topic| may(Operation::Write, topic)));
            }
            authorizer.follow(&[]);
            assert!(!rules.iter().any(|topic| may(Operation::Read, topic)));
        }
    }
}
