//! The operator's throttles, which every operation must restore.

use std::collections::BTreeMap;

use millrace_metadata::document::THROTTLE_KEY_PREFIX;
use millrace_metadata::{ConfigResource, Image, NodeId, Record, ResourceKind};

use crate::invariants::Violation;

pub const RESTORED: &str = "operations leave exactly the operator's throttles";
const RATE: &str = "leader.replication.throttled.rate";

#[derive(Default)]
pub struct ThrottleLedger {
    rates: BTreeMap<NodeId, String>,
}

fn broker(node: NodeId) -> ConfigResource {
    ConfigResource::new(ResourceKind::Broker, node.to_string())
}

impl ThrottleLedger {
    pub fn set(&mut self, node: NodeId, rate: i64) -> Record {
        self.rates.insert(node, rate.to_string());
        Record::config(broker(node), RATE, Some(rate.to_string()))
    }

    pub fn check(&self, image: &Image) -> Result<(), Violation> {
        if image.operations().open().is_some() {
            return Ok(());
        }

        let brokers = image.brokers().map(|it| (broker(it.id), self.rates.get(&it.id)));
        let topics = image.topics().map(|topic| (ConfigResource::topic(&*topic.name), None));
        for (resource, rate) in brokers.chain(topics) {
            let settings = image.config(&resource).into_iter().flat_map(|values| values.iter());
            let found: Vec<_> = settings.filter(|(key, _)| key.contains(".throttled.")).collect();
            if !found.iter().map(|(key, value)| (key.as_str(), *value)).eq(rate.map(|rate| (RATE, rate))) {
                return Err(Violation::new(RESTORED, format!("{resource:?} has {found:?} instead of {rate:?}")));
            }
        }

        match image.documents().under(THROTTLE_KEY_PREFIX).next() {
            Some(document) => Err(Violation::new(RESTORED, format!("{} remains", document.key))),
            None => Ok(()),
        }
    }
}
