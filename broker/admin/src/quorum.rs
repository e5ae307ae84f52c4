//! The controller quorum, as reported by the brokers.

use std::time::{Duration, Instant};

use millrace_client::{Client, topic_name};
use millrace_metadata::{DirId, ErrorCode};
use millrace_wire::kp::messages::describe_quorum_response::{PartitionData, ReplicaState};
use millrace_wire::kp::messages::{DescribeQuorumRequest, describe_quorum_request};
use serde::Serialize;

use crate::error::{Error, check};

/// The metadata log's topic name.
const CLUSTER_METADATA: &str = "__cluster_metadata";

/// The time allowed for an election, and the poll interval.
const ELECTION: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The message when there is no active controller.
pub const NO_LEADER: &str =
    "there is no active controller, so metadata cannot change and failed brokers are not replaced";
/// The remedy for [`NO_LEADER`].
pub const MAJORITY: &str = "A majority of the controllers must be running and reachable. Start the missing ones.";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Leader,
    Voter,
    /// Replicates the log without voting.
    Observer,
}

/// A voter or observer of the quorum.
#[derive(Debug, Clone, Serialize)]
pub struct Controller {
    pub id: i32,
    pub role: Role,
    /// Lag in records; null if unknown.
    pub lag: Option<i64>,
    /// Null if unknown.
    pub directory_id: Option<String>,
    /// In epoch milliseconds; null if unknown.
    pub last_caught_up_ms: Option<i64>,
    #[serde(skip)]
    pub directory: uuid::Uuid,
}

/// Fetches the quorum, voters first. `None` if unsupported or unauthorized. Empty without an active controller, since
/// only the leader describes the quorum.
pub async fn controllers(client: &Client) -> Result<Option<Vec<Controller>>, Error> {
    let partition = describe_quorum_request::PartitionData::default().with_partition_index(0);
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name(CLUSTER_METADATA))
        .with_partitions(vec![partition]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let begun = Instant::now();

    let response = loop {
        let response = match client.send(&request).await {
            Err(error) if error.is_unsupported() => return Ok(None),
            response => response?,
        };
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::ClusterAuthorizationFailed) => return Ok(None),
            Some(ErrorCode::NotController | ErrorCode::RequestTimedOut) => {}
            _ => break response,
        }

        if begun.elapsed() > ELECTION {
            return Ok(Some(Vec::new()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };

    check("controllers", response.error_code, response.error_message.as_deref())?;
    Ok(response.topics.first().and_then(|topic| topic.partitions.first()).map(members))
}

fn members(partition: &PartitionData) -> Vec<Controller> {
    let newest = partition.current_voters.iter().map(|voter| voter.log_end_offset).max().unwrap_or(0);
    let one = |replica: &ReplicaState, role| {
        let dir = DirId(*replica.replica_directory_id.as_bytes());
        Controller {
            id: replica.replica_id.0,
            role,
            lag: (replica.log_end_offset >= 0).then(|| (newest - replica.log_end_offset).max(0)),
            directory_id: (!dir.is_zero()).then(|| dir.to_string()),
            last_caught_up_ms: Some(replica.last_caught_up_timestamp).filter(|time| *time >= 0),
            directory: replica.replica_directory_id,
        }
    };

    let voters = partition
        .current_voters
        .iter()
        .map(|voter| one(voter, if voter.replica_id == partition.leader_id { Role::Leader } else { Role::Voter }));
    voters.chain(partition.observers.iter().map(|observer| one(observer, Role::Observer))).collect()
}
