//! The topic `_schemas`: its leader, its creation, and the settings that it needs.

use std::sync::Arc;

use millrace_frontend::cluster::{Cluster, ClusterError, Route};
use millrace_metadata::config::{BrokerDefaults, TopicConfig};
use millrace_metadata::features::{self, SCHEMA_REGISTRY};
use millrace_metadata::names::SCHEMAS;
use millrace_metadata::schemas_topic::CONFIGS;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply, TopicId, TopicImage};

const PARTITION: i32 = 0;

/// While it stays the same, the committed log only grows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    pub topic: TopicId,
    pub epoch: i32,
    /// A rollback may lie between any lower leader epoch and `epoch`.
    pub history_start: i32,
}

impl Leadership {
    /// `None` without the topic.
    pub fn of(image: &Image) -> Option<Leadership> {
        let topic = own_topic(image)?;
        let partition = topic.partition(PARTITION)?;
        Some(Leadership { topic: topic.id, epoch: partition.leader_epoch, history_start: partition.history_start() })
    }
}

/// An earlier release let a user of Kinesis create a stream of this name, whose records must not become schemas.
fn own_topic(image: &Image) -> Option<&Arc<TopicImage>> {
    image.topic(SCHEMAS).filter(|topic| topic.owner.is_none())
}

pub fn route(cluster: &Cluster, image: &Image) -> Option<Route> {
    Some(cluster.route(own_topic(image)?, PARTITION))
}

fn rejected(why: String) -> ClusterError {
    ClusterError::Rejected(ApiError::new(ErrorCode::InvalidConfig, why))
}

/// Refuses a topic that would lose what is written to it.
pub fn check_writable(image: &Image, defaults: &BrokerDefaults) -> Result<(), ClusterError> {
    features::require(image, SCHEMA_REGISTRY, "Changes to the schema registry")?;
    let Some(topic) = image.topic(SCHEMAS) else { return Ok(()) };
    if topic.owner.is_some() {
        return Err(rejected("a Kinesis stream has its name; delete that stream".to_owned()));
    }
    if topic.is_read_only() {
        return Err(rejected(
            "a link copies it; change the source's registry, or run `millrace link promote`".to_owned(),
        ));
    }
    if topic.partitions.len() != 1 {
        return Err(rejected("it must have one partition; copy its records to such a topic of that name".to_owned()));
    }

    let own = image.topic_config(SCHEMAS);
    if TopicConfig::resolve(own.iter().flat_map(|own| own.iter()), defaults).cleanup_policy.delete {
        let remedy = format!("run `millrace topic alter {SCHEMAS} -c cleanup.policy=compact`");
        return Err(rejected(format!("its retention would delete schemas; {remedy}")));
    }
    Ok(())
}

/// Succeeds also if another broker was first.
pub async fn create(cluster: &Cluster, min_replicas: i16) -> Result<(), ClusterError> {
    // The first client of a starting cluster would leave the registry with one replica.
    let topic = cluster.new_topic(SCHEMAS, PARTITION + 1, &CONFIGS);
    if topic.replication_factor < min_replicas {
        let why = format!("it needs {min_replicas} brokers; start them, or lower offsets.topic.replication.factor");
        return Err(ClusterError::Retriable(why));
    }

    match cluster.submit(Command::CreateTopics { topics: vec![topic], validate_only: false }).await {
        Ok(Reply::CreateTopics(results)) => match results.into_iter().find_map(Result::err) {
            Some((_, error)) if error.code != ErrorCode::TopicAlreadyExists => Err(ClusterError::Rejected(error)),
            _ => Ok(()),
        },
        Ok(_) => Err(ClusterError::Retriable("the controller's reply is for another command".to_owned())),
        Err(ClusterError::Indeterminate(why)) => Err(ClusterError::Retriable(why)),
        Err(error) => Err(error),
    }
}
