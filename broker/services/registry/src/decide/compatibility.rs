//! Compares a new schema with the versions that its subject's level selects.

use std::sync::Arc;

use millrace_formats::{Checks, SchemaError, Sides};

use super::candidate::Candidate;
use super::sources::parse;
use crate::error::Result;
use crate::model::{Definition, Level};
use crate::state::Version;

const NEW: &str = "the new schema";

/// Why the candidate cannot follow `versions`, which are sorted. Empty if it can.
pub fn reasons(candidate: &mut Candidate<'_>, versions: &[&Arc<Version>]) -> Result<Vec<String>> {
    let level = candidate.config.compatibility_level.unwrap_or_default();
    let property = candidate.config.compatibility_group.clone();
    let group = group_of(&candidate.definition, property.as_deref());

    let count = if level == Level::None {
        0
    } else if level.is_transitive() {
        usize::MAX
    } else {
        1
    };
    let in_group = versions.iter().rev().filter(|version| group_of(&version.definition, property.as_deref()) == group);
    for version in in_group.take(count) {
        let mut reasons = compare(candidate, version, level)?;
        if !reasons.is_empty() {
            reasons.push(format!("The compatibility level is {}.", level.name()));
            return Ok(reasons);
        }
    }
    Ok(Vec::new())
}

fn group_of(definition: &Definition, property: Option<&str>) -> Option<String> {
    definition.metadata.as_ref()?.properties.get(property?).cloned()
}

fn compare(candidate: &mut Candidate<'_>, version: &Version, level: Level) -> Result<Vec<String>> {
    let name = format!("version {}", version.number);
    let state = candidate.state();
    let Candidate { schema: new, effort, config, .. } = candidate;
    let old = match parse(state, &version.subject, &version.definition, Checks::Lenient, effort) {
        Ok(old) => old,
        Err(SchemaError::TooComplex) => return Err(SchemaError::TooComplex.into()),
        Err(error) => return Ok(vec![format!("{name} cannot be parsed, so delete it or use the level NONE: {error}")]),
    };

    let policy = config.compatibility_policy.unwrap_or_default();
    let mut found = Vec::new();
    if level.is_backward() {
        found.extend(new.differences(&old, Sides { reader: NEW, writer: &name }, policy, effort)?);
    }
    if level.is_forward() {
        found.extend(old.differences(new, Sides { reader: &name, writer: NEW }, policy, effort)?);
    }
    Ok(found.iter().map(ToString::to_string).collect())
}
