//! The data directories of brokers, and what lies there.

use millrace_metadata::ErrorCode;
use millrace_wire::kp::messages::DescribeLogDirsRequest;
use millrace_wire::own::{BrokerClock, BrokerFault, BrokerFaults, Tagged};

use super::offsets::Key;
use crate::access::{Broker, Session};
use crate::frame::{Error, check};

/// A data directory.
#[derive(Debug, Clone)]
pub struct Dir {
    pub broker: i32,
    pub path: String,
    /// Kafka's name of the error that took it offline.
    pub error: Option<&'static str>,
    pub replicas: Vec<Held>,
    /// Bytes of the disk, and those that are free; none if the broker does not tell.
    pub total_bytes: Option<i64>,
    pub free_bytes: Option<i64>,
}

/// A replica.
#[derive(Debug, Clone)]
pub struct Held {
    pub of: Key,
    pub bytes: i64,
    /// Whether it is on its way from another directory of the broker.
    pub is_future: bool,
}

impl Dir {
    /// Bytes that the replicas take.
    pub fn used_bytes(&self) -> i64 {
        self.replicas.iter().map(|held| held.bytes).sum()
    }
}

/// The time of a broker's clock, in milliseconds since 1970; none if it does not tell, as Apache Kafka does not.
pub async fn clock(session: &mut Session, broker: &Broker) -> Result<Option<i64>, Error> {
    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let (answer, _) = session.broker(broker).await?.negotiate(&request).await?;
    Ok(BrokerClock::among(&answer.unknown_tagged_fields).map(|clock| clock.now_ms))
}

/// What a broker reports about its storage and settings. Apache Kafka reports nothing.
pub async fn faults(session: &mut Session, broker: &Broker) -> Result<Vec<BrokerFault>, Error> {
    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let (answer, _) = session.broker(broker).await?.negotiate(&request).await?;
    Ok(BrokerFaults::among(&answer.unknown_tagged_fields).unwrap_or_default().faults)
}

/// Asks one broker.
pub async fn log_dirs(session: &mut Session, broker: &Broker) -> Result<Vec<Dir>, Error> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let (answer, _) = session.broker(broker).await?.negotiate(&request).await?;
    check(&format!("directories of broker {}", broker.id), answer.error_code, None)?;
    let mut dirs = Vec::new();
    for dir in answer.results {
        let code = ErrorCode::from_code(dir.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let mut replicas = Vec::new();
        for topic in &dir.topics {
            replicas.extend(topic.partitions.iter().map(|partition| Held {
                of: (topic.name.to_string(), partition.partition_index),
                bytes: partition.partition_size,
                is_future: partition.is_future_key,
            }));
        }
        dirs.push(Dir {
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
