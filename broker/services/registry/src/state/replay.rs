//! Applies the records of `_schemas`, without validating them.

use std::sync::Arc;

use millrace_records::OwnedRecord;
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use super::records::{
    Entry, Erased, FIXED_IDS_KEY, Key, Record, decode_erased_id, decode_removal, erased_id_record, removal_key,
};
use super::version::Version;
use crate::model::subject::{self, context_of};
use crate::model::{Config, Guid, Mode};

/// A higher id counts only in its own context, so that one import cannot use up the ids of the others.
pub(super) const MAX_SHARED_ID: i32 = 2_000_000_000;

/// New ids are above it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IdFloor {
    /// For every context.
    pub shared: i32,
    /// Only for a context whose next id is above 2 billion.
    pub unshared: i32,
}

/// A clone shares all its parts, so a request works on one without a lock.
#[derive(Debug, Clone, Default)]
pub struct State {
    /// No subject is empty.
    pub(super) subjects: Map<Arc<str>, Map<i32, Arc<Version>>>,
    pub(super) contexts: Map<String, Context>,
    /// By the referenced subject and version, and then by the offset of the referring version.
    pub(super) referrers: Map<(String, i32, i64), Arc<Version>>,
    pub(super) configs: Map<String, Config>,
    pub(super) modes: Map<String, Mode>,
    /// The keys that other registries have written in another spelling. Each needs its own tombstone.
    spellings: Map<Key, Vec<Box<[u8]>>>,
    /// Of the last applied record that had one.
    last_seq: Option<i64>,
    /// Whether [`FIXED_IDS_KEY`] has been applied.
    pub(super) has_fixed_ids: bool,
    /// Of the last applied record.
    last_offset: i64,
    pub(super) version_count: usize,
    /// The subjects and versions that the registry must write again. Compaction could otherwise change the state.
    pub(super) conflicts: Set<(String, i32)>,
    /// The ids and subjects of permanently deleted versions whose id another context had too.
    pub(super) erased_ids: Map<(i32, String), Erased>,
    /// The subjects, versions and ids of those that a client's record has deleted. Each is also a conflict, whose repair
    /// stores the erased id.
    unstored_erasures: Set<(String, i32, i32)>,
    /// The highest id up to [`MAX_SHARED_ID`] that any context has had.
    pub(super) max_shared_id: i32,
    pub(super) id_floor: IdFloor,
    /// See [`State::as_stale`].
    pub(super) is_stale: bool,
}

/// The indexes have the offset of each version last.
#[derive(Debug, Clone, Default)]
pub(super) struct Context {
    pub is_listed: bool,
    pub max_id: i32,
    pub by_id: Map<(i32, i64), Arc<Version>>,
    pub by_guid: Map<(Guid, i64), Arc<Version>>,
}

impl State {
    /// Skips a record that it cannot read.
    pub fn apply(&mut self, record: &OwnedRecord) {
        let raw_key = record.key.as_deref().unwrap_or_default();
        self.has_fixed_ids |= raw_key == FIXED_IDS_KEY;
        self.last_offset = record.offset;

        let value = record.value.as_deref().filter(|value| !value.is_empty());
        let Some((key, seq)) = Key::decode(raw_key) else {
            return self.apply_noop(raw_key, value);
        };
        self.track_spelling(&key, raw_key, value.is_some());

        // Of the Redpanda brokers that write with the same `seq`, the first wins. Its record is at that offset, unless
        // the topic is a copy.
        if let Some(seq) = seq.filter(|_| value.is_some()) {
            if seq != record.offset && self.last_seq >= Some(seq) {
                return;
            }
            self.last_seq = Some(seq);
        }

        let overwritten = match &key {
            Key::Schema { subject, version } if self.has_fixed_ids && self.version(subject, *version).is_some() => {
                Some((subject.clone(), *version))
            }
            _ => None,
        };
        let entry = Entry::decode(key, value);
        if let Some(name) = overwritten.filter(|_| !matches!(entry, Some(Entry::Schema(_)))) {
            self.conflicts.insert_mut(name);
        }

        match entry {
            Some(Entry::Schema(version)) => {
                let version = Version { offset: record.offset, timestamp: record.timestamp, ..*version };
                if self.has_fixed_ids {
                    self.add_with_fixed_ids(version);
                } else {
                    self.add_version(version, seq);
                }
            }
            Some(entry) => self.apply_entry(entry),
            None => tracing::warn!(offset = record.offset, "skipped a record of _schemas that cannot be read"),
        }
    }

    fn apply_noop(&mut self, raw_key: &[u8], value: Option<&[u8]>) {
        if let Some(removed) = decode_removal(raw_key) {
            self.remove(&removed.0, removed.1);
            for id in Vec::from_iter(self.unstored_ids(&removed.0, removed.1)) {
                self.unstored_erasures.remove_mut(&(removed.0.clone(), removed.1, id));
            }
            self.conflicts.remove_mut(&removed);
        } else if let Some(erased) = decode_erased_id(raw_key) {
            if let Some(value) = value {
                self.erased_ids.insert_mut(erased, Erased::decode(value));
            } else {
                self.erased_ids.remove_mut(&erased);
            }
        }
    }

    /// The records that store `entries`.
    pub fn encode(&self, entries: &[Entry]) -> Vec<Record> {
        let mut records = Vec::new();
        for entry in entries {
            let key = entry.key();
            let value = entry.encode_value();
            if let Entry::Tombstone(Key::Schema { subject, version }) = entry {
                for id in self.unstored_ids(subject, *version) {
                    let erased = self.erased_ids.get(&(id, subject.clone()));
                    records.extend(erased.map(|erased| erased_id_record(id, subject, *erased)));
                }
                if let Some(deleted) = self.version(subject, *version)
                    && let Some(erased) = self.erasure_of(deleted)
                {
                    records.push(erased_id_record(deleted.id, subject, erased));
                }
                if self.has_fixed_ids {
                    records.push((removal_key(subject, *version, self.last_offset), None));
                }
            }

            let spellings = self.spellings.get(&key).filter(|_| value.is_none());
            records.extend(spellings.into_iter().flatten().map(|spelling| (spelling.to_vec(), None)));
            records.push((key.encode(), value));
        }
        records
    }

    fn unstored_ids(&self, subject: &str, number: i32) -> impl Iterator<Item = i32> + use<'_> {
        let ids = (subject.to_owned(), number, i32::MIN)..=(subject.to_owned(), number, i32::MAX);
        self.unstored_erasures.range(ids).map(|(_, _, id)| *id)
    }

    /// What must remain of the id if this version is deleted permanently.
    fn erasure_of(&self, version: &Version) -> Option<Erased> {
        match self.erased_ids.get(&(version.id, version.subject.to_string())) {
            Some(earlier) => Some(earlier.merge(Erased::of(version))),
            None => self.has_id_collision(version).then(|| Erased::of(version)),
        }
    }

    /// Applies a permanent deletion. The registry's own have stored the erased id before.
    fn erase(&mut self, subject: &str, number: i32) {
        if let Some(version) = self.version(subject, number).cloned()
            && let Some(erased) = self.erasure_of(&version)
            && self.erased_ids.get(&(version.id, subject.to_owned())) != Some(&erased)
        {
            self.erased_ids.insert_mut((version.id, subject.to_owned()), erased);
            self.unstored_erasures.insert_mut((subject.to_owned(), number, version.id));
            self.conflicts.insert_mut((subject.to_owned(), number));
        }

        self.remove(subject, number);
    }

    fn track_spelling(&mut self, key: &Key, raw: &[u8], has_value: bool) {
        if key.encode() == raw {
            return;
        }

        let mut spellings = self.spellings.get(key).cloned().unwrap_or_default();
        spellings.retain(|spelling| **spelling != *raw);
        if has_value {
            spellings.push(raw.into());
        }

        if spellings.is_empty() {
            self.spellings.remove_mut(key);
        } else {
            self.spellings.insert_mut(key.clone(), spellings);
        }
    }

    fn apply_entry(&mut self, entry: Entry) {
        match entry {
            Entry::Config { scope, config } => self.configs.insert_mut(scope, *config),
            Entry::Mode { scope, mode } => self.modes.insert_mut(scope, mode),
            Entry::Context { context } => self.update_context(&context, |context| context.is_listed = true),
            Entry::MaxId { context, id } => self.raise_max_id(&context, id),
            Entry::DeleteSubject { subject, version } => {
                let live = self.versions(&subject).filter(|it| it.number <= version && it.is_live());
                for deleted in live.map(|it| it.deleted()).collect::<Vec<_>>() {
                    self.insert(deleted);
                }
            }
            Entry::ClearSubject { scope } => {
                for version in self.versions_in(&scope).filter(|it| it.is_deleted).cloned().collect::<Vec<_>>() {
                    self.erase(&version.subject, version.number);
                }
            }
            Entry::Tombstone(Key::Schema { subject, version }) => self.erase(&subject, version),
            Entry::Tombstone(Key::Config { scope }) => _ = self.configs.remove_mut(&scope),
            Entry::Tombstone(Key::Mode { scope }) => _ = self.modes.remove_mut(&scope),
            Entry::Tombstone(Key::Context { context }) => self.update_context(&context, |it| it.is_listed = false),
            Entry::Tombstone(Key::DeleteSubject { .. } | Key::ClearSubject { .. } | Key::MaxId { .. })
            | Entry::Schema(_) => {}
        }
    }

    /// An id keeps its text. Confluent's registry skips a later record that would change it. Among Redpanda's, the
    /// earlier one is a lost write that the rule for `seq` has not recognized.
    fn add_version(&mut self, version: Version, seq: Option<i64>) {
        let conflict = self
            .holders(context_of(&version.subject), version.id)
            .find(|other| other.subject != version.subject || other.number != version.number);

        if let Some(other) = conflict.filter(|other| other.definition.text != version.definition.text).cloned() {
            if seq.is_none() {
                return self.skip(&version);
            }
            self.remove(&other.subject, other.number);
            self.conflicts.insert_mut((other.subject.to_string(), other.number));
        }
        self.insert(version);
    }

    /// An id keeps its schema, and a version its id.
    fn add_with_fixed_ids(&mut self, version: Version) {
        let replaced = self.version(&version.subject, version.number);
        let is_conflict = match replaced.or_else(|| self.holders(context_of(&version.subject), version.id).next()) {
            Some(holder) => holder.id != version.id || !holder.definition.has_schema_of(&version.definition),
            None => false,
        };
        if !is_conflict {
            return self.insert(version);
        }

        // A registry may print the text anew when it deletes the version.
        if let Some(holder) = replaced.filter(|holder| version.is_deleted && holder.id == version.id) {
            self.insert(holder.deleted());
        }
        self.skip(&version);
    }

    fn skip(&mut self, version: &Version) {
        tracing::warn!(
            offset = version.offset,
            id = version.id,
            "skipped a record of _schemas that would change an id"
        );
        self.conflicts.insert_mut((version.subject.to_string(), version.number));
    }

    fn insert(&mut self, mut version: Version) {
        if let Some(sibling) = self.versions(&version.subject).next() {
            version.subject = sibling.subject.clone();
        }
        let version = Arc::new(version);
        self.remove(&version.subject, version.number);

        if !self.subjects.contains_key(&version.subject) {
            self.subjects.insert_mut(version.subject.clone(), Map::default());
        }
        if let Some(versions) = self.subjects.get_mut(&version.subject) {
            versions.insert_mut(version.number, version.clone());
        }

        self.version_count += 1;
        self.raise_max_id(context_of(&version.subject), version.id);
        self.update_context(context_of(&version.subject), |context| {
            context.is_listed = true;
            context.by_id.insert_mut((version.id, version.offset), version.clone());
            context.by_guid.insert_mut((version.guid, version.offset), version.clone());
        });
        for key in referrer_keys(&version) {
            self.referrers.insert_mut(key, version.clone());
        }
    }

    fn remove(&mut self, subject: &str, number: i32) {
        let Some(version) = self.version(subject, number).cloned() else { return };
        if let Some(versions) = self.subjects.get_mut(subject) {
            versions.remove_mut(&number);
            if versions.is_empty() {
                self.subjects.remove_mut(subject);
            }
        }

        self.version_count -= 1;
        self.update_context(context_of(subject), |context| {
            context.by_id.remove_mut(&(version.id, version.offset));
            context.by_guid.remove_mut(&(version.guid, version.offset));
        });
        for key in referrer_keys(&version) {
            self.referrers.remove_mut(&key);
        }
    }

    fn raise_max_id(&mut self, name: &str, id: i32) {
        self.update_context(name, |context| context.max_id = context.max_id.max(id));
        if id <= MAX_SHARED_ID {
            self.max_shared_id = self.max_shared_id.max(id);
        }
    }

    fn update_context(&mut self, name: &str, update: impl FnOnce(&mut Context)) {
        if !self.contexts.contains_key(name) {
            self.contexts.insert_mut(name.to_owned(), Context::default());
        }
        if let Some(context) = self.contexts.get_mut(name) {
            update(context);
        }
    }
}

fn referrer_keys(version: &Version) -> impl Iterator<Item = (String, i32, i64)> {
    let references = version.definition.references.iter();
    references.map(|to| (subject::qualify(context_of(&version.subject), &to.subject), to.version, version.offset))
}
