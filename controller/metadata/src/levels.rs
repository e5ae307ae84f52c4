//! The levels of `millrace.version`.

/// Gates Millrace's own records and RPCs. It is separate from `metadata.version` so that Kafka's levels keep their
/// meaning and their names in Kafka's tools.
pub const MILLRACE_VERSION: &str = "millrace.version";
/// The [`MILLRACE_VERSION`] level that adds controller registration.
pub const CONTROLLERS_REGISTERED: i16 = 1;
/// The [`MILLRACE_VERSION`] level that adds ACLs.
pub const ACL_SUPPORT: i16 = 2;
/// The [`MILLRACE_VERSION`] level that adds SCRAM users and client quotas.
pub const USERS_AND_QUOTAS: i16 = 3;
/// The [`MILLRACE_VERSION`] level that adds delegation tokens.
pub const DELEGATION_TOKENS: i16 = 4;
/// The [`MILLRACE_VERSION`] level that adds named configurations and operations.
pub const CONFIGURATIONS: i16 = 5;
/// The [`MILLRACE_VERSION`] level that adds transactions. Earlier versions would serve aborted records.
pub const TRANSACTIONS: i16 = 6;
/// The [`MILLRACE_VERSION`] level that stores when batches without timestamps were appended.
pub const APPEND_TIMES: i16 = TRANSACTIONS;
/// The [`MILLRACE_VERSION`] level that adds documents, which hold Kinesis streams and delivery streams.
pub const DOCUMENTS: i16 = 7;
/// The [`MILLRACE_VERSION`] level that adds video streams. Earlier versions would serve their topics to Kafka clients.
pub const VIDEO_STREAMS: i16 = 8;
/// The [`MILLRACE_VERSION`] level that lets journal segments become data files (store format 2).
pub const WRITE_ONCE: i16 = 9;
/// The [`MILLRACE_VERSION`] level at which replicas report their logs, for elections and for tombstone expiry.
pub const LOG_REPORTS: i16 = 10;
/// The [`MILLRACE_VERSION`] level that stores high watermarks in the journal.
pub const JOURNALED_HIGH_WATERMARKS: i16 = LOG_REPORTS;
/// The [`MILLRACE_VERSION`] level that encrypts the secrets of delivery streams.
pub const ENCRYPTED_SECRETS: i16 = 11;
/// The [`MILLRACE_VERSION`] level at which an election after an empty ISR is provisional until the first write.
pub const PROVISIONAL_ELECTIONS: i16 = ENCRYPTED_SECRETS;
/// The [`MILLRACE_VERSION`] level at which batches are read and erased by their position in a file (store format 3).
pub const BATCH_PLACES: i16 = 12;
/// The [`MILLRACE_VERSION`] level that stores KMS keys and resource policies in documents.
pub const KEYS_AND_POLICIES: i16 = 13;
/// The [`MILLRACE_VERSION`] level that adds lease tables, event source mappings and stream tags in sequence numbers.
pub const STREAM_CONSUMERS: i16 = 14;
/// The [`MILLRACE_VERSION`] level that adds tiered storage.
pub const TIERED_STORAGE: i16 = 15;
/// The [`MILLRACE_VERSION`] level that adds writes to the schema registry, and the validation of schema ids.
pub const SCHEMA_REGISTRY: i16 = 16;
/// The [`MILLRACE_VERSION`] level that adds links.
pub const LINKS: i16 = 17;
/// The [`MILLRACE_VERSION`] level at which a takeover keeps `acks=1` records and eligible replicas, a partition record
/// can raise the epochs of an existing partition, a cleaner's report holds only while its replica stays in the ISR, and
/// the metadata has the offsets of DeleteRecords.
pub const ONE_HISTORY: i16 = 18;

/// The [`MILLRACE_VERSION`] level at which the metadata has a lease on the bucket, and the offsets that the bucket has lost.
pub const BUCKET_LEASES: i16 = 19;

/// The [`MILLRACE_VERSION`] level at which replicas report their local start offsets, and a topic stays tiered until
/// those are equal.
pub const LOCAL_STARTS: i16 = 20;

/// The [`MILLRACE_VERSION`] level at which a link stores what it knows of its source: in documents, and with group offsets.
pub const LINK_COMPARISONS: i16 = 21;

/// The [`MILLRACE_VERSION`] level at which sequence numbers and the positions of deliveries have leader epochs, a stream
/// stores its horizon, and the metadata has the schema registry's brokers and its highest id.
pub const CONFIRMED_POSITIONS: i16 = 22;

/// The [`MILLRACE_VERSION`] level at which an operation stores the throttles that it replaces.
pub const SAVED_THROTTLES: i16 = 23;

/// The [`MILLRACE_VERSION`] level at which the state of a share partition has the leader epoch of its last record.
pub const SHARE_RECORD_EPOCHS: i16 = 24;
/// The [`MILLRACE_VERSION`] level at which a delivery stream's plan stores the buckets of later versions.
pub const LATER_BUCKETS: i16 = SHARE_RECORD_EPOCHS;
/// The [`MILLRACE_VERSION`] level at which concurrent calls cannot create equal event source mappings.
pub const UNIQUE_MAPPINGS: i16 = SHARE_RECORD_EPOCHS;
