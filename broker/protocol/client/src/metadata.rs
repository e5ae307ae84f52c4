//! The metadata cache: broker addresses and partition leaders from the latest Metadata responses.

use std::collections::{BTreeMap, HashMap};

use millrace_wire::messages::MetadataResponse;
use millrace_wire::messages::metadata_response::MetadataResponseBroker;

use crate::protocol::name_of;

/// A broker's id and advertised address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    pub host: String,
    pub port: i32,
}

impl Broker {
    /// `host:port`, with an IPv6 host in brackets.
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

impl From<&MetadataResponseBroker> for Broker {
    fn from(broker: &MetadataResponseBroker) -> Broker {
        Broker { id: broker.node_id.0, host: broker.host.to_string(), port: broker.port }
    }
}

#[derive(Default)]
pub(crate) struct MetadataCache {
    brokers: BTreeMap<i32, Broker>,
    /// Leader id by topic and partition index.
    leaders: HashMap<String, BTreeMap<i32, i32>>,
}

impl MetadataCache {
    /// Replaces the brokers and the topics in the response. `all_topics` also evicts the topics that it omits.
    pub fn update(&mut self, response: &MetadataResponse, all_topics: bool) {
        self.brokers = response.brokers.iter().map(|broker| (broker.node_id.0, broker.into())).collect();
        if all_topics {
            self.leaders.clear();
        }

        for topic in &response.topics {
            if topic.error_code == 0 {
                let leaders = topic.partitions.iter().map(|p| (p.partition_index, p.leader_id.0));
                self.leaders.insert(name_of(topic).to_owned(), leaders.collect());
            } else {
                self.leaders.remove(name_of(topic));
            }
        }
    }

    pub fn leader(&self, topic: &str, partition: i32) -> Option<&Broker> {
        self.brokers.get(self.leaders.get(topic)?.get(&partition)?)
    }

    pub fn partition_count(&self, topic: &str) -> Option<i32> {
        i32::try_from(self.leaders.get(topic)?.len()).ok()
    }
}
