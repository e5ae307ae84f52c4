//! Turns an administrator's request into a command for the controller.

use std::collections::BTreeMap;

use millrace_metadata::features::{self, LINKS};
use millrace_metadata::link::{Link, LinkCommand, LinkSpec};
use millrace_metadata::{ApiError, Command, ErrorCode, Image, TopicId};
use millrace_wire::extensions::{AlterLinksRequest, LinkProperty, link_action};
use millrace_wire::messages::MetadataResponse;

use crate::error::LinkError;
use crate::host::LinkHost;
use crate::settings::LinkSettings;
use crate::source::connection::SourceConnection;
use crate::source::{self, credentials};

pub(crate) async fn apply(host: &dyn LinkHost, request: AlterLinksRequest) -> Result<(), LinkError> {
    // Another broker may have served the request before this one.
    host.submit(Command::BARRIER).await?;
    let image = host.image();
    features::require(&image, LINKS, "Links")?;

    if request.action == link_action::CREATE {
        return create(host, request).await;
    }

    let Some(link) = image.links().get(&request.name) else {
        return Err(ApiError::new(ErrorCode::ResourceNotFound, format!("There is no link {}.", request.name)).into());
    };
    let validate_only = request.validate_only;
    let command = match request.action {
        link_action::ALTER => LinkCommand::Alter { version: link.version, spec: altered(host, link, request).await? },
        link_action::PAUSE => LinkCommand::Pause,
        link_action::RESUME => LinkCommand::Resume,
        link_action::DELETE => LinkCommand::Delete { with_copies: request.is_forced },
        link_action::PROMOTE => {
            let topics = request.topics.iter().map(|name| copy_id(&image, link, name)).collect::<Result<_, _>>()?;
            LinkCommand::Promote { topics, is_forced: request.is_forced }
        }
        other => return Err(ApiError::new(ErrorCode::InvalidRequest, format!("Unknown action {other}.")).into()),
    };

    Ok(host.change_link(link.id, command, validate_only).await?)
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
