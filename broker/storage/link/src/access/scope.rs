//! The ACLs of the source that a link selects.

use std::collections::BTreeSet;

use millrace_metadata::acl::{Acl, Operation, Permission, ResourceKind};
use millrace_metadata::link::Link;
use millrace_metadata::names::{SCHEMAS, SUBJECT_PREFIX};
use millrace_metadata::{Image, TopicImage};

use super::patterns::{covers, is_topic_grant, names_one, share_principal, subjects_of};
use crate::settings::LinkSettings;

pub(crate) struct AclScope<'a> {
    pub image: &'a Image,
    /// `None` before its creation.
    pub link: Option<&'a Link>,
    pub settings: &'a LinkSettings,
    /// This cluster's `allow.everyone.if.no.acl.found`.
    pub allows_everyone: bool,
}

impl AclScope<'_> {
    /// Returns the selected ACLs and the others. A denial that limits a selected grant is selected too.
    pub fn select(&self, source: &[Acl]) -> (Vec<Acl>, Vec<Acl>) {
        let patterns: Vec<&Acl> = source
            .iter()
            .filter(|acl| {
                is_topic_grant(acl) && (!names_one(acl) || (acl.name.starts_with(SUBJECT_PREFIX) && self.contains(acl)))
            })
            .collect();
        // An operator excludes a group that already runs here, and it still needs its grants.
        let owned = self.link.iter().flat_map(|link| &link.acls);
        let of_groups: BTreeSet<&Acl> = owned.filter(|acl| acl.kind == ResourceKind::Group).collect();

        source.iter().cloned().partition(|acl| {
            self.contains(acl) || of_groups.contains(acl) || patterns.iter().any(|grant| limits(acl, grant))
        })
    }

    /// Rights on the cluster stay behind, so that the source's administrators and brokers do not control this one.
    fn contains(&self, acl: &Acl) -> bool {
        let is_denial = acl.permission == Permission::Deny;

        match acl.kind {
            ResourceKind::Topic if names_one(acl) => {
                let topic = if acl.name.starts_with(SUBJECT_PREFIX) && !is_denial { SCHEMAS } else { &acl.name };
                match self.image.topic(topic) {
                    Some(topic) => self.owns(topic),
                    None => is_denial || self.settings.selects_topic(topic),
                }
            }
            ResourceKind::Group if names_one(acl) => is_denial || self.settings.selects_group(&acl.name),
            ResourceKind::Topic | ResourceKind::Group | ResourceKind::TransactionalId => true,
            // As the first ACL of an open cluster, it would lock out its brokers and administrators.
            ResourceKind::Cluster => acl.operation == Operation::IdempotentWrite && !self.allows_everyone,
            ResourceKind::DelegationToken | ResourceKind::User => false,
        }
    }

    /// Whether a grant on topics is a pattern, or names one of the link's.
    pub fn opens_copy(&self, grant: &Acl) -> bool {
        let topic = if grant.name.starts_with(SUBJECT_PREFIX) { SCHEMAS } else { &grant.name };
        !names_one(grant)
            || self
                .image
                .topic(topic)
                .and_then(|topic| topic.copy.as_ref())
                .zip(self.link)
                .is_some_and(|(copy, link)| copy.link == link.id)
    }

    fn owns(&self, topic: &TopicImage) -> bool {
        self.link.is_some_and(|link| {
            topic.copy.as_ref().is_some_and(|copy| copy.link == link.id) || link.has_deleted(&topic.name)
        })
    }
}

fn limits(acl: &Acl, grant: &Acl) -> bool {
    acl.kind == ResourceKind::Topic
        && acl.permission == Permission::Deny
        && share_principal(acl, grant)
        && (covers(grant, &acl.name) || subjects_of(&acl.name).iter().any(|subject| covers(grant, subject)))
}

#[cfg(test)]
mod tests {
    use millrace_metadata::acl::{Pattern, WILDCARD};

    use super::*;

    #[test]
    fn grants_follow_the_patterns_and_denials_do_not() {
        use Operation::{All, IdempotentWrite, Read};
        use Pattern::{Literal, Prefixed};
        use Permission::{Allow, Deny};
        use ResourceKind::{Cluster, Group, Topic, TransactionalId};

        let cases = [
            (Topic, Literal, "orders", Read, Allow, true),
            (Topic, Literal, "other", Read, Allow, false),
            (Topic, Literal, "other", Read, Deny, true),
            (Topic, Literal, WILDCARD, Read, Allow, true),
            (Topic, Prefixed, "o", Read, Allow, true),
            (Group, Literal, "billing", Read, Allow, true),
            (Group, Literal, "orders", Read, Allow, false),
            (Group, Literal, "orders", Read, Deny, true),
            (TransactionalId, Literal, "other", All, Allow, true),
            (Cluster, Literal, "kafka-cluster", IdempotentWrite, Allow, true),
            (Cluster, Literal, "kafka-cluster", All, Allow, false),
        ];
        let values = [("topics", "orders"), ("groups", "billing")].map(|(key, value)| (key.into(), value.into()));
        let settings = LinkSettings::parse(&values.into()).unwrap();
        let scope = AclScope { image: &Image::default(), link: None, settings: &settings, allows_everyone: false };

        for (kind, pattern, name, operation, permission, is_copied) in cases {
            let principal = "User:alice".to_owned();
            let acl = Acl { kind, pattern, name: name.into(), principal, host: WILDCARD.into(), operation, permission };
            assert_eq!(scope.contains(&acl), is_copied, "{acl:?}");
        }
    }
}
