//! Asks a broker to take the snapshots of all running brokers as one consistent cut.

use std::time::Duration;

use millrace_client::{Broker, Client};
use millrace_metadata::ErrorCode;
use millrace_wire::extensions::{BackupRequest, backup_action};

use crate::admin::brokers::{State, cluster};
use crate::error::{Error, check};

/// The attempts outlast the session of a broker that has just stopped.
const ATTEMPTS_MAX: u32 = 10;
/// The wait grows by this much after each attempt.
const BACKOFF_STEP: Duration = Duration::from_millis(400);

/// The brokers of a cluster, sorted by id.
pub struct Members {
    pub cluster_id: String,
    pub running: Vec<Broker>,
    pub absent: Vec<i32>,
}

impl Members {
    pub async fn list(client: &Client) -> Result<Members, Error> {
        let cluster = cluster(client).await?;
        let mut members = Members { cluster_id: cluster.id, running: Vec::new(), absent: Vec::new() };
        for broker in cluster.brokers {
            if broker.state == State::Fenced {
                members.absent.push(broker.id);
            } else {
                members.running.push(Broker { id: broker.id, host: broker.host, port: broker.port });
            }
        }
        Ok(members)
    }

    pub fn running_ids(&self) -> Vec<i32> {
        self.running.iter().map(|broker| broker.id).collect()
    }
}

pub struct Cut {
    pub members: Members,
    /// `None` if a broker is too old for a cut. Each then takes its own snapshot.
    pub snapshot: Option<i64>,
    /// The partitions of which no running broker has all records.
    pub incomplete: Vec<String>,
    /// What the backup depends on.
    pub note: Option<String>,
}

impl Cut {
    /// Repeats the attempt while brokers stop or start, or replicas change.
    pub async fn take(client: &Client, max_pause_ms: i32) -> Result<Cut, Error> {
        for attempt in 1..ATTEMPTS_MAX {
            match Cut::attempt(client, max_pause_ms).await {
                Err(error) if is_transient(&error) => eprintln!("millrace: retrying: {}", error.what()),
                result => return result,
            }
            tokio::time::sleep(BACKOFF_STEP * attempt).await;
        }
        Cut::attempt(client, max_pause_ms).await
    }

    async fn attempt(client: &Client, max_pause_ms: i32) -> Result<Cut, Error> {
        let members = Members::list(client).await?;
        let coordinator = members.running.first().ok_or_else(|| unavailable("No broker is running."))?;

        let request = BackupRequest { action: backup_action::CUT, max_pause_ms, ..Default::default() };
        let timeout = client.config().request_timeout + Duration::from_millis(max_pause_ms.unsigned_abs().into());
        let response = client.dedicated_with_timeout(coordinator, timeout).send(&request).await?;
        match check("backup", response.error_code, response.error_message.as_deref()) {
            // The coordinator does not know the action, or another broker does not.
            Err(Error::Refused { code: ErrorCode::InvalidRequest | ErrorCode::UnsupportedVersion, .. }) => {
                Cut::unsupported(members)
            }
            Err(error) => Err(error),
            Ok(()) if response.brokers != members.running_ids() => Err(unavailable("A broker has started or stopped.")),
            Ok(()) => Ok(Cut {
                members,
                snapshot: Some(response.snapshot),
                incomplete: response.incomplete,
                note: response.error_message.filter(|note| !note.is_empty()),
            }),
        }
    }

    fn unsupported(members: Members) -> Result<Cut, Error> {
        if let Some(id) = members.absent.first() {
            let what = format!("broker {id} is not running, and a backup of release 0.2.0 needs all brokers");
            return Err(Error::failed(what, "Start it, or unregister it with `millrace broker remove`."));
        }
        Ok(Cut { members, snapshot: None, incomplete: Vec::new(), note: None })
    }
}

fn unavailable(message: &str) -> Error {
    Error::Refused { subject: "backup".to_owned(), code: ErrorCode::BrokerNotAvailable, message: message.to_owned() }
}

fn is_transient(error: &Error) -> bool {
    match error {
        Error::Refused { code, .. } => matches!(code, ErrorCode::BrokerNotAvailable | ErrorCode::ReplicaNotAvailable),
        Error::Unreachable { .. } => true,
        Error::Call(_) => !error.is_unsupported() && !error.is_timeout(),
        Error::Handshake { .. }
        | Error::Unknown(_)
        | Error::Usage { .. }
        | Error::Failed { .. }
        | Error::Interrupted => false,
    }
}
