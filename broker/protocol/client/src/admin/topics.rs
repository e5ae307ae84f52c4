//! CreateTopics and DeleteTopics.

use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;
use millrace_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use millrace_wire::messages::create_topics_response::CreatableTopicResult;
use millrace_wire::messages::delete_topics_request::DeleteTopicState;
use millrace_wire::messages::{CreateTopicsRequest, DeleteTopicsRequest};

use crate::client::Client;
use crate::error::{Error, check};
use crate::protocol::{SERVER_TIMEOUT_MS, str_bytes, topic_name};

/// First version of DeleteTopics that deletes by name or id.
const FIRST_WITH_ID: i16 = 6;

/// How long and how often the metadata of a new topic is polled.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A topic to create.
#[derive(Debug, Clone)]
pub struct NewTopic {
    pub name: String,
    /// `None` uses the cluster's default, as for the replication factor.
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub configs: Vec<(String, String)>,
}

impl Client {
    /// Creates a topic, and waits briefly until its leaders are known. The result carries the topic's error code.
    pub async fn create_topic(&self, topic: &NewTopic, validate_only: bool) -> Result<CreatableTopicResult, Error> {
        let configs = topic.configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)))
        });
        let creatable = CreatableTopic::default()
            .with_name(topic_name(&topic.name))
            .with_num_partitions(topic.partitions.unwrap_or(-1))
            .with_replication_factor(topic.replication_factor.unwrap_or(-1))
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![creatable])
            .with_timeout_ms(SERVER_TIMEOUT_MS)
            .with_validate_only(validate_only);
        let response = self.mutate(&request).await?;
        let result = response.topics.into_iter().next().ok_or(Error::MissingEntry("topic"))?;
        if result.error_code == ErrorCode::None.code() && !validate_only {
            self.await_topic(&topic.name).await?;
        }
        Ok(result)
    }

    /// Waits until the bootstrap broker's metadata has the topic and its leaders, so that the next request can use it.
    async fn await_topic(&self, topic: &str) -> Result<(), Error> {
        let start = Instant::now();
        let name = [topic.to_owned()];
        while start.elapsed() < PROPAGATION_TIMEOUT {
            let metadata = self.metadata(Some(&name)).await?;
            let is_pending = |code| [ErrorCode::UnknownTopicOrPartition, ErrorCode::LeaderNotAvailable].contains(&code);
            let codes = metadata.topics.iter().flat_map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| partition.error_code);
                partitions.chain([topic.error_code])
            });
            if !codes.filter_map(ErrorCode::from_code).any(is_pending) {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        Ok(())
    }

    /// Returns the topics that were not deleted, each with its error.
    pub async fn delete_topics(&self, names: &[String]) -> Result<Vec<(String, Error)>, Error> {
        let connection = self.any_broker().await?;
        let mut request = DeleteTopicsRequest::default().with_timeout_ms(SERVER_TIMEOUT_MS);
        if connection.version::<DeleteTopicsRequest>()? >= FIRST_WITH_ID {
            request.topics =
                names.iter().map(|name| DeleteTopicState::default().with_name(Some(topic_name(name)))).collect();
        } else {
            request.topic_names = names.iter().map(|name| topic_name(name)).collect();
        }

        let response = self.mutate_on(&connection, &request).await?;
        let failed = response.responses.iter().filter_map(|result| {
            let name = result.name.as_ref().map_or_else(String::new, |name| name.to_string());
            let error = check(&format!("topic {name}"), result.error_code, result.error_message.as_deref()).err()?;
            Some((name, error))
        });
        Ok(failed.collect())
    }
}
