//! What deletions share: the check for references, and the records of a permanent one.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::error::{Code, RegistryError, Result};
use crate::model::subject::context_of;
use crate::state::{Entry, Key, State, Version};

/// Fails if a version for which `counts` holds references one of `versions`. The message names only its id, because the
/// caller may have no right to its subject.
pub fn require_unreferenced(
    state: &State,
    versions: &[&Arc<Version>],
    counts: impl Fn(&Version) -> bool,
) -> Result<()> {
    for version in versions {
        if let Some(referrer) = state.referrers(version).find(|referrer| counts(referrer)) {
            let Version { subject, number, .. } = &***version;
            let why = format!(
                "The schema with id {} references version {number} of '{subject}'; delete it first.",
                referrer.id
            );
            return Err(RegistryError::new(Code::REFERENCED, why));
        }
    }
    Ok(())
}

/// The highest id is stored too, because compaction will remove the last record that has it.
pub fn erase(state: &State, versions: &[&Arc<Version>]) -> Vec<Entry> {
    let contexts: BTreeSet<&str> = versions.iter().map(|version| context_of(&version.subject)).collect();
    let max_ids = contexts.into_iter().map(|name| Entry::MaxId { context: name.to_owned(), id: state.max_id(name) });
    let keys = versions.iter().map(|it| Key::Schema { subject: it.subject.to_string(), version: it.number });
    max_ids.chain(keys.map(Entry::Tombstone)).collect()
}
