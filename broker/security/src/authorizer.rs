//! The one place that decides, and the proof that it did.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use millrace_metadata::acl::{Acl, EVERYBODY, Operation, ResourceKind};

use crate::allowed::Allowed;
use crate::denials::Denials;
use crate::iam::{AccessKeys, Ruling};
use crate::index::{Index, Verdict};
use crate::operation::OperationSet;
use crate::principal::Principal;
use crate::subject::Subject;

/// A value together with the proof that an operation on it was allowed. It can
/// be made only by [`Authorizer::grant`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Granted<T> {
    value: T,
    operation: Operation,
}

impl<T> Granted<T> {
    /// The operation that was allowed.
    pub fn operation(&self) -> Operation {
        self.operation
    }

    /// The same right to what the value stands for, or is a part of.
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

/// The authorizer said no; the resource is handed back for the answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denied<T>(pub T);

/// What holds where no rule does.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// Principals that may do everything, whatever the rules say (`super.users`).
    pub super_users: Vec<Principal>,
    /// Whether everybody may use what no rule covers (`allow.everyone.if.no.acl.found`).
    pub open: bool,
}

impl Policy {
    /// Reads `super.users`: principals, separated by `;`, because names from certificates hold commas.
    ///
    /// # Errors
    /// Why they make no sense.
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

/// Stands for the names that nobody wrote a rule for: super users may use them, and everybody if the policy is open. The
/// same as in Kafka, should somebody have a rule for it.
const SOME_NAME: &str = "hardcode";

/// Decides whether a subject may do something.
///
/// Without a configured authorizer everything is allowed, as in Kafka with an
/// empty `authorizer.class.name`.
#[derive(Debug)]
pub struct Authorizer {
    rules: Rules,
    /// How often the rules changed.
    turn: AtomicU64,
    /// Stands over the rules for owners of access keys that have a policy.
    access_keys: Option<Arc<AccessKeys>>,
    denials: Denials,
}

#[derive(Debug)]
enum Rules {
    /// No authorizer is configured.
    AllowAll,
    /// Nobody may do anything: what a test uses to see that every API asks.
    DenyAll,
    /// The cluster's rules, as Kafka's `StandardAuthorizer` reads them.
    Acls { policy: Policy, index: ArcSwap<Index> },
}

/// What decides about a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grounds<'a> {
    /// No authorizer is configured: everything is allowed.
    Unguarded,
    /// One of `super.users` asks.
    SuperUser,
    /// This rule allows it, and none denies it.
    Allowed(&'a Acl),
    /// No rule covers the resource, and `allow.everyone.if.no.acl.found` is set.
    Open,
    /// This rule denies it, whatever others allow.
    Denied(&'a Acl),
    /// Rules cover the resource, and none of them allows it.
    NotAllowed,
    /// No rule covers the resource.
    Uncovered,
    /// Nobody may do anything.
    Nobody,
    /// The policy beside the access key says so.
    Policy(bool),
    /// The access key is not there any more.
    NoKey,
    /// The access key file uses policies, the user has none, and no authorizer is configured.
    NoPolicy,
}

impl Grounds<'_> {
    /// Whether that is a yes.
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

    /// Refuses everything.
    pub fn deny_all() -> Self {
        Self::with(Rules::DenyAll)
    }

    /// Decides by access rules. There are none before [`Authorizer::follow`].
    pub fn acls(policy: Policy) -> Self {
        Self::with(Rules::Acls { policy, index: ArcSwap::default() })
    }

    fn with(rules: Rules) -> Self {
        Self { rules, access_keys: None, turn: AtomicU64::new(0), denials: Denials::default() }
    }

    /// Lets the policies of these owners of access keys decide what they may do, whatever the rules and `super.users` say.
    /// ACLs decide for a user without a policy. A user without a key may do nothing.
    #[must_use]
    pub fn with_access_keys(self, access_keys: Option<Arc<AccessKeys>>) -> Self {
        Self { access_keys, ..self }
    }

    /// Asks the policy of an owner of access keys. `None`: the rules decide.
    fn policy(&self, subject: Subject<'_>, ask: impl FnOnce(&AccessKeys, &str) -> Ruling) -> Option<Grounds<'static>> {
        let (keys, owner) = (self.access_keys.as_ref()?, subject.principal.as_iam()?);
        match ask(keys, owner) {
            Ruling::Open => None,
            Ruling::NoPolicy => (!self.has_rules()).then_some(Grounds::NoPolicy),
            Ruling::Gone => Some(Grounds::NoKey),
            Ruling::Policy(allows) => Some(Grounds::Policy(allows)),
        }
    }

    /// Whether there are access rules at all.
    pub fn has_rules(&self) -> bool {
        matches!(self.rules, Rules::Acls { .. })
    }

    /// Decides by these rules from now on.
    pub fn follow<'a>(&self, acls: impl IntoIterator<Item = &'a Arc<Acl>>) {
        if let Rules::Acls { index, .. } = &self.rules {
            index.store(Arc::new(Index::new(acls)));
            self.turn.fetch_add(1, Ordering::Release);
        }
    }

    /// Another number after each change of the rules or policies: who decided, and then waited, sees whether to decide again.
    pub fn turn(&self) -> u64 {
        self.turn.load(Ordering::Acquire) + self.access_keys.as_ref().map_or(0, |keys| keys.turn())
    }

    /// Whether `subject` may do `operation` on the resource. A no goes to the audit log, with its reason.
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

    /// How often each principal was refused something.
    pub fn denials(&self) -> &Denials {
        &self.denials
    }

    /// As [`Authorizer::allows`], where a no is no event: it leaves something out of a list, or another right is asked
    /// for next.
    pub fn would_allow(&self, subject: Subject<'_>, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.decide(subject, operation, kind, name, |grounds| grounds.allow())
    }

    /// Decides, and tells `hear` on what grounds. A rule is told where it stands, so that nothing is copied.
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

    /// Whether `subject` may do `operation` on some resource of this kind, whatever its name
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

    /// Hands out `resource` with the proof that `operation` on it is allowed.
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

    /// As [`Authorizer::grant`], where a no is no event: another right is asked for next.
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

    /// As [`Authorizer::grant`]. Clients read and write the same topics again and again, of which `before` remembers some.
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

    /// Every operation that `subject` may do on the resource, for answers that
    /// list them (KIP-430).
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
        // What Apache Kafka answers for a topic without an authorizer.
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
        // More than are kept.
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
