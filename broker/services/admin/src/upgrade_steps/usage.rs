//! What a cluster uses, as far as the user may describe it.

use std::collections::BTreeSet;

use millrace_client::{Client, name_of};
use millrace_metadata::names::SHARE_GROUP_STATE;
use millrace_metadata::{ConfigResource, ResourceKind};

use crate::config_sources::{Source, settings};
use crate::deadline::Deadline;
use crate::error::{Error, Exit};
use crate::links::LinkReport;

const TOPICS_PER_REQUEST: usize = 200;
const THROTTLES: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Uses {
    Replication,
    /// `min.insync.replicas` above 1.
    MinIsr,
    /// In a topic that is not internal.
    Compaction,
    Links,
    ShareGroups,
    /// A broker sets it, to a value other than `false` or none.
    Setting(&'static str),
    Throttles,
}

#[derive(Default)]
pub struct Usage {
    features: BTreeSet<Uses>,
    settings: BTreeSet<String>,
}

impl Usage {
    pub async fn fetch(client: &Client) -> Result<Usage, Error> {
        let mut usage = Usage::default();
        let topics = client.metadata(None).await?.topics;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        usage.add_if(Uses::Replication, partitions.any(|partition| partition.replica_nodes.len() > 1));
        usage.add_if(Uses::ShareGroups, topics.iter().any(|topic| name_of(topic) == SHARE_GROUP_STATE));

        let names: Vec<String> = topics.iter().filter(|it| !it.is_internal).map(|it| name_of(it).to_owned()).collect();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            let minimums = client.topic_config(names, "min.insync.replicas").await?;
            usage.add_if(Uses::MinIsr, minimums.values().any(|minimum| minimum != "1"));

            let policies = client.topic_config(names, "cleanup.policy").await?;
            usage.add_if(Uses::Compaction, policies.values().any(|policy| policy.contains("compact")));
        }

        let brokers = client.brokers().await?;
        for broker in &brokers {
            usage.add_settings(client, broker.id).await?;
        }

        // Releases before 0.3.0 refuse the request.
        let links = LinkReport::fetch(client, &brokers, None, Deadline::NONE).await;
        usage.add_if(Uses::Links, links.is_ok_and(|report| !report.links.is_empty()));
        Ok(usage)
    }

    fn add_if(&mut self, feature: Uses, is_used: bool) {
        self.features.extend(is_used.then_some(feature));
    }

    async fn add_settings(&mut self, client: &Client, broker: i32) -> Result<(), Error> {
        let resource = ConfigResource::new(ResourceKind::Broker, broker.to_string());
        let described = match settings(client, &resource, &[]).await {
            Err(error) if error.exit() == Exit::NotPermitted => return Ok(()),
            described => described?,
        };

        for setting in described {
            if setting.source != Source::DefaultConfig && !matches!(setting.value.as_deref(), Some("" | "false")) {
                self.settings.insert(setting.key);
            }
        }
        Ok(())
    }

    pub fn has_all(&self, all: &[Uses]) -> bool {
        all.iter().all(|uses| match uses {
            Uses::Setting(key) => self.settings.contains(*key),
            Uses::Throttles => THROTTLES.iter().any(|key| self.settings.contains(*key)),
            feature => self.features.contains(feature),
        })
    }
}
