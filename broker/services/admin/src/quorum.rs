//! The controller quorum, as reported by the brokers.

use std::time::{Duration, Instant};

use millrace_client::{Client, topic_name};
use millrace_metadata::{DirId, ErrorCode};
use millrace_wire::extensions::{Details, QuorumSummary, Tagged};
use millrace_wire::messages::describe_quorum_response::{PartitionData, ReplicaState};
use millrace_wire::messages::{DescribeClusterRequest, DescribeQuorumRequest, describe_quorum_request};
use serde::Serialize;

use crate::error::{Error, check};

/// The metadata log's topic name.
const CLUSTER_METADATA: &str = "__cluster_metadata";

/// The time allowed for an election, and the poll interval.
const ELECTION: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A voter that last caught up longer ago is lagging.
const MAX_BEHIND_MS: i64 = 10_000;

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

/// What a broker reports about the controllers.
#[derive(Debug)]
pub enum Quorum {
    /// There is an active controller. Voters come first.
    Described(Vec<Controller>),
    /// The same, for a user who may not describe the cluster.
    Summarized { lagging_voters: usize },
    /// There is no active controller.
    Lost,
    /// The user may not describe the cluster and the broker has no summary, or it lacks DescribeQuorum.
    NotReported,
}

impl Quorum {
    /// Waits up to `election` for a controller to become active.
    pub async fn fetch(client: &Client, election: Duration) -> Result<Quorum, Error> {
        let begun = Instant::now();
        loop {
            let quorum = describe(client).await?;
            if !matches!(quorum, Quorum::Lost) || begun.elapsed() + POLL_INTERVAL > election.min(ELECTION) {
                return Ok(quorum);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Voters first. `None` if unsupported or unauthorized. Empty without an active controller, since only the leader
    /// describes the quorum.
    pub fn members(&self) -> Option<&[Controller]> {
        match self {
            Quorum::Described(members) => Some(members),
            Quorum::Lost => Some(&[]),
            Quorum::Summarized { .. } | Quorum::NotReported => None,
        }
    }

    /// Empty unless the quorum is described.
    pub fn voters(&self) -> impl Iterator<Item = &Controller> {
        self.members().unwrap_or_default().iter().filter(|member| member.role != Role::Observer)
    }

    pub fn leader(&self) -> Option<&Controller> {
        self.voters().find(|voter| voter.role == Role::Leader)
    }

    /// The described voters that the quorum cannot rely on.
    pub fn lagging(&self) -> impl Iterator<Item = &Controller> {
        let leader_ms = self.leader().and_then(|leader| leader.last_caught_up_ms);
        self.voters().filter(move |voter| voter.role == Role::Voter && is_lagging(voter.behind_ms(leader_ms)))
    }

    pub fn lagging_count(&self) -> usize {
        if let Quorum::Summarized { lagging_voters } = self { *lagging_voters } else { self.lagging().count() }
    }
}

impl Controller {
    /// The time since it was last caught up. The leader reports its current time as its own last caught-up time.
    pub fn behind_ms(&self, leader_ms: Option<i64>) -> Option<i64> {
        self.last_caught_up_ms.map(|at| leader_ms.unwrap_or(at) - at)
    }
}

/// Whether a voter is down or too slow. `behind_ms` is `None` if it has not caught up with the present leader yet.
pub fn is_lagging(behind_ms: Option<i64>) -> bool {
    behind_ms.is_none_or(|behind_ms| behind_ms > MAX_BEHIND_MS)
}

/// Fetches [`Quorum::members`].
pub async fn controllers(client: &Client) -> Result<Option<Vec<Controller>>, Error> {
    let quorum = Quorum::fetch(client, client.config().request_timeout / 2).await?;
    Ok(quorum.members().map(<[Controller]>::to_vec))
}

async fn describe(client: &Client) -> Result<Quorum, Error> {
    let partition = describe_quorum_request::PartitionData::default().with_partition_index(0);
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name(CLUSTER_METADATA))
        .with_partitions(vec![partition]);
    let response = match client.send(&DescribeQuorumRequest::default().with_topics(vec![topic])).await {
        Err(error) if error.is_unsupported() => return Ok(Quorum::NotReported),
        response => response?,
    };

    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::ClusterAuthorizationFailed) => return summarize(client).await,
        Some(ErrorCode::NotController | ErrorCode::RequestTimedOut) => return Ok(Quorum::Lost),
        _ => check("controllers", response.error_code, response.error_message.as_deref())?,
    }

    let Some(partition) = response.topics.first().and_then(|topic| topic.partitions.first()) else {
        return Ok(Quorum::NotReported);
    };
    let quorum = Quorum::Described(members(partition));
    Ok(if quorum.leader().is_some() { quorum } else { Quorum::Lost })
}

async fn summarize(client: &Client) -> Result<Quorum, Error> {
    let request = DescribeClusterRequest::default().with_unknown_tagged_fields(Details { is_wanted: true }.tagged());
    Ok(match QuorumSummary::among(&client.send(&request).await?.unknown_tagged_fields) {
        Some(QuorumSummary { has_leader: true, voters_behind_ms }) => {
            let lagging = voters_behind_ms.into_iter().filter(|ms| is_lagging((*ms >= 0).then_some(*ms)));
            Quorum::Summarized { lagging_voters: lagging.count() }
        }
        Some(_) => Quorum::Lost,
        None => Quorum::NotReported,
    })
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
