//! What links need from the broker that runs them.

use std::path::PathBuf;

use millrace_client::pool::LocalBroker;
use millrace_metadata::config::BrokerDefaults;
use millrace_metadata::link::LinkCommand;
use millrace_metadata::{ApiError, Command, ErrorCode, Reply};
use millrace_replica::ReplicaManager;

pub trait LinkHost: LocalBroker {
    fn replicas(&self) -> &ReplicaManager;

    fn settings(&self) -> HostSettings;

    /// `offset.metadata.max.bytes`
    fn offset_metadata_limit(&self) -> usize {
        usize::MAX
    }

    /// Whether an authorizer has `allow.everyone.if.no.acl.found`.
    fn allows_everyone(&self) -> bool {
        false
    }

    /// Wall-clock time.
    fn now_ms(&self) -> i64;
}

/// The current values of the broker's settings.
pub struct HostSettings {
    pub topic_defaults: BrokerDefaults,
    /// `default.replication.factor`
    pub replication_factor: i16,
    /// `memory.limit`, in bytes.
    pub memory_limit: u64,
    /// `secrets.keys.location`
    pub key_file: Option<PathBuf>,
    /// Whether ACLs are enforced.
    pub has_authorizer: bool,
}

impl dyn LinkHost + '_ {
    pub(crate) async fn change_link(
        &self,
        link: u64,
        command: LinkCommand,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        match self.submit(Command::Link { link, command, validate_only }).await? {
            Reply::Link(result) => result,
            _ => Err(ErrorCode::UnknownServerError.into()),
        }
    }
}
