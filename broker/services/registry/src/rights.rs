//! Authorizes a caller's operations on subjects.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

use millrace_metadata::names::SUBJECT_PREFIX;
use millrace_security::{Authorizer, CLUSTER_NAME, Decision, Operation, Principal, ResourceKind, Subject};

use crate::error::{Code, RegistryError, Result};
use crate::model::subject::{DEFAULT_CONTEXT, context_of, split};
use crate::state::{State, Version};

/// The referring versions that one check visits.
const MAX_REFERRERS: usize = 10_000;

#[derive(Debug, Clone)]
pub struct Caller {
    pub principal: Principal,
    pub address: IpAddr,
}

pub struct Rights {
    pub authorizer: Arc<Authorizer>,
    pub caller: Caller,
    /// For the audit log.
    pub action: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Allowed,
    Denied,
    /// No ACL names the resource, and that allows everyone.
    Open,
    Undecided,
}

impl Rights {
    fn subject(&self) -> Subject<'_> {
        Subject { principal: &self.caller.principal, host: self.caller.address.to_canonical(), api: self.action }
    }

    fn verdict(&self, operation: Operation, topic: &str) -> Verdict {
        self.authorizer.decide(self.subject(), operation, ResourceKind::Topic, topic, |decision| match decision {
            Decision::Open => Verdict::Open,
            Decision::Denied(_) => Verdict::Denied,
            other if other.allow() => Verdict::Allowed,
            _ => Verdict::Undecided,
        })
    }

    /// For the subject, and for its topic if it has one.
    fn verdicts(&self, operation: Operation, subject: &str) -> [Verdict; 2] {
        let own = self.verdict(operation, &format!("{SUBJECT_PREFIX}{subject}"));
        match topic_of(subject) {
            Some(topic) => [own, self.verdict(operation, topic)],
            None => [own, own],
        }
    }

    /// The ACLs of the subject and of its topic both count, and a denial by either takes precedence. Only a subject that
    /// neither protects is open.
    pub fn allows(&self, operation: Operation, subject: &str) -> bool {
        if self.lacks_shadowed(operation, subject).is_some() {
            return false;
        }

        let verdicts = self.verdicts(operation, subject);
        !verdicts.contains(&Verdict::Denied) && (verdicts.contains(&Verdict::Allowed) || verdicts == [Verdict::Open; 2])
    }

    /// A lookup of a subject also finds its name in other contexts. So a subject there needs the rights of that name too,
    /// if it has no ACLs, or if a change would affect a topic. Returns that name if the caller lacks the right.
    fn lacks_shadowed<'a>(&self, operation: Operation, subject: &'a str) -> Option<&'a str> {
        let (context, name) = split(subject);
        if context == DEFAULT_CONTEXT || context_of(name) != DEFAULT_CONTEXT || self.allows(operation, name) {
            return None;
        }

        let is_change = !matches!(operation, Operation::Describe | Operation::DescribeConfigs);
        let is_open = self.verdicts(operation, subject) == [Verdict::Open; 2];
        (is_open || (is_change && topic_of(name).is_some())).then_some(name)
    }

    /// Whether an ACL denies reading the subject, even through a reference.
    pub fn denies(&self, subject: &str) -> bool {
        self.verdicts(Operation::Describe, subject).contains(&Verdict::Denied)
            || self.lacks_shadowed(Operation::Describe, subject).is_some_and(|name| self.denies(name))
    }

    pub fn require(&self, operation: Operation, subject: &str) -> Result<()> {
        if self.allows(operation, subject) { Ok(()) } else { Err(self.deny(operation, subject)) }
    }

    /// Writes the denial to the audit log too.
    pub fn deny(&self, operation: Operation, subject: &str) -> RegistryError {
        let subject = self.lacks_shadowed(operation, subject).unwrap_or(subject);
        let resource = format!("{SUBJECT_PREFIX}{subject}");
        self.authorizer.report_denial(self.subject(), operation, ResourceKind::Topic, &resource, Decision::NotAllowed);

        let topics = topic_of(subject).map_or_else(|| resource.clone(), |topic| format!("{topic} or {resource}"));
        RegistryError::new(
            Code::DENIED,
            format!("{} needs {operation:?} on the topic {topics}.", self.caller.principal),
        )
    }

    /// For a request by id. The message does not name the subject.
    pub fn deny_schema(&self, version: &Version) -> RegistryError {
        let why = format!("{} needs Describe on a subject that has this schema.", self.caller.principal);
        RegistryError { message: why, ..self.deny(Operation::Describe, &version.subject) }
    }

    pub fn require_on_cluster(&self, operation: Operation) -> Result<()> {
        if self.authorizer.allows(self.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME) {
            return Ok(());
        }
        Err(RegistryError::new(Code::DENIED, format!("{} needs {operation:?} on the cluster.", self.caller.principal)))
    }

    /// Whoever may read a schema may read those that it references, because it cannot be parsed without them. An ACL
    /// that denies the referenced subject or its topic still applies.
    pub fn may_read(&self, state: &State, version: &Version) -> bool {
        if self.allows(Operation::Describe, &version.subject) {
            return true;
        }
        if self.denies(&version.subject) {
            return false;
        }

        let mut seen = HashSet::new();
        let mut pending: Vec<_> = state.referrers(version).take(MAX_REFERRERS).collect();
        for _ in 0..MAX_REFERRERS {
            let Some(referrer) = pending.pop() else { break };
            if !seen.insert(Arc::as_ptr(referrer)) {
                continue;
            }
            if self.allows(Operation::Describe, &referrer.subject) {
                return true;
            }
            pending.extend(state.referrers(referrer).take(MAX_REFERRERS - pending.len()));
        }
        false
    }
}

/// The topic that serializers derive this subject from by default.
fn topic_of(subject: &str) -> Option<&str> {
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
    topic.filter(|_| context_of(subject) == DEFAULT_CONTEXT)
}
