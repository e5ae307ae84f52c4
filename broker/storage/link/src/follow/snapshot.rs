//! The source's topics at the start of a round.

use millrace_client::admin::offsets::LATEST;
use millrace_client::{Client, Offsets, name_of};
use millrace_metadata::TopicImage;
use millrace_metadata::names::CONSUMER_OFFSETS;
use millrace_wire::messages::MetadataResponse;
use millrace_wire::messages::metadata_response::MetadataResponseTopic;

use crate::context::Context;
use crate::error::LinkError;
use crate::source;

pub(super) struct Snapshot {
    pub client: Client,
    /// Has the topics that the link selects or has copied, sorted by name.
    pub metadata: MetadataResponse,
    /// False if the source is known to have groups without a coordinator.
    pub has_all_groups: bool,
}

impl Snapshot {
    pub async fn take(cx: &Context) -> Result<Snapshot, LinkError> {
        let (client, mut metadata) = cx.source.metadata(None).await?;
        let image = cx.host.image();

        let offsets = metadata.topics.iter().filter(|topic| name_of(topic) == CONSUMER_OFFSETS);
        let has_all_groups = offsets.flat_map(|topic| &topic.partitions).all(|partition| partition.leader_id.0 >= 0);

        metadata.topics.retain(|topic| {
            let name = name_of(topic);
            let is_copied = image.topic(name).and_then(|it| it.copy.as_ref()).is_some_and(|it| it.link == cx.link.id);
            topic.error_code == 0 && !topic.is_internal && (is_copied || cx.settings.selects_topic(name))
        });
        metadata.topics.sort_by(|a, b| name_of(a).cmp(name_of(b)));

        Ok(Snapshot { client, metadata, has_all_groups })
    }

    pub fn named(&self, name: &str) -> Option<&MetadataResponseTopic> {
        let at = self.metadata.topics.binary_search_by(|topic| name_of(topic).cmp(name)).ok()?;
        Some(&self.metadata.topics[at])
    }

    /// The topic that `local` is a copy of, if the source still has it.
    pub fn source_of(&self, local: &TopicImage) -> Option<&MetadataResponseTopic> {
        let copy = local.copy.as_ref()?;
        self.named(&local.name).filter(|topic| !source::is_recreated(topic, copy))
    }

    /// The metadata of the sources of these copies alone.
    pub fn narrowed<'a>(&self, copies: impl Iterator<Item = &'a TopicImage>) -> MetadataResponse {
        let topics = copies.filter_map(|local| self.source_of(local)).cloned().collect();
        MetadataResponse::default().with_brokers(self.metadata.brokers.clone()).with_topics(topics)
    }

    /// Leaves out the partitions without a leader.
    pub async fn high_watermarks(&self, metadata: &MetadataResponse) -> Result<Offsets, LinkError> {
        Ok(self.client.list_offsets(metadata, |_, _| true, LATEST).await?)
    }
}
