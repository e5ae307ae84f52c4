//! What the source does not list, because the link's user may not describe it.

use std::collections::BTreeSet;

use futures::future::join_all;
use millrace_client::{Broker, name_of};
use millrace_metadata::ErrorCode;

use super::snapshot::Snapshot;
use crate::error::LinkError;
use crate::findings::Findings;
use crate::settings::LinkSettings;

#[derive(Default)]
pub(crate) struct Hidden {
    /// Those that the link selects.
    pub topics: BTreeSet<String>,
    /// Without `Describe` on the cluster, neither its log directories nor the list of its groups show them.
    is_unknown: bool,
}

impl Hidden {
    pub async fn find(snapshot: &Snapshot, settings: &LinkSettings) -> Result<Hidden, LinkError> {
        let brokers: Vec<Broker> = snapshot.metadata.brokers.iter().map(Broker::from).collect();
        let responses = join_all(brokers.iter().map(|broker| snapshot.client.describe_log_dirs(broker))).await;
        // Kafka before 3.2 denies the request with an empty response.
        let is_unknown = !responses.iter().all(|response| response.as_ref().is_ok_and(|dirs| !dirs.is_empty()));

        let replicas = responses.into_iter().flatten().flatten().flat_map(|dir| dir.replicas);
        let mut topics: BTreeSet<String> = replicas.map(|replica| replica.partition.0).collect();
        topics.retain(|name| snapshot.named(name).is_none() && settings.selects_topic(name));

        if !topics.is_empty() {
            let metadata = snapshot.client.metadata(Some(&Vec::from_iter(topics))).await?;
            let denied =
                metadata.topics.iter().filter(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
            topics = denied.map(|topic| name_of(topic).to_owned()).collect();
        }
        Ok(Hidden { topics, is_unknown })
    }

    pub fn report(&self, findings: &mut Findings) {
        if self.is_unknown {
            findings.warning(
                "",
                "the source may hide topics and groups, and not all its brokers describe their log directories",
                "Allow the link's user Describe on the source's cluster, and the link names those that it may not copy.",
            );
        }

        for topic in &self.topics {
            let what = "not copied, because the link's user may not describe the topic";
            findings.problem(topic, what, "Allow it Read and DescribeConfigs, or exclude the topic.");
        }
    }
}
