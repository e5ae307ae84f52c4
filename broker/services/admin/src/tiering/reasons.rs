//! The reasons for which a replica keeps its oldest batch, as the brokers name them.

pub const AWAITS_BUCKET: &str = "awaits_bucket";
pub const NO_LOCAL_RETENTION: &str = "no_local_retention";
pub const INTERNAL_TOPIC: &str = "internal_topic";
pub const EMPTY: &str = "empty";

const EXPLANATIONS: [(&str, &str); 16] = [
    (AWAITS_BUCKET, "the leader lacks uploaded records, and serves nothing until it has read the bucket"),
    (INTERNAL_TOPIC, "internal topics are uploaded, but never leave the disks"),
    ("tiering_off", "the broker runs without remote.log.storage.system.enable=true"),
    ("disabling", "tiering ends once all replicas are in sync and have the same local records"),
    ("storage_failed", "the data directory has failed"),
    ("copy_disabled", "remote.log.copy.disable=true stops uploads and evictions"),
    (
        NO_LOCAL_RETENTION,
        "the local retention equals the total retention, which is the default; set local.retention.ms or \
         local.retention.bytes",
    ),
    ("high_watermark", "the high watermark has not passed them yet; check the in-sync replicas"),
    ("local_retention", "they are within local.retention.ms and local.retention.bytes"),
    ("bucket_not_owned", "the bucket does not belong to this cluster"),
    ("bucket_damaged", "the bucket has lost them, or its index cannot be read"),
    ("upload_failing", "uploads fail"),
    ("next_eviction", "they are uploaded, and leave after the next round of uploads"),
    ("open_transaction", "an open transaction blocks their upload; `millrace txn list --open` names it"),
    ("copy_lag", "remote.copy.lag.ms or remote.copy.lag.bytes delays their upload"),
    ("next_upload", "they wait for the next upload"),
];

/// Continues "records stay on the disk because". A newer broker's reason stays as it is.
pub fn explain(reason: &str) -> &str {
    EXPLANATIONS.iter().find(|(name, _)| *name == reason).map_or(reason, |(_, explanation)| explanation)
}
