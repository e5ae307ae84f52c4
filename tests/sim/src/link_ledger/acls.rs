//! The invariants of copied ACLs.

use std::collections::BTreeSet;

use millrace_metadata::Image;
use millrace_metadata::acl::{Acl, AclFilter, PatternFilter, Permission};

use crate::invariants::Violation;
use crate::link::acls::{USER, is_frozen, source_acls};
use crate::link::stats::{LinkCount, LinkStats};
use crate::plan::COPIES;

pub const WHOLE_RULES: &str = "a copy has the rules that its source had at one time";
pub const KEEPS_RULES: &str = "a promoted or failed copy keeps its rules";

fn rules<'a>(acls: impl Iterator<Item = &'a Acl>, topic: &str) -> BTreeSet<(String, Permission)> {
    let filter = AclFilter {
        kind: None,
        pattern: PatternFilter::Match,
        name: Some(topic.to_owned()),
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };
    acls.filter(|acl| filter.matches(acl)).map(|acl| (acl.principal.clone(), acl.permission)).collect()
}

/// For one commit of the controller.
pub fn check(was: &Image, is: &Image, stats: &mut LinkStats) -> Result<(), Violation> {
    if was.acls() == is.acls() {
        return Ok(());
    }

    for (topic, _) in COPIES {
        let [before, after] = [was, is].map(|image| rules(image.acls().iter().map(|acl| &**acl), topic));
        if is_frozen(was, topic) && is_frozen(is, topic) {
            stats.add(LinkCount::KeptRules, true);
            if before != after {
                return Err(Violation::new(KEEPS_RULES, format!("{topic} had {before:?}, and has {after:?}")));
            }
        }

        let Some((principal, _)) = after.first() else { continue };
        let source = rules(source_acls(principal[USER.len()..].parse().unwrap()).iter(), topic);
        stats.add(LinkCount::CopiedRules, true);
        if after != source {
            return Err(Violation::new(WHOLE_RULES, format!("{topic} has {after:?}, and its source had {source:?}")));
        }
    }
    Ok(())
}
