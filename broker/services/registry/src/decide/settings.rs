//! Changes the config and the mode of a subject or a context.

use std::collections::BTreeSet;

use super::erase::{erase, require_unreferenced};
use crate::error::{Code, RegistryError, Result};
use crate::messages::ConfigUpdate;
use crate::model::subject::{self, ALL_CONTEXTS, is_context, is_in_scope};
use crate::model::{Config, Level, Mode};
use crate::state::{Entry, Key, State, Version};

pub fn require_writable(state: &State, scope: &str) -> Result<()> {
    if matches!(state.mode(scope), Mode::Readonly | Mode::ReadonlyOverride) {
        return Err(RegistryError::not_permitted(format!(
            "{} is in read-only mode; set the mode READWRITE.",
            describe(scope)
        )));
    }
    Ok(())
}

fn describe(scope: &str) -> String {
    if is_context(scope) {
        format!("The context '{}'", subject::context_of(scope))
    } else {
        format!("Subject '{scope}'")
    }
}

/// Members that the update lacks stay. Returns the new config too.
///
/// # Errors
/// The update is invalid, or the scope is read-only.
pub fn set_config(state: &State, scope: &str, update: &ConfigUpdate) -> Result<(Config, Vec<Entry>)> {
    subject::check_scope(scope)?;
    let mut config = update.config.clone();
    if let Some(name) = &update.compatibility {
        let why = format!("The compatibility level must be one of {}.", Level::ALL.map(Level::name).join(", "));
        config.compatibility_level = Some(Level::named(name).ok_or(RegistryError::new(Code::INVALID_LEVEL, why))?);
    }
    if config.validate_fields == Some(true) || config.validate_rules == Some(true) {
        return Err(RegistryError::not_permitted("validateFields and validateRules are not supported; omit them."));
    }
    require_writable(state, scope)?;

    let old = state.own_config(scope);
    let mut config = config.or(old.unwrap_or(&Config::default()));
    config.alias.take_if(|alias| alias.is_empty());
    config.compatibility_group.take_if(|group| group.is_empty());

    let entry =
        (old != Some(&config)).then(|| Entry::Config { scope: scope.to_owned(), config: Box::new(config.clone()) });
    Ok((config, entry.into_iter().collect()))
}

/// # Errors
/// The scope is read-only.
pub fn delete_config(state: &State, scope: &str) -> Result<Vec<Entry>> {
    require_writable(state, scope)?;
    Ok(state.own_config(scope).map(|_| Entry::Tombstone(Key::Config { scope: scope.to_owned() })).into_iter().collect())
}

/// Unless it is forced, [`Mode::Import`] needs a scope without live versions, and erases the soft-deleted ones
/// of the subjects that get this mode.
///
/// # Errors
/// The scope has a live version, or one that another scope references.
pub fn set_mode(state: &State, scope: &str, mode: Mode, is_forced: bool) -> Result<Vec<Entry>> {
    subject::check_scope(scope)?;
    let mut entries = Vec::new();

    if mode == Mode::Import && state.mode(scope) != Mode::Import && !is_forced {
        let mut versions: Vec<_> = state.versions_in(scope).collect();
        if versions.iter().any(|version| version.is_live()) {
            let why = format!("{} has schemas; to import beside them, set force=true.", describe(scope));
            return Err(RegistryError::not_permitted(why));
        }

        versions.retain(|version| follows_mode(state, &version.subject, scope));
        let erased: BTreeSet<&str> = versions.iter().map(|version| &*version.subject).collect();
        require_unreferenced(state, &versions, |referrer: &Version| !erased.contains(&*referrer.subject))?;
        entries = erase(state, &versions);
    }

    entries.extend((state.own_mode(scope) != Some(mode)).then(|| Entry::Mode { scope: scope.to_owned(), mode }));
    Ok(entries)
}

/// Whether the mode of `scope` is in force for this subject of it.
fn follows_mode(state: &State, subject: &str, scope: &str) -> bool {
    let scopes = [subject, &subject::qualify(subject::context_of(subject), ""), ALL_CONTEXTS].map(str::to_owned);
    let others = |outer: &&String| *outer != scope;
    let mut nearer = scopes.iter().take_while(others);
    let mut outer = scopes[1..].iter().filter(others);

    nearer.all(|it| state.own_mode(it).is_none()) && outer.all(|it| state.own_mode(it) != Some(Mode::ReadonlyOverride))
}

/// A recursive deletion includes the subjects of a context.
pub fn delete_mode(state: &State, scope: &str, is_recursive: bool) -> Vec<Entry> {
    let scopes = state.scopes_with_modes().filter(|it| *it == scope || (is_recursive && is_in_scope(it, scope)));
    scopes.map(|scope| Entry::Tombstone(Key::Mode { scope: scope.to_owned() })).collect()
}
