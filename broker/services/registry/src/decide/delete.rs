//! Deletes versions, subjects and contexts.

use std::sync::Arc;

use super::erase::{erase, require_unreferenced};
use super::settings::require_writable;
use crate::error::{Code, RegistryError, Result};
use crate::model::subject::context_of;
use crate::state::{Entry, Key, State, Version};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion {
    /// The schema stays readable by its id.
    Soft,
    /// Only after a soft deletion.
    Permanent,
}

/// # Errors
/// The version is referenced, its subject is read-only, or the deletions are out of order.
pub fn delete_version(state: &State, version: &Arc<Version>, deletion: Deletion) -> Result<Vec<Entry>> {
    let Version { subject, number, .. } = &**version;
    match deletion {
        Deletion::Soft if version.is_deleted => {
            let why =
                format!("Version {number} of '{subject}' is soft-deleted; set permanent=true to delete it for good.");
            return Err(RegistryError::new(Code::VERSION_SOFT_DELETED, why));
        }
        Deletion::Permanent if version.is_live() => {
            let why = format!("Version {number} of '{subject}' must be soft-deleted first; omit permanent=true.");
            return Err(RegistryError::new(Code::VERSION_NOT_SOFT_DELETED, why));
        }
        Deletion::Soft | Deletion::Permanent => require_writable(state, subject)?,
    }

    require_unreferenced(state, &[version], |referrer| referrer.is_live() || deletion == Deletion::Permanent)?;
    if deletion == Deletion::Soft {
        return Ok(vec![Entry::Schema(Box::new(version.deleted()))]);
    }

    let mut entries = erase(state, &[version]);
    if state.versions(subject).nth(1).is_none() {
        entries.extend(erase_settings(state, subject));
    }
    Ok(entries)
}

/// Returns the numbers of the deleted versions too.
///
/// # Errors
/// As for [`delete_version`], or the subject does not exist.
pub fn delete_subject(state: &State, subject: &str, deletion: Deletion) -> Result<(Vec<i32>, Vec<Entry>)> {
    let last = state.versions(subject).next_back().ok_or_else(|| RegistryError::no_subject(subject))?;
    let versions: Vec<_> = match (deletion, state.latest(subject)) {
        (Deletion::Soft, Some(_)) => state.live_versions(subject).collect(),
        (Deletion::Permanent, None) => state.versions(subject).collect(),
        (Deletion::Soft, None) => {
            let why = format!("Subject '{subject}' is soft-deleted; set permanent=true to delete it for good.");
            return Err(RegistryError::new(Code::SUBJECT_SOFT_DELETED, why));
        }
        (Deletion::Permanent, Some(_)) => {
            let why = format!("Subject '{subject}' must be soft-deleted first; omit permanent=true.");
            return Err(RegistryError::new(Code::SUBJECT_NOT_SOFT_DELETED, why));
        }
    };

    require_writable(state, subject)?;
    require_unreferenced(state, &versions, |referrer| {
        *referrer.subject != *subject && (referrer.is_live() || deletion == Deletion::Permanent)
    })?;

    let entries = match deletion {
        // It covers the versions that are deleted already, because compaction drops the subject's earlier such record.
        Deletion::Soft => vec![Entry::DeleteSubject { subject: subject.to_owned(), version: last.number }],
        Deletion::Permanent => erase(state, &versions).into_iter().chain(erase_settings(state, subject)).collect(),
    };
    Ok((versions.iter().map(|version| version.number).collect(), entries))
}

fn erase_settings(state: &State, subject: &str) -> impl Iterator<Item = Entry> {
    let config = state.own_config(subject).map(|_| Key::Config { scope: subject.to_owned() });
    let mode = state.own_mode(subject).map(|_| Key::Mode { scope: subject.to_owned() });
    config.into_iter().chain(mode).map(Entry::Tombstone)
}

/// # Errors
/// The context has a version.
pub fn delete_context(state: &State, scope: &str) -> Result<Vec<Entry>> {
    let context = context_of(scope);
    if state.versions_in(scope).next().is_some() {
        let why = format!("The context {context} is not empty; delete its subjects permanently first.");
        return Err(RegistryError::new(Code::CONTEXT_NOT_EMPTY, why));
    }

    let is_listed = !scope.is_empty() && state.has_context(context);
    if !is_listed {
        return Ok(Vec::new());
    }
    Ok(vec![Entry::Tombstone(Key::Context { context: context.to_owned() })])
}
