//! `/config`, `/mode` and `/contexts`.

use millrace_security::Operation;

use super::request::Request;
use super::responses::{Body, Change, change, json};
use crate::decide;
use crate::error::{Code, RegistryError, Result};
use crate::messages::{ConfigUpdate, ModeMessage};
use crate::model::subject::ALL_CONTEXTS;
use crate::model::{Config, Mode};
use crate::state::{Entry, Key, State};

/// Whether the scope has the defaults while it has no settings of its own.
fn is_top_level(scope: &str) -> bool {
    scope.is_empty() || scope == ALL_CONTEXTS
}

/// Always with a level, which clients require.
fn own_config(state: &State, scope: &str) -> Option<Config> {
    let own = state.own_config(scope).cloned().or_else(|| is_top_level(scope).then(Config::default))?;
    Some(Config { compatibility_level: state.config(scope).compatibility_level, ..own })
}

pub fn get_config(request: &Request, state: &State) -> Result<Body> {
    let scope = request.scope();
    let config = if request.flag("defaultToGlobal") { Some(state.config(&scope)) } else { own_config(state, &scope) };
    let why = || format!("Subject '{scope}' does not have subject-level compatibility configured");
    json(&config.ok_or_else(|| RegistryError::new(Code::CONFIG_NOT_FOUND, why()))?)
}

pub fn set_config(request: &Request, state: &State) -> Result<Change> {
    let (mut config, entries) = decide::set_config(state, &request.scope(), &request.json()?)?;
    let compatibility = config.compatibility_level.take().map(|level| level.name().to_owned());
    change(&ConfigUpdate { compatibility, config }, entries)
}

pub fn delete_config(request: &Request, state: &State) -> Result<Change> {
    let scope = request.scope();
    let config = own_config(state, &scope).ok_or_else(|| RegistryError::no_subject(&scope))?;
    change(&config, decide::delete_config(state, &scope)?)
}

fn own_mode(state: &State, scope: &str) -> Option<Mode> {
    state.own_mode(scope).or_else(|| is_top_level(scope).then(|| state.mode(scope)))
}

fn message(mode: Option<Mode>) -> ModeMessage {
    ModeMessage { mode: mode.map(|mode| mode.name().to_owned()) }
}

pub fn get_mode(request: &Request, state: &State) -> Result<Body> {
    let scope = request.scope();
    let mode = if request.flag("defaultToGlobal") { Some(state.mode(&scope)) } else { own_mode(state, &scope) };
    let why = || format!("Subject '{scope}' does not have subject-level mode configured");
    json(&message(Some(mode.ok_or_else(|| RegistryError::new(Code::MODE_NOT_FOUND, why()))?)))
}

pub fn set_mode(request: &Request, state: &State) -> Result<Change> {
    let name = request.json::<ModeMessage>()?.mode.unwrap_or_default();
    let Some(mode) = Mode::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(&name)) else {
        let why = format!("The mode must be one of {}.", Mode::ALL.map(Mode::name).join(", "));
        return Err(RegistryError::new(Code::INVALID_MODE, why));
    };

    // An import without force deletes the soft-deleted versions permanently.
    let scope = request.scope();
    let entries = decide::set_mode(state, &scope, mode, request.flag("force"))?;
    for entry in &entries {
        if let Entry::Tombstone(Key::Schema { subject, .. }) = entry {
            request.rights.require(Operation::Delete, subject)?;
        }
    }
    change(&message(Some(mode)), entries)
}

pub fn delete_mode(request: &Request, state: &State) -> Result<Change> {
    let scope = request.scope();
    let is_recursive = request.flag("recursive");
    let mode = own_mode(state, &scope);
    if mode.is_none() && !is_recursive {
        return Err(RegistryError::no_subject(&scope));
    }
    change(&message(mode), decide::delete_mode(state, &scope, is_recursive))
}

pub fn contexts(request: &Request, state: &State) -> Result<Body> {
    let prefix = request.text("contextPrefix").unwrap_or_default();
    json(&request.page(state.contexts().filter(|context| context.starts_with(prefix)))?)
}

pub fn delete_context(request: &Request, state: &State) -> Result<Change> {
    Ok(Change { response: Vec::new(), entries: decide::delete_context(state, &request.scope())? })
}
