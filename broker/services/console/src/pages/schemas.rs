//! The subjects of this broker's schema registry: their versions and their compatibility levels.

use std::time::Duration;

use millrace_admin::error::Error;
use millrace_registry::client::{Client, Line, compare, readable};
use millrace_registry::decide::Deletion;
use millrace_registry::messages::{SchemaRequest, SchemaResponse};
use millrace_registry::model::Level;
use serde::Serialize;

use crate::context::Cx;
use crate::params::invalid;
use crate::reply::Reply;
use crate::table::Table;

/// A topic's page does not wait longer for the links to its subjects.
const LINK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Serialize)]
struct SubjectRow {
    name: String,
    format: &'static str,
    version: Option<i32>,
    id: Option<i32>,
}

#[derive(Serialize)]
struct SubjectsPage {
    is_served: bool,
    table: Table<SubjectRow>,
}

#[derive(Serialize)]
struct SubjectPage {
    schema: SchemaResponse,
    text: String,
    level: &'static str,
    levels: [&'static str; Level::ALL.len()],
    versions: Vec<i32>,
    /// From the version in the field `from`.
    changes: Option<Vec<Line>>,
}

fn registry(cx: &Cx<'_>) -> Result<Client, Error> {
    let missing = || Error::failed("This broker serves no schema registry.", "Set `schema.registry.listeners`.");
    cx.host.own_registry(&cx.session.principal, cx.address).ok_or_else(missing)
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let registry = registry(cx).ok();
    let latest = match &registry {
        Some(registry) => registry.latest_versions().await?,
        None => Vec::new(),
    };

    let rows = latest.into_iter().map(|it| SubjectRow {
        name: it.subject.unwrap_or_default(),
        format: it.schema_type.label(),
        version: it.version,
        id: it.id,
    });
    let table = Table::new(rows.collect(), cx.params, "name")?;
    Reply::page("schemas.html", SubjectsPage { is_served: registry.is_some(), table })
}

pub async fn show(cx: &Cx<'_>) -> Result<Reply, Error> {
    let registry = registry(cx)?;
    let subject = cx.params.required("name")?;
    let schema = registry.version(subject, cx.params.number("version")?).await?;
    let changes = match cx.params.number("from")? {
        Some(from) => Some(compare(&registry.version(subject, Some(from)).await?, &schema)),
        None => None,
    };

    let page = SubjectPage {
        text: readable(&schema),
        level: registry.level(subject).await?.name(),
        levels: Level::ALL.map(Level::name),
        versions: registry.versions(subject, false).await?,
        schema,
        changes,
    };
    Reply::page("schema.html", page)
}

/// With the field `check`, it changes nothing. With `references_of`, the schema has the references of that version.
pub async fn register(cx: &Cx<'_>) -> Result<Reply, Error> {
    let registry = registry(cx)?;
    let subject = cx.params.required("name")?;
    let references = match cx.params.number("references_of")? {
        Some(version) => registry.version(subject, Some(version)).await?.references,
        None => Vec::new(),
    };
    let request = SchemaRequest {
        schema: cx.params.required("schema")?.to_owned(),
        schema_type: cx.params.get("type").map(str::to_owned),
        references,
        ..SchemaRequest::default()
    };

    if cx.params.get("check").is_none() {
        registry.register(subject, &request, false).await?;
        return Reply::done("schema", &[("name", subject)], "registered");
    }

    let reasons = registry.check(subject, None, &request).await?;
    if !reasons.is_empty() {
        return Err(Error::failed(format!("The schema is incompatible: {}", reasons.join("; ")), ""));
    }
    Reply::done("schema", &[("name", subject)], "compatible")
}

pub async fn set_level(cx: &Cx<'_>) -> Result<Reply, Error> {
    let subject = cx.params.required("name")?;
    let level = Level::ALL.into_iter().find(|level| cx.params.get("level") == Some(level.name()));

    registry(cx)?.set_level(subject, level.ok_or_else(|| invalid("level", "is no compatibility level"))?).await?;
    Reply::done("schema", &[("name", subject)], "changed")
}

/// A soft deletion, after which records still decode.
pub async fn delete(cx: &Cx<'_>) -> Result<Reply, Error> {
    let subject = cx.params.required("name")?;
    registry(cx)?.delete(subject, cx.params.number("version")?, Deletion::Soft).await?;

    Reply::done("schemas", &[], "deleted")
}

/// Those of `TOPIC-key` and `TOPIC-value` that this broker's registry shows the user.
pub async fn subjects_of(cx: &Cx<'_>, topic: &str) -> Vec<String> {
    let Ok(registry) = registry(cx) else { return Vec::new() };

    let mut subjects = Vec::new();
    for subject in [format!("{topic}-key"), format!("{topic}-value")] {
        if let Ok(Ok(_)) = tokio::time::timeout(LINK_TIMEOUT, registry.versions(&subject, false)).await {
            subjects.push(subject);
        }
    }
    subjects
}
