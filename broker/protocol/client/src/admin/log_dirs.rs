//! DescribeLogDirs, and Millrace's tagged fields in its response.

use millrace_metadata::ErrorCode;
use millrace_wire::extensions::{BrokerClock, BrokerFault, BrokerFaults, Tagged};
use millrace_wire::messages::older::DescribeLogDirsRequest;

use crate::client::Client;
use crate::error::{Error, check};
use crate::metadata::Broker;
use crate::protocol::TopicPartition;

/// A log directory of a broker.
#[derive(Debug, Clone)]
pub struct LogDir {
    pub broker: i32,
    pub path: String,
    /// Kafka's name of the error that took it offline.
    pub error: Option<&'static str>,
    pub replicas: Vec<ReplicaInfo>,
    /// Size and free space of the volume, if the broker reports them.
    pub total_bytes: Option<i64>,
    pub free_bytes: Option<i64>,
}

/// A replica in a log directory.
#[derive(Debug, Clone)]
pub struct ReplicaInfo {
    pub partition: TopicPartition,
    pub bytes: i64,
    /// Whether it is being moved here from another directory of the broker (KIP-113).
    pub is_future: bool,
}

impl LogDir {
    /// Total size of the replicas.
    pub fn used_bytes(&self) -> i64 {
        self.replicas.iter().map(|replica| replica.bytes).sum()
    }
}

impl Client {
    /// A broker's log directories with all their replicas.
    pub async fn describe_log_dirs(&self, broker: &Broker) -> Result<Vec<LogDir>, Error> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = self.broker(broker).send(&request).await?;
        check(&format!("directories of broker {}", broker.id), response.error_code, None)?;

        let mut dirs = Vec::new();
        for dir in response.results {
            let code = ErrorCode::from_code(dir.error_code).unwrap_or(ErrorCode::UnknownServerError);
            let mut replicas = Vec::new();
            for topic in &dir.topics {
                replicas.extend(topic.partitions.iter().map(|partition| ReplicaInfo {
                    partition: (topic.name.to_string(), partition.partition_index),
                    bytes: partition.partition_size,
                    is_future: partition.is_future_key,
                }));
            }

            dirs.push(LogDir {
                broker: broker.id,
                path: dir.log_dir.to_string(),
                error: (code != ErrorCode::None).then(|| code.name()),
                replicas,
                total_bytes: Some(dir.total_bytes).filter(|bytes| *bytes >= 0),
                free_bytes: Some(dir.usable_bytes).filter(|bytes| *bytes >= 0),
            });
        }

        Ok(dirs)
    }

    /// A broker's time in ms since 1970. Apache Kafka does not report it.
    pub async fn broker_clock(&self, broker: &Broker) -> Result<Option<i64>, Error> {
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let response = self.broker(broker).send(&request).await?;
        Ok(BrokerClock::among(&response.unknown_tagged_fields).map(|clock| clock.now_ms))
    }

    /// A broker's storage and configuration faults. Apache Kafka reports none.
    pub async fn broker_faults(&self, broker: &Broker) -> Result<Vec<BrokerFault>, Error> {
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let response = self.broker(broker).send(&request).await?;
        Ok(BrokerFaults::among(&response.unknown_tagged_fields).unwrap_or_default().faults)
    }
}
