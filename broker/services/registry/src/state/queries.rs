//! Lookups in the state. They include soft-deleted versions unless they say otherwise.

use std::sync::Arc;

use super::records::Erased;
use super::replay::State;
use super::version::Version;
use crate::model::subject::{self, ALL_CONTEXTS, DEFAULT_CONTEXT, context_of, is_context, is_in_scope};
use crate::model::{Config, Guid, Mode};

impl State {
    /// Marks a state that may lack acknowledged records. A lookup must not fall back to another subject or context
    /// there, because the named one may have just received what it asks for.
    #[must_use]
    pub(crate) fn as_stale(&self) -> State {
        let mut state = self.clone();
        state.is_stale = true;
        state
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Sorted.
    pub fn subjects(&self) -> impl ExactSizeIterator<Item = &str> {
        self.subjects.keys().map(|subject| &**subject)
    }

    pub fn version_count(&self) -> usize {
        self.version_count
    }

    /// Oldest first.
    pub fn versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Arc<Version>> + use<'_> {
        self.subjects.get(subject).into_iter().flat_map(|versions| versions.values())
    }

    pub fn live_versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Arc<Version>> + use<'_> {
        self.versions(subject).filter(|version| version.is_live())
    }

    /// Of a subject, or of all in a context.
    pub fn versions_in<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a Arc<Version>> {
        let subjects =
            if is_context(scope) { Some(self.subjects().filter(|subject| is_in_scope(subject, scope))) } else { None };
        let single = if is_context(scope) { None } else { Some(scope) };
        subjects.into_iter().flatten().chain(single).flat_map(|subject| self.versions(subject))
    }

    pub fn version(&self, subject: &str, number: i32) -> Option<&Arc<Version>> {
        self.subjects.get(subject)?.get(&number)
    }

    /// The newest live version.
    pub fn latest(&self, subject: &str) -> Option<&Arc<Version>> {
        self.live_versions(subject).next_back()
    }

    /// The versions with this id.
    pub fn holders(&self, context: &str, id: i32) -> impl Iterator<Item = &Arc<Version>> + use<'_> {
        let index = self.contexts.get(context).map(|context| &context.by_id);
        index.into_iter().flat_map(move |index| index.range((id, i64::MIN)..=(id, i64::MAX))).map(|(_, it)| it)
    }

    /// What a lookup by id finds. It searches `subject`, then that name in the other contexts if `subject` is in the
    /// default one, and then the whole context of `subject`. Several results are from different contexts.
    ///
    /// A subject's erased id keeps the search from going on to another context, where the id means another schema.
    pub(crate) fn lookup(&self, subject: &str, id: i32) -> Vec<&Arc<Version>> {
        let (context, name) = subject::split(subject);
        if let Some(version) = self.holder_in(context, name, id) {
            return vec![version];
        }
        if self.is_stale && !name.is_empty() {
            return Vec::new();
        }

        if context == DEFAULT_CONTEXT && !name.is_empty() && !self.erased_ids.contains_key(&(id, name.to_owned())) {
            let namesakes = self.holders_named(name, id);
            // The records may be those of the erased version, even if only one other is left.
            let is_left = |(subject, erased): (&str, Erased)| {
                namesakes.iter().any(|it| *it.subject == *subject || erased.had_schema_of(it))
            };
            if !self.erasers(name, id).all(is_left) {
                return Vec::new();
            }
            if !namesakes.is_empty() {
                return namesakes;
            }
        }
        self.holders(context, id).take(1).collect()
    }

    /// Whether a subject of this name, in any context, has erased this id.
    pub(crate) fn is_erased(&self, name: &str, id: i32) -> bool {
        self.erasers(name, id).next().is_some()
    }

    /// The subjects of this name that have erased this id.
    fn erasers(&self, name: &str, id: i32) -> impl Iterator<Item = (&str, Erased)> {
        let from_id = self.erased_ids.range((id, String::new())..);
        let with_id = from_id.take_while(move |((erased_id, _), _)| *erased_id == id);
        let subjects = with_id.map(|((_, subject), erased)| (subject.as_str(), *erased));
        subjects.filter(move |(subject, _)| subject::split(subject).1 == name)
    }

    /// Whether a lookup with the version's name could find another context's schema in its place. Equal references can
    /// name other schemas there.
    pub(super) fn has_id_collision(&self, version: &Version) -> bool {
        let (context, name) = subject::split(&version.subject);
        let definition = &version.definition;

        let mut reachable = self.holders_named(name, version.id);
        reachable.extend(self.holders(DEFAULT_CONTEXT, version.id).next());
        reachable.retain(|other| context_of(&other.subject) != context);
        reachable.iter().any(|other| !other.definition.has_schema_of(definition) || !definition.references.is_empty())
    }

    /// The newest version with this id in each context's subject of this name.
    fn holders_named(&self, name: &str, id: i32) -> Vec<&Arc<Version>> {
        self.contexts().filter_map(|context| self.holder_in(context, name, id)).collect()
    }

    fn holder_in(&self, context: &str, name: &str, id: i32) -> Option<&Arc<Version>> {
        self.versions(&subject::qualify(context, name)).rev().find(|version| version.id == id)
    }

    pub fn guid_holders(&self, context: &str, guid: Guid) -> impl Iterator<Item = &Arc<Version>> + use<'_> {
        let index = self.contexts.get(context).map(|context| &context.by_guid);
        index.into_iter().flat_map(move |index| index.range((guid, i64::MIN)..=(guid, i64::MAX))).map(|(_, it)| it)
    }

    /// The versions that reference this one directly.
    pub fn referrers(&self, version: &Version) -> impl Iterator<Item = &Arc<Version>> + use<'_> {
        let first = (version.subject.to_string(), version.number, i64::MIN);
        let last = (version.subject.to_string(), version.number, i64::MAX);
        self.referrers.range(first..=last).map(|(_, referrer)| referrer)
    }

    /// Also true if a client has deleted the referenced version.
    pub(crate) fn is_referenced(&self, subject: &str, number: i32) -> bool {
        let first = (subject.to_owned(), number, i64::MIN);
        let last = (subject.to_owned(), number, i64::MAX);
        self.referrers.range(first..=last).next().is_some()
    }

    /// The default one first.
    pub fn contexts(&self) -> impl Iterator<Item = &str> {
        let listed = self.contexts.iter().filter(|(name, context)| context.is_listed && *name != DEFAULT_CONTEXT);
        [DEFAULT_CONTEXT].into_iter().chain(listed.map(|(name, _)| name.as_str()))
    }

    pub fn has_context(&self, name: &str) -> bool {
        name == DEFAULT_CONTEXT || self.contexts.get(name).is_some_and(|context| context.is_listed)
    }

    /// The highest id that the context has ever had.
    pub fn max_id(&self, context: &str) -> i32 {
        self.contexts.get(context).map_or(0, |context| context.max_id)
    }

    pub fn own_config(&self, scope: &str) -> Option<&Config> {
        self.configs.get(scope)
    }

    pub fn own_mode(&self, scope: &str) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    pub fn scopes_with_modes(&self) -> impl Iterator<Item = &str> {
        self.modes.keys().map(String::as_str)
    }

    /// With what it inherits, and always with a level.
    pub fn config(&self, scope: &str) -> Config {
        let own = self.own_config(scope).cloned().unwrap_or_default();
        let alias = own.alias.clone();
        let config = outer_scopes(scope).iter().filter_map(|outer| self.own_config(outer)).fold(own, Config::or);
        Config { alias, compatibility_level: Some(config.compatibility_level.unwrap_or_default()), ..config }
    }

    /// The mode in force.
    pub fn mode(&self, scope: &str) -> Mode {
        let outer = outer_scopes(scope).map(|outer| self.own_mode(&outer));
        let overriding = outer.into_iter().flatten().find(|mode| *mode == Mode::ReadonlyOverride);
        overriding.or(self.own_mode(scope)).or(outer[0]).or(outer[1]).unwrap_or_default()
    }

    /// The subject that a request for `subject` goes to.
    pub fn resolve_alias(&self, subject: String) -> String {
        match self.own_config(&subject).and_then(|config| config.alias.as_deref()) {
            Some(alias) if !alias.is_empty() && !is_context(&subject) => subject::qualify(context_of(&subject), alias),
            _ => subject,
        }
    }
}

/// The scopes that `scope` inherits from, the nearest first.
fn outer_scopes(scope: &str) -> [String; 2] {
    [subject::qualify(context_of(scope), ""), ALL_CONTEXTS.to_owned()]
}
