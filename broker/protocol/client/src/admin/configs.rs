//! Reads the effective value of a topic or group config.

use std::collections::BTreeMap;

use millrace_metadata::ResourceKind;
use millrace_wire::messages::describe_configs_request::DescribeConfigsResource;
use millrace_wire::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::client::Client;
use crate::error::Error;
use crate::metadata::Broker;
use crate::protocol::str_bytes;

impl Client {
    /// The value of one config by topic, whatever its source. Omits a topic that has an error.
    pub async fn topic_config(&self, topics: &[String], name: &str) -> Result<BTreeMap<String, String>, Error> {
        Ok(by_topic(self.send(&request(ResourceKind::Topic.code(), topics, name)).await?, name))
    }

    /// The value of one config of a group; `None` if the broker does not report it.
    pub async fn group_config(&self, group: &str, name: &str) -> Result<Option<String>, Error> {
        let response = self.send(&request(ResourceKind::Group.code(), &[group.to_owned()], name)).await?;
        Ok(by_topic(response, name).remove(group))
    }

    /// The value that a given broker has applied.
    pub async fn topic_config_at(&self, broker: &Broker, topic: &str, name: &str) -> Result<Option<String>, Error> {
        Ok(by_topic(
            self.broker(broker).send(&request(ResourceKind::Topic.code(), &[topic.to_owned()], name)).await?,
            name,
        )
        .remove(topic))
    }
}

fn request(kind: i8, topics: &[String], name: &str) -> DescribeConfigsRequest {
    let resources = topics.iter().map(|topic| {
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(topic))
            .with_configuration_keys(Some(vec![str_bytes(name)]))
    });
    DescribeConfigsRequest::default().with_resources(resources.collect())
}

fn by_topic(response: DescribeConfigsResponse, name: &str) -> BTreeMap<String, String> {
    let values = response.results.iter().filter_map(|result| {
        let config = result.configs.iter().find(|config| config.name.as_str() == name)?;
        Some((result.resource_name.to_string(), config.value.as_ref()?.to_string()))
    });
    values.collect()
}
