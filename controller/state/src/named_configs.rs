//! Creates, revises and deletes named configurations, and records which revision each broker runs.

use millrace_metadata::config::revision;
use millrace_metadata::features::require_configurations;
use millrace_metadata::limits::{
    CONFIGURATIONS_MAX, DESCRIPTION_BYTES_MAX, REVISIONS_BYTES_MAX, REVISIONS_MAX, TOPIC_NAME_MAX,
};
use millrace_metadata::named_config::{ConfigurationCommand, NewRevision, Revision, RevisionId, RevisionReport};
use millrace_metadata::operation::OperationKind;
use millrace_metadata::{ApiError, ErrorCode, Image, Record};

use crate::validation::{invalid_request, limit_reached};
use crate::{Cx, Draft};

pub(crate) fn decide(draft: &mut Draft, command: &ConfigurationCommand, cx: &Cx<'_>) -> Result<i32, ApiError> {
    require_configurations(draft.image())?;
    match command {
        ConfigurationCommand::Create { name, description, properties } => {
            check_name(name)?;
            let known = draft.image().configurations();
            if known.revisions(name).is_some() {
                return Err(invalid_request(format!("Configuration '{name}' already exists; revise it.")));
            }
            if known.len() >= CONFIGURATIONS_MAX {
                return Err(limit_reached(format!("The limit of {CONFIGURATIONS_MAX} configurations is reached.")));
            }
            let id = RevisionId { configuration: name.clone(), number: 1 };
            add(draft, id, description, properties, cx.wall_ms)
        }
        ConfigurationCommand::Revise { name, description, properties } => {
            let revisions = draft.image().configurations().revisions(name).ok_or_else(|| not_found(name))?;
            if revisions.len() >= REVISIONS_MAX {
                let why = format!(
                    "'{name}' has reached the limit of {REVISIONS_MAX} revisions; create another configuration."
                );
                return Err(limit_reached(why));
            }
            let number = revisions.last_key_value().map_or(1, |(last, _)| last.saturating_add(1));
            let id = RevisionId { configuration: name.clone(), number };
            add(draft, id, description, properties, cx.wall_ms)
        }
        ConfigurationCommand::Delete { name } => delete(draft, name).map(|()| 0),
        ConfigurationCommand::Report(report) => record_report(draft, report).map(|()| 0),
    }
}

fn not_found(name: &str) -> ApiError {
    ApiError::new(ErrorCode::ResourceNotFound, format!("There is no configuration '{name}'."))
}

/// Allows only the characters of topic names, so that `name:number` is unambiguous.
fn check_name(name: &str) -> Result<(), ApiError> {
    let has_valid_chars = name.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-'));
    if name.is_empty() || name.len() > TOPIC_NAME_MAX || !has_valid_chars {
        return Err(invalid_request(format!(
            "'{name}' is not a valid configuration name: use 1 to {TOPIC_NAME_MAX} ASCII letters, digits, '.', '_' and '-'."
        )));
    }
    Ok(())
}

fn add(
    draft: &mut Draft,
    id: RevisionId,
    description: &str,
    properties: &str,
    created_ms: i64,
) -> Result<i32, ApiError> {
    revision::check(properties)?;
    if description.len() > DESCRIPTION_BYTES_MAX {
        return Err(invalid_request(format!("A description is limited to {DESCRIPTION_BYTES_MAX} bytes.")));
    }

    let all = draft.image().configurations().iter().flat_map(|(_, revisions)| revisions.values());
    let bytes: usize = all.map(|revision| revision.properties.len()).sum();
    if bytes + properties.len() > REVISIONS_BYTES_MAX {
        return Err(limit_reached(format!(
            "All revisions together are limited to {REVISIONS_BYTES_MAX} bytes; delete a configuration."
        )));
    }

    let number = id.number;
    let revision = Revision { created_ms, description: description.to_owned(), properties: properties.to_owned() };
    draft.push(Record::Revision(Box::new(NewRevision { id, revision })));
    Ok(number)
}

fn delete(draft: &mut Draft, name: &str) -> Result<(), ApiError> {
    let image = draft.image();
    image.configurations().revisions(name).ok_or_else(|| not_found(name))?;
    if let Some(why) = in_use(image, name) {
        return Err(invalid_request(format!("'{name}' cannot be deleted: {why}.")));
    }
    draft.push(Record::RemoveConfiguration { name: name.to_owned() });
    Ok(())
}

fn in_use(image: &Image, name: &str) -> Option<String> {
    if image.configurations().applied().current.as_ref().is_some_and(|id| id.configuration == name) {
        return Some("one of its revisions is applied".to_owned());
    }
    let unfinished = image.operations().iter().filter(|operation| !operation.state.is_finished());
    let mut applies =
        unfinished.filter(|o| matches!(&o.kind, OperationKind::Apply { to: Some(id) } if id.configuration == name));
    applies.next().map(|operation| format!("operation {} applies it", operation.id))
}

fn record_report(draft: &mut Draft, report: &RevisionReport) -> Result<(), ApiError> {
    draft.broker_at(report.broker, report.broker_epoch)?;
    let mut report = report.clone();
    if let Some((_, why)) = &mut report.rejected {
        why.truncate(why.floor_char_boundary(DESCRIPTION_BYTES_MAX));
    }
    if draft.image().configurations().report(report.broker).is_none_or(|known| **known != report) {
        draft.push(Record::RevisionReport(Box::new(report)));
    }
    Ok(())
}
