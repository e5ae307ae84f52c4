//! Limits on cluster metadata. A limit that Kafka also has uses Kafka's value.

/// Characters of a topic name (`clients/…/common/internals/Topic.java`).
pub const TOPIC_NAME_MAX: usize = 249;
/// Partitions that one request may create (`ReplicationControlManager.MAX_PARTITIONS_PER_BATCH`).
pub const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;
/// Records per decision, and therefore per Raft entry (`QuorumController.MAX_RECORDS_PER_USER_OP`). It exceeds
/// [`PARTITIONS_PER_REQUEST_MAX`] because creating partitions also writes other records.
pub const RECORDS_PER_DECISION_MAX: usize = 12_000;
/// ACLs that one request may create or delete.
pub const ACLS_PER_REQUEST_MAX: usize = 10_000;
/// ACLs per cluster. Every broker keeps all of them in memory.
pub const ACLS_MAX: usize = 200_000;
/// SCRAM credentials that one request may set or delete.
pub const SCRAM_PER_REQUEST_MAX: usize = 10_000;
/// SCRAM users per cluster. Every broker keeps all of them in memory.
pub const SCRAM_USERS_MAX: usize = 100_000;
/// Bytes of a SCRAM user name or salt. An authenticating client sends the name and receives the salt.
pub const SCRAM_TEXT_MAX: usize = 1024;
/// Entities with client quotas per cluster. Every broker keeps all of them in memory.
pub const QUOTAS_MAX: usize = 100_000;
/// Delegation tokens per cluster. Every broker keeps all of them in memory.
pub const DELEGATION_TOKENS_MAX: usize = 100_000;
/// Delegation tokens per requester. Creating a token needs no ACL, so one user could otherwise exhaust the cluster's
/// limit.
pub const DELEGATION_TOKENS_PER_REQUESTER_MAX: usize = 10_000;
/// Total bytes of the principals in one delegation token.
pub const DELEGATION_TOKEN_TEXT_MAX: usize = 4096;
/// Named configurations per cluster (Amazon MSK allows 100 per account).
pub const CONFIGURATIONS_MAX: usize = 100;
/// Revisions per configuration, as in Amazon MSK.
pub const REVISIONS_MAX: usize = 50;
/// Bytes of the properties of one revision.
pub const REVISION_BYTES_MAX: usize = 16 * 1024;
/// Total bytes of all revisions. Every broker keeps all of them in memory.
pub const REVISIONS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes of a revision's description, and of a broker's reason for rejecting a revision.
pub const DESCRIPTION_BYTES_MAX: usize = 1024;
/// Partitions per rebalance operation. With a throttle, each may need two topic config records in one decision.
pub const REBALANCED_MAX: usize = 5000;
/// Operations that are queued or running.
pub const OPERATIONS_OPEN_MAX: usize = 10;
/// Operations kept in the history. The oldest finished ones are removed first.
pub const OPERATIONS_KEPT: usize = 100;
/// Groups with config overrides per cluster. Every broker keeps all of them in memory.
pub const GROUP_CONFIGS_MAX: usize = 100_000;

/// Client metrics subscriptions. A broker matches each client against all of them.
pub const CLIENT_METRICS_MAX: usize = 100;
/// Producer ids per allocation (`ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`).
pub const PRODUCER_ID_BLOCK: i64 = 1000;
/// Log directories of one broker.
pub const DIRS_PER_BROKER_MAX: usize = 1024;
/// Elections per periodic sweep (`ReplicationControlManager.MAX_ELECTIONS_PER_IMBALANCE`).
pub const ELECTIONS_PER_SWEEP_MAX: usize = 1000;
/// Deleted topics whose ids the metadata keeps, so that a broker that was offline deletes their logs.
pub const DELETED_TOPICS_KEPT: usize = 20_000;
/// Bytes of one document. A stream with 10,000 shards needs about 2 MiB.
pub const DOCUMENT_BYTES_MAX: usize = 8 << 20;
/// Total bytes of all documents. Every broker keeps all of them in memory.
pub const DOCUMENTS_BYTES_MAX: usize = 64 << 20;
/// Further bytes from `millrace.version` 22 on. The front ends keep them from the users who have filled the others.
pub const DOCUMENTS_RESERVE_BYTES: usize = DOCUMENTS_BYTES_MAX;
/// Further bytes that only running deliveries may use. Each plan repeats its delivery stream's destination.
pub const DELIVERY_RESERVE_BYTES: usize = DOCUMENTS_BYTES_MAX;

/// A front end's fetch that waits, and asks for at most this many bytes, gets no larger batch. Those of release 0.2.0 ask
/// for more.
pub const FRONT_END_WAITING_FETCH_BYTES: usize = 64 << 10;
/// Links per cluster.
pub const LINKS_MAX: usize = 32;
/// Characters of a link's name.
pub const LINK_NAME_MAX: usize = 64;
/// ACLs that one link copies, and likewise its quotas. Each change of them rewrites the link's record.
pub const LINK_ACLS_MAX: usize = 10_000;
/// The deleted topics that one link remembers.
pub const LINK_DELETED_TOPICS_MAX: usize = 10_000;

/// The least number of leader epochs that a partition skips in its first rollback, and in any with a wrong clock.
pub const ROLLBACK_EPOCH_GAP: i32 = 10_000;

/// Whether a partition in this leader epoch may ever have been rolled back.
pub fn follows_rollback(leader_epoch: i32) -> bool {
    leader_epoch >= ROLLBACK_EPOCH_GAP
}

#[doc(hidden)]
pub use crate::compat::in_limits::*;
