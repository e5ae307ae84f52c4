//! Indexes ACLs by resource, so that a check visits only the ACLs that match its resource.

use std::collections::HashMap;
use std::ops::Bound;
use std::sync::Arc;

use millrace_metadata::AclSet;
use millrace_metadata::acl::{Acl, Operation, Pattern, Permission, ResourceKind, WILDCARD};
use rpds::{HashTrieMapSync, RedBlackTreeMapSync};

use super::decision::Decision;
use super::matcher::AclMatcher;
use super::subject::Subject;

/// The ACLs of one resource pattern, sorted; never empty.
type Matchers = Vec<Arc<AclMatcher>>;

/// ACLs by resource type and name. Clones share all data, so an update copies only the patterns that it changes.
#[derive(Debug, Clone, Default)]
pub(crate) struct AclIndex {
    acls: AclSet,
    kinds: HashMap<ResourceKind, ByName>,
}

#[derive(Debug, Clone, Default)]
struct ByName {
    literal: HashTrieMapSync<Box<str>, Matchers>,
    prefixed: RedBlackTreeMapSync<Box<str>, Matchers>,
}

impl AclIndex {
    /// The index of `acls`; `None` if it is this one.
    pub fn updated(&self, acls: &AclSet) -> Option<AclIndex> {
        let (added, removed) = acls.diff(&self.acls);
        if added.is_empty() && removed.is_empty() {
            return None;
        }
        let mut index = AclIndex { acls: acls.clone(), kinds: self.kinds.clone() };
        let mut toggled = [added, removed].concat();
        toggled.sort();
        for of_pattern in toggled.chunk_by(|a, b| (a.kind, a.pattern, &a.name) == (b.kind, b.pattern, &b.name)) {
            index.kinds.entry(of_pattern[0].kind).or_default().toggle(of_pattern, acls);
        }
        Some(index)
    }

    /// A Deny overrides every Allow (`StandardAuthorizerData.authorize`). Of several allowing ACLs, returns the first.
    pub fn decide<'a>(
        &'a self,
        subject: Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &'a str,
    ) -> Decision<'a> {
        let Some(names) = self.kinds.get(&kind) else {
            return Decision::Uncovered;
        };

        let mut decision = Decision::Uncovered;
        for matcher in names.matching(name).flatten() {
            if decision == Decision::Uncovered {
                decision = Decision::NotAllowed;
            }
            if matcher.matches_operation(operation) && matcher.matches_subject(subject) {
                match matcher.acl.permission {
                    Permission::Deny => return Decision::Denied(&matcher.acl),
                    Permission::Allow if matches!(decision, Decision::Allowed(_)) => {}
                    Permission::Allow => decision = Decision::Allowed(&matcher.acl),
                }
            }
        }

        decision
    }

    /// Whether an ACL with a host other than `*` allows the operation. It ignores Deny.
    pub fn allows_by_address(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> bool {
        let Some(names) = self.kinds.get(&kind) else { return false };
        names.matching(name).flatten().any(|matcher| {
            let is_specific = matcher.acl.permission == Permission::Allow && matcher.acl.host != WILDCARD;
            is_specific && matcher.matches_operation(operation) && matcher.matches_subject(subject)
        })
    }

    /// Whether the operation is allowed on at least one resource of this type (`Authorizer.authorizeByResourceType`):
    /// some ACL allows it, and no Deny covers that ACL's whole pattern.
    pub fn allows_any(&self, subject: Subject<'_>, operation: Operation, kind: ResourceKind) -> bool {
        let Some(names) = self.kinds.get(&kind) else {
            return false;
        };

        let applies = |matcher: &AclMatcher, permission| {
            let matches_operation = [operation, Operation::All].contains(&matcher.acl.operation);
            matcher.acl.permission == permission && matches_operation && matcher.matches_subject(subject)
        };
        let denied =
            |matchers: Option<&Matchers>| matchers.is_some_and(|r| r.iter().any(|r| applies(r, Permission::Deny)));
        if denied(names.literal.get(WILDCARD)) {
            return false;
        }

        let all = names.literal.values().chain(names.prefixed.values()).flatten();
        all.filter(|matcher| applies(matcher, Permission::Allow)).any(|matcher| {
            let Acl { pattern, name, .. } = &*matcher.acl;
            let everything = *pattern == Pattern::Literal && name == WILDCARD;
            let itself = *pattern == Pattern::Literal && denied(names.literal.get(name.as_str()));
            everything || !(itself || names.prefixes(name).any(|matchers| denied(Some(matchers))))
        })
    }
}

impl ByName {
    /// Adds those of `toggled` that `acls` has, and removes the others. They are sorted and have one resource pattern.
    fn toggle(&mut self, toggled: &[&Arc<Acl>], acls: &AclSet) {
        let pattern = toggled[0].pattern;
        let name = toggled[0].name.as_str();
        let before = if pattern == Pattern::Literal { self.literal.get(name) } else { self.prefixed.get(name) };
        let kept = before.into_iter().flatten().filter(|matcher| toggled.binary_search(&&matcher.acl).is_err());
        let added =
            toggled.iter().filter(|acl| acls.contains(acl)).map(|acl| Arc::new(AclMatcher::new(Arc::clone(acl))));
        let mut matchers: Matchers = kept.cloned().chain(added).collect();
        matchers.sort_by(|a, b| a.acl.cmp(&b.acl));
        match (pattern, matchers.is_empty()) {
            (Pattern::Literal, false) => self.literal.insert_mut(name.into(), matchers),
            (Pattern::Literal, true) => _ = self.literal.remove_mut(name),
            (Pattern::Prefixed, false) => self.prefixed.insert_mut(name.into(), matchers),
            (Pattern::Prefixed, true) => _ = self.prefixed.remove_mut(name),
        }
    }

    /// Literal, wildcard and prefixed ACLs that match `name`.
    fn matching<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Matchers> {
        let all = self.literal.get(WILDCARD).filter(|_| name != WILDCARD);
        self.literal.get(name).into_iter().chain(all).chain(self.prefixes(name))
    }

    /// Prefixed ACLs that match `name`, longest first. Takes one lookup per match, plus at most one per character.
    fn prefixes<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Matchers> {
        let mut left = Some(name);
        std::iter::from_fn(move || {
            loop {
                let bounds = (Bound::Unbounded, Bound::Included(left?));
                let (prefix, matchers) = self.prefixed.range::<str, _>(bounds).next_back()?;
                let common = common_prefix_len(name, prefix);
                if common == prefix.len() {
                    left = prefix.char_indices().next_back().map(|(last, _)| &name[..last]);
                    return Some(matchers);
                }
                // A longer prefix of `name` would sort after the entry just found, so none exists.
                left = Some(&name[..common]);
            }
        })
    }
}

/// Length in bytes of the common prefix, ending at a character boundary.
fn common_prefix_len(a: &str, b: &str) -> usize {
    let same = a.char_indices().zip(b.chars()).take_while(|((_, a), b)| a == b);
    same.last().map_or(0, |((at, ch), _)| at + ch.len_utf8())
}

#[cfg(test)]
#[path = "index_tests.rs"]
mod tests;
