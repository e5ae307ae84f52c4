//! Turns an administrator's request into a command for the controller.

use std::collections::BTreeMap;

use millrace_metadata::features::{self, LINK_COMPARISONS, LINKS};
use millrace_metadata::link::{Link, LinkCommand, LinkSpec, LinkState};
use millrace_metadata::{ApiError, Command, ErrorCode, Image, TopicId};
use millrace_wire::extensions::{AlterLinksRequest, LinkProperty, link_action};
use millrace_wire::messages::MetadataResponse;

use crate::error::LinkError;
use crate::host::LinkHost;
use crate::known_groups::{GROUPS, KnownGroups};
use crate::settings::{LinkSettings, needs_documents};
use crate::source::connection::SourceConnection;
use crate::source::{self, credentials};
use crate::{documents, gaps, origins};

pub(crate) async fn apply(host: &dyn LinkHost, request: AlterLinksRequest) -> Result<(), LinkError> {
    // Another broker may have served the request before this one.
    host.submit(Command::BARRIER).await?;
    let image = host.image();
    features::require(&image, LINKS, "Links")?;
    // An earlier release would refuse to run the link.
    if let Some(setting) = request.settings.iter().find(|it| it.value.is_some() && needs_documents(&it.key)) {
        features::require(&image, LINK_COMPARISONS, &format!("Links with {}", setting.key))?;
    }

    if request.action == link_action::CREATE {
        return create(host, request).await;
    }

    let link = image.links().get(&request.name).ok_or_else(|| no_link(&request.name))?;
    let validate_only = request.validate_only;
    let command = match request.action {
        link_action::ALTER => LinkCommand::Alter { version: link.version, spec: altered(host, link, request).await? },
        link_action::PAUSE => LinkCommand::Pause,
        link_action::RESUME => {
            if link.state != LinkState::Paused && !validate_only {
                gaps::acknowledge(host, link).await?;
            }
            LinkCommand::Resume
        }
        link_action::RETURN_GROUPS => return return_groups(host, link, &request).await,
        link_action::CONFIRM_KEYS => return confirm_keys(host, link, &request).await,
        link_action::DELETE => return delete(host, link, &request).await,
        link_action::PROMOTE => {
            let topics = request.topics.iter().map(|name| copy_id(&image, link, name)).collect::<Result<_, _>>()?;
            LinkCommand::Promote { topics, is_forced: request.is_forced }
        }
        other => return Err(ApiError::new(ErrorCode::InvalidRequest, format!("Unknown action {other}.")).into()),
    };

    Ok(host.change_link(link.id, command, validate_only).await?)
}

async fn delete(host: &dyn LinkHost, link: &Link, request: &AlterLinksRequest) -> Result<(), LinkError> {
    let command = LinkCommand::Delete { with_copies: request.is_forced };
    host.change_link(link.id, command.clone(), true).await?;
    if request.validate_only {
        return Ok(());
    }

    match origins::keep_after_deletion(host, link).await.map_err(ApiError::from) {
        // Deleting a link is the remedy for metadata that is at its limit.
        Err(error) if error.code == ErrorCode::PolicyViolation => {
            tracing::warn!(link = link.name, error = error.message, "failed to keep the origins of the link's rules");
        }
        kept => kept?,
    }
    Ok(host.change_link(link.id, command, false).await?)
}

pub(crate) fn no_link(name: &str) -> ApiError {
    ApiError::new(ErrorCode::ResourceNotFound, format!("There is no link {name}."))
}

pub(crate) fn check_groups(image: &Image, link: &Link, groups: &[String]) -> Result<(), LinkError> {
    let known: KnownGroups = documents::read(image, link, GROUPS)?;
    if let Some(id) = groups.iter().find(|id| !known.moved.contains_key(*id) && !known.copied.contains_key(*id)) {
        return Err(ApiError::new(ErrorCode::InvalidRequest, format!("The link has no group {id}.")).into());
    }
    Ok(())
}

async fn return_groups(host: &dyn LinkHost, link: &Link, request: &AlterLinksRequest) -> Result<(), LinkError> {
    check_groups(&host.image(), link, &request.topics)?;
    if request.validate_only {
        return Ok(());
    }

    documents::update(host, link, GROUPS, |known: &mut KnownGroups| {
        for id in &request.topics {
            known.moved.remove(id);
        }
    })
    .await
}

async fn confirm_keys(host: &dyn LinkHost, link: &Link, request: &AlterLinksRequest) -> Result<(), LinkError> {
    let topic = copy_id(&host.image(), link, request.topics.first().map_or("", String::as_str))?;

    for LinkProperty { key, value } in &request.settings {
        let value = value.as_deref().unwrap_or_default();
        let (end, tail_id) = value.split_once(' ').unwrap_or((value, "0"));
        let (Ok(index), Ok(end), Ok(tail_id)) = (key.parse(), end.parse(), tail_id.parse()) else {
            let why = "A partition, an offset or an id is not a number.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, why).into());
        };

        if !request.validate_only {
            gaps::update(host, link, (topic, index), |gaps| gaps.confirm_keys(end, tail_id)).await?;
        }
    }
    Ok(())
}

fn copy_id(image: &Image, link: &Link, name: &str) -> Result<TopicId, ApiError> {
    let topic = image.topic(name).filter(|topic| topic.copy.as_ref().is_some_and(|copy| copy.link == link.id));

    match topic {
        Some(topic) => Ok(topic.id),
        None => Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("{} does not copy {name}.", link.name))),
    }
}

async fn create(host: &dyn LinkHost, request: AlterLinksRequest) -> Result<(), LinkError> {
    let id = rand::random();
    let mut spec = with_settings(LinkSpec::default(), request.settings)?;
    let metadata = set_connection(host, id, &mut spec, request.connection).await?;

    let source_cluster_id = source::cluster_id(&metadata).to_owned();
    let command = LinkCommand::Create { name: request.name, source_cluster_id, spec };
    Ok(host.change_link(id, command, request.validate_only).await?)
}

async fn altered(host: &dyn LinkHost, link: &Link, request: AlterLinksRequest) -> Result<LinkSpec, LinkError> {
    let mut spec = with_settings(link.spec.clone(), request.settings)?;

    if !request.connection.is_empty() {
        let metadata = set_connection(host, link.id, &mut spec, request.connection).await?;
        source::check_cluster_id(&metadata, link)?;
    }
    Ok(spec)
}

pub(crate) fn merge(settings: &mut BTreeMap<String, String>, changes: Vec<LinkProperty>) {
    for LinkProperty { key, value } in changes {
        match value {
            Some(value) => settings.insert(key, value),
            None => settings.remove(&key),
        };
    }
}

fn with_settings(mut spec: LinkSpec, changes: Vec<LinkProperty>) -> Result<LinkSpec, LinkError> {
    merge(&mut spec.settings, changes);

    let settings = LinkSettings::parse(&spec.settings)?;
    spec.followed_configs = settings.followed_configs().iter().map(|key| (*key).to_owned()).collect();
    Ok(spec)
}

/// The address and the credentials change only together. Otherwise an administrator could send stored credentials to
/// a server of their own.
async fn set_connection(
    host: &dyn LinkHost,
    link: u64,
    spec: &mut LinkSpec,
    properties: Vec<LinkProperty>,
) -> Result<MetadataResponse, LinkError> {
    let connection = SourceConnection::from_wire(properties)?;
    spec.credentials = credentials::store(host, link, &connection).await?;
    spec.bootstrap_servers.clone_from(&connection.bootstrap_servers);

    Ok(connection.open().await?.metadata(Some(&[])).await?)
}
