//! The source's topics with their settings and offsets. A check and each round of a link begin with it.

use millrace_client::{Client, name_of};
use millrace_metadata::names::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use millrace_metadata::{ErrorCode, Image, ResourceKind, TopicImage};
use millrace_wire::messages::MetadataResponse;
use millrace_wire::messages::metadata_response::MetadataResponseTopic;

use super::configs::{self, SourceConfigs};
use super::ends::Ends;
use crate::error::LinkError;
use crate::origins::Origins;
use crate::settings::LinkSettings;

pub(crate) struct Snapshot {
    pub client: Client,
    /// Has the topics that the link selects or has copied, sorted by name.
    pub metadata: MetadataResponse,
    pub configs: SourceConfigs,
    pub origins: Origins,
    /// Read after the settings.
    pub ends: Ends,
    /// False if the source is known to have groups without a coordinator.
    pub has_all_groups: bool,
    /// Whether the source is known to have served a transactional producer.
    has_transactions: bool,
}

impl Snapshot {
    /// `metadata` has all topics. `link` is `None` before its creation.
    pub async fn take(
        client: Client,
        mut metadata: MetadataResponse,
        image: &Image,
        settings: &LinkSettings,
        link: Option<u64>,
    ) -> Result<Snapshot, LinkError> {
        let offsets = metadata.topics.iter().filter(|topic| name_of(topic) == CONSUMER_OFFSETS);
        let has_all_groups = offsets.flat_map(|topic| &topic.partitions).all(|partition| partition.leader_id.0 >= 0);
        let has_transactions = metadata.topics.iter().any(|topic| name_of(topic) == TRANSACTION_STATE);

        metadata.topics.retain(|topic| {
            let name = name_of(topic);
            let copy = image.topic(name).and_then(|it| it.copy.as_ref());
            let is_copied = copy.is_some_and(|copy| Some(copy.link) == link);
            topic.error_code == 0 && !topic.is_internal && (is_copied || settings.selects_topic(name))
        });
        metadata.topics.sort_by(|a, b| name_of(a).cmp(name_of(b)));

        let names: Vec<&str> = metadata.topics.iter().map(name_of).collect();
        let (configs, origins) = configs::describe(&client, ResourceKind::Topic, &names).await?;
        metadata.topics.retain(|topic| !origins.is_from(image, name_of(topic)));

        let ends = Ends::read(&client, &metadata).await;
        Ok(Snapshot { client, metadata, configs, origins, ends, has_all_groups, has_transactions })
    }

    pub fn named(&self, name: &str) -> Option<&MetadataResponseTopic> {
        let at = self.metadata.topics.binary_search_by(|topic| name_of(topic).cmp(name)).ok()?;
        Some(&self.metadata.topics[at])
    }

    /// The topic that `local` is a copy of, if the source still has it.
    pub fn source_of(&self, local: &TopicImage) -> Option<&MetadataResponseTopic> {
        let copy = local.copy.as_ref()?;
        self.named(&local.name).filter(|topic| !super::is_recreated(topic, copy))
    }

    /// The metadata of the sources of these copies alone.
    pub fn narrowed<'a>(&self, copies: impl Iterator<Item = &'a TopicImage>) -> MetadataResponse {
        let topics = copies.filter_map(|local| self.source_of(local)).cloned().collect();
        MetadataResponse::default().with_brokers(self.metadata.brokers.clone()).with_topics(topics)
    }

    /// Whether the source has none of the topics that the link has copied, as after the loss of its disks.
    pub fn has_lost_all(&self, image: &Image, link: u64) -> bool {
        image.copies(link).next().is_some() && image.copies(link).all(|(topic, _)| self.source_of(topic).is_none())
    }

    /// Whether the source confirms that it has no such topic. A listing also lacks one that the link may not describe.
    pub async fn is_deleted(&self, name: &str) -> bool {
        let metadata = self.client.metadata(Some(&[name.to_owned()])).await;
        metadata
            .is_ok_and(|it| it.topics.iter().any(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code()))
    }

    /// False only if the source confirms that it has never served a transactional producer.
    pub async fn may_have_transactions(&self) -> bool {
        self.has_transactions || !self.is_deleted(TRANSACTION_STATE).await
    }

    /// Whether the source still has all these topics. If so, what it has lacked since the snapshot is deleted, not lost.
    pub async fn is_current(&self) -> Result<bool, LinkError> {
        let now = self.client.metadata(None).await?;
        let same =
            now.topics.iter().filter(|it| self.named(name_of(it)).is_some_and(|then| then.topic_id == it.topic_id));
        Ok(same.count() == self.metadata.topics.len())
    }
}
