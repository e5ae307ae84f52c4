//! Named bounds of the cluster's metadata. Where Kafka has the same bound, its value is used.

/// Characters of a topic name (`clients/…/common/internals/Topic.java`).
pub const TOPIC_NAME_MAX: usize = 249;
/// Partitions that one request may create (`ReplicationControlManager.MAX_PARTITIONS_PER_BATCH`).
pub const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;
/// Records of one decision, and so of one Raft entry (`QuorumController.MAX_RECORDS_PER_USER_OP`). Creating the
/// partitions above makes some records more.
pub const RECORDS_PER_DECISION_MAX: usize = 12_000;
/// Access rules that one request may create or delete.
pub const ACLS_PER_REQUEST_MAX: usize = 10_000;
/// Access rules of a cluster. Every broker holds them all.
pub const ACLS_MAX: usize = 200_000;
/// SCRAM credentials that one request may set or delete.
pub const SCRAM_PER_REQUEST_MAX: usize = 10_000;
/// SCRAM users of a cluster. Every broker holds them all.
pub const SCRAM_USERS_MAX: usize = 100_000;
/// Bytes of the name of a SCRAM user, and of the salt of a credential: whoever logs in sends the one and gets the other.
pub const SCRAM_TEXT_MAX: usize = 1024;
/// Entities of a cluster that have client quotas. Every broker holds them all.
pub const QUOTAS_MAX: usize = 100_000;
/// Delegation tokens of a cluster. Every broker holds them all.
pub const DELEGATION_TOKENS_MAX: usize = 100_000;
/// Delegation tokens that one principal may have asked for: nobody needs a right to have some, and one user must not
/// take them from the others.
pub const DELEGATION_TOKENS_PER_REQUESTER_MAX: usize = 10_000;
/// Bytes of all principals that a delegation token names.
pub const DELEGATION_TOKEN_TEXT_MAX: usize = 4096;
/// Configurations of a cluster (Amazon MSK: 100 for an account).
pub const CONFIGURATIONS_MAX: usize = 100;
/// Revisions of one configuration (Amazon MSK's number).
pub const REVISIONS_MAX: usize = 50;
/// Bytes of the properties of one revision.
pub const REVISION_BYTES_MAX: usize = 16 * 1024;
/// Bytes of all revisions of a cluster. Every broker holds them all.
pub const REVISIONS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes of the description of a revision, and of a reason that a broker gives.
pub const DESCRIPTION_BYTES_MAX: usize = 1024;
/// Partitions that one operation rebalances. With a limit for copying, each may need two settings of its topic in one decision.
pub const REBALANCED_MAX: usize = 5000;
/// Operations that may wait or run.
pub const OPERATIONS_OPEN_MAX: usize = 10;
/// Operations of which the cluster knows; the oldest of those that are over go first.
pub const OPERATIONS_KEPT: usize = 100;
/// Groups of a cluster that have settings of their own. Every broker holds them all.
pub const GROUP_CONFIGS_MAX: usize = 100_000;
/// Characters of a configuration value.
pub const CONFIG_VALUE_MAX: usize = 32_767;
/// Producer ids that a broker gets at once (`ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`).
pub const PRODUCER_ID_BLOCK: i64 = 1000;
/// Replicas of one partition: replica counts are 16 bit numbers on the wire.
pub const REPLICATION_FACTOR_MAX: i16 = i16::MAX;
/// Log directories of one broker.
pub const DIRS_PER_BROKER_MAX: usize = 1024;
/// Elections that one periodic sweep does (`ReplicationControlManager.MAX_ELECTIONS_PER_IMBALANCE`).
pub const ELECTIONS_PER_SWEEP_MAX: usize = 1000;
/// Deleted topics whose ids the metadata keeps, so that a broker that was offline deletes their logs.
pub const DELETED_TOPICS_KEPT: usize = 20_000;
