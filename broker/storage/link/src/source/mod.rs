//! The cluster that a link copies. No request here changes it.

pub(crate) mod access;
pub(crate) mod configs;
pub(crate) mod connection;
pub(crate) mod credentials;
pub(crate) mod ends;
pub(crate) mod fetch;
pub(crate) mod group_settings;
pub(crate) mod groups;
pub(crate) mod hidden;
pub(crate) mod leaders;
mod oauth;
pub(crate) mod snapshot;

use std::sync::Arc;

use millrace_client::Client;
use millrace_metadata::TopicId;
use millrace_metadata::link::{Link, TopicCopy};
use millrace_wire::ClientError;
use millrace_wire::messages::MetadataResponse;
use millrace_wire::messages::metadata_response::MetadataResponseTopic;
use tokio::sync::Mutex;

use crate::error::LinkError;
use crate::host::LinkHost;

/// Why a copy fails when its source's topic id changes.
pub(crate) const RECREATED: &str = "the source's topic was deleted and created again";

/// Connects on first use.
pub(crate) struct Source {
    host: Arc<dyn LinkHost>,
    link: Arc<Link>,
    client: Mutex<Option<Client>>,
}

impl Source {
    pub fn new(host: Arc<dyn LinkHost>, link: Arc<Link>) -> Source {
        Source { host, link, client: Mutex::new(None) }
    }

    async fn client(&self) -> Result<Client, LinkError> {
        let mut slot = self.client.lock().await;
        if let Some(client) = &*slot {
            return Ok(client.clone());
        }

        let connection = credentials::load(&*self.host, &self.link).await?;
        Ok(slot.insert(connection.open().await?).clone())
    }

    /// The metadata of these topics, or of all, and a client for further requests.
    pub async fn metadata(&self, topics: Option<&[String]>) -> Result<(Client, MetadataResponse), LinkError> {
        let client = self.client().await?;
        let metadata = client.metadata(topics).await?;

        let checked = check_cluster_id(&metadata, &self.link);
        if checked.is_err() {
            // The client has learned the other cluster's addresses.
            *self.client.lock().await = None;
        }
        checked.map(|()| (client, metadata))
    }
}

/// Repeats a read once after a connection failure, because the source may have closed an idle connection.
pub(crate) async fn reconnecting<T, F>(read: impl Fn() -> F) -> Result<T, millrace_client::Error>
where
    F: Future<Output = Result<T, millrace_client::Error>>,
{
    match read().await {
        Err(millrace_client::Error::Request(cause)) if matches!(*cause, ClientError::Io(_)) => read().await,
        result => result,
    }
}

pub(crate) fn cluster_id(metadata: &MetadataResponse) -> &str {
    metadata.cluster_id.as_deref().unwrap_or_default()
}

pub(crate) fn check_cluster_id(metadata: &MetadataResponse, link: &Link) -> Result<(), LinkError> {
    let found = cluster_id(metadata);
    if found == link.source_cluster_id {
        return Ok(());
    }

    Err(LinkError::Unsuitable(format!(
        "the source's address leads to cluster {found}, but the link copies {}; create a new link for another cluster",
        link.source_cluster_id
    )))
}

pub(crate) fn topic_id(topic: &MetadataResponseTopic) -> TopicId {
    TopicId(topic.topic_id.into_bytes())
}

/// A topic gets its id when its cluster is upgraded to Kafka 2.8, so a missing one proves nothing.
pub(crate) fn is_recreated(topic: &MetadataResponseTopic, copy: &TopicCopy) -> bool {
    let id = topic_id(topic);
    !id.is_zero() && !copy.source_id.is_zero() && id != copy.source_id
}
