//! All ACLs of a cluster.

use std::ops::Bound;
use std::sync::Arc;

use crate::acl::{Acl, AclFilter, Operation, Pattern, PatternFilter, Permission};
use crate::tracked_map::TrackedMap;

/// A sorted set of ACLs. Clones share all data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclSet(TrackedMap<Arc<Acl>, ()>);

impl AclSet {
    pub fn len(&self) -> usize {
        self.0.size()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        self.0.contains_key(acl)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        self.0.keys()
    }

    pub fn insert(&mut self, acl: Arc<Acl>) {
        if !self.contains(&acl) {
            self.0.insert(acl, ());
        }
    }

    pub fn remove(&mut self, acl: &Acl) {
        self.0.remove(acl);
    }

    /// The ACLs that `filter` matches, sorted. A filter for one resource visits only that resource's ACLs.
    pub fn matching(&self, filter: &AclFilter) -> Vec<&Arc<Acl>> {
        let Some((kind, name)) =
            filter.kind.zip(filter.name.as_ref()).filter(|_| filter.pattern != PatternFilter::Match)
        else {
            return self.iter().filter(|acl| filter.matches(acl)).collect();
        };

        let mut found = Vec::new();
        for pattern in [Pattern::Literal, Pattern::Prefixed] {
            let principal = String::new();
            let host = String::new();
            let operation = Operation::All;
            let permission = Permission::Deny;
            let lowest = Acl { kind, pattern, name: name.clone(), principal, host, operation, permission };
            let later = self.0.range::<Acl, _>((Bound::Included(lowest), Bound::Unbounded)).map(|(acl, ())| acl);
            found.extend(
                later
                    .take_while(|acl| (acl.kind, acl.pattern, &acl.name) == (kind, pattern, name))
                    .filter(|acl| filter.matches(acl)),
            );
        }

        found
    }

    /// The ACLs that only `self` has, and those that only `old` has.
    pub fn diff<'a>(&'a self, old: &'a AclSet) -> (Vec<&'a Arc<Acl>>, Vec<&'a Arc<Acl>>) {
        let written = self.0.written_since(&old.0).into_iter();
        written.filter(|acl| self.contains(acl) != old.contains(acl)).partition(|acl| self.contains(acl))
    }
}

impl FromIterator<Arc<Acl>> for AclSet {
    fn from_iter<I: IntoIterator<Item = Arc<Acl>>>(acls: I) -> AclSet {
        let mut set = AclSet::default();
        for acl in acls {
            set.insert(acl);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::ResourceKind;

    #[test]
    fn a_lookup_finds_what_a_scan_finds() {
        let mut set = AclSet::default();
        for n in 0..64 {
            set.insert(Arc::new(Acl {
                kind: [ResourceKind::Topic, ResourceKind::Group][n % 2],
                pattern: [Pattern::Literal, Pattern::Prefixed][n / 2 % 2],
                name: ["*", "a", "ab", "b"][n / 4 % 4].to_owned(),
                principal: ["", "User:a"][n / 16 % 2].to_owned(),
                host: String::new(),
                operation: Operation::All,
                permission: [Permission::Deny, Permission::Allow][n / 32],
            }));
        }
        let only = [Pattern::Literal, Pattern::Prefixed].map(PatternFilter::Only);
        for pattern in [PatternFilter::Any, PatternFilter::Match, only[0], only[1]] {
            for name in [None, Some("a"), Some("ab"), Some("c")] {
                let (kind, name) = (Some(ResourceKind::Topic), name.map(str::to_owned));
                let filter =
                    AclFilter { kind, pattern, name, principal: None, host: None, operation: None, permission: None };
                assert_eq!(set.matching(&filter), Vec::from_iter(set.iter().filter(|acl| filter.matches(acl))));
            }
        }
    }
}
