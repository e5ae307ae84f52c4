//! Builds the bodies of responses.

use millrace_formats::{Checks, Effort, Style};
use serde::Serialize;

use super::request::Request;
use crate::decide::parse;
use crate::error::Result;
use crate::messages::SchemaResponse;
use crate::model::subject::{context_of, qualify};
use crate::state::{Entry, State, Version};

pub type Body = Vec<u8>;

/// The response of a change, and what must be committed before it is sent.
pub struct Change {
    pub response: Body,
    pub entries: Vec<Entry>,
}

pub fn json(value: &impl Serialize) -> Result<Body> {
    Ok(serde_json::to_vec(value).unwrap_or_default())
}

pub fn change(response: &impl Serialize, entries: Vec<Entry>) -> Result<Change> {
    Ok(Change { response: json(response)?, entries })
}

/// With the text as it is stored.
pub fn stored(version: &Version) -> SchemaResponse {
    let definition = &version.definition;
    SchemaResponse {
        subject: Some(version.subject.to_string()),
        version: Some(version.number),
        id: Some(version.id),
        guid: Some(uuid::Uuid::from_bytes(version.guid).to_string()),
        schema_type: definition.kind,
        references: definition.references.clone(),
        metadata: definition.metadata.as_deref().cloned(),
        rule_set: definition.rule_set.as_deref().cloned(),
        schema: definition.text.to_string(),
        max_id: None,
        ts: Some(version.timestamp).filter(|ms| *ms >= 0),
        deleted: version.is_deleted,
    }
}

/// Follows the parameters `format` and `referenceFormat`.
pub fn formatted(request: &Request, state: &State, version: &Version) -> Result<SchemaResponse> {
    let mut response = stored(version);
    let style = match request.text("format").map(str::to_ascii_lowercase).as_deref() {
        Some("serialized") => Some(Style::Serialized),
        Some("resolved") => Some(Style::Resolved),
        _ => None,
    };
    if matches!(style, Some(Style::Resolved)) {
        request.require_references(state, [version])?;
    }
    if let Some(style) = style {
        let schema = parse(state, &version.subject, &version.definition, Checks::Lenient, &mut Effort::default())?;
        response.schema = schema.print(style)?;
    }

    if request.text("referenceFormat") == Some("qualified") {
        for reference in &mut response.references {
            reference.subject = qualify(context_of(&version.subject), &reference.subject);
        }
    }
    Ok(response)
}
