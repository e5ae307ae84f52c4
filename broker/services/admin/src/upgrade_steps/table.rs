//! The rows of `docs/upgrading.md` that a client can check.

use millrace_metadata::features::{
    BUCKET_LEASES, CONFIGURATIONS, CONFIRMED_POSITIONS, LINK_COMPARISONS, LINKS, LOCAL_STARTS, LOG_REPORTS,
    ONE_HISTORY, SAVED_THROTTLES, SHARE_RECORD_EPOCHS, WRITE_ONCE,
};

use super::usage::Uses::{self, Compaction, Links, MinIsr, Replication, Setting, ShareGroups, Throttles};

const AUTHORIZER: Uses = Setting("authorizer.class.name");
const AWS: Uses = Setting("aws.listeners");
const REGISTRY: Uses = Setting("schema.registry.listeners");
const TIERING: Uses = Setting("remote.log.storage.system.enable");

/// A fix that takes effect only at a level of `millrace.version`.
pub struct Protection {
    pub level: i16,
    pub applies_to: &'static [Uses],
    pub risk: &'static str,
}

/// Its steps apply until the cluster has left its highest level.
pub struct Release {
    pub name: &'static str,
    pub level: i16,
    pub steps: &'static [Step],
}

pub struct Step {
    pub applies_to: &'static [Uses],
    pub change: &'static str,
    pub action: &'static str,
}

pub const PROTECTIONS: &[Protection] = &[
    Protection {
        level: LOG_REPORTS,
        applies_to: &[Replication],
        risk: "a restored snapshot or a reassignment can lose records, or revive deleted ones",
    },
    Protection {
        level: LINKS,
        applies_to: &[Replication],
        risk: "a replica that returns can acknowledge a producer's retry without storing it",
    },
    Protection {
        level: ONE_HISTORY,
        applies_to: &[Replication, MinIsr],
        risk: "a replica that returns after an outage can erase acks=1 records",
    },
    Protection {
        level: BUCKET_LEASES,
        applies_to: &[TIERING],
        risk: "a copy of this cluster can delete records in its bucket",
    },
    Protection {
        level: LOCAL_STARTS,
        applies_to: &[TIERING, Replication],
        risk: "turning tiering off deletes the records that only followers have",
    },
    Protection {
        level: LINK_COMPARISONS,
        applies_to: &[Links],
        risk: "a promotion can skip records, or keep deleted keys",
    },
    Protection {
        level: CONFIRMED_POSITIONS,
        applies_to: &[AWS],
        risk: "readers of streams skip records after an unclean election or a restore",
    },
    Protection { level: CONFIRMED_POSITIONS, applies_to: &[REGISTRY], risk: "a restore issues schema ids again" },
    Protection {
        level: SAVED_THROTTLES,
        applies_to: &[Throttles],
        risk: "a drain or a rebalance deletes your replication throttles",
    },
    Protection {
        level: SHARE_RECORD_EPOCHS,
        applies_to: &[ShareGroups],
        risk: "share groups skip new records after an unclean election",
    },
];

pub const RELEASES: [Release; 3] = [
    Release { name: "0.1.0", level: CONFIGURATIONS, steps: FROM_0_1 },
    Release { name: "0.2.0", level: WRITE_ONCE, steps: FROM_0_2 },
    Release { name: "0.3.0", level: LINKS, steps: FROM_0_3 },
];

const FROM_0_1: &[Step] = &[
    Step {
        applies_to: &[Setting("sasl.oauthbearer.jwks.endpoint.url")],
        change: "a token with an aud claim needs a configured audience",
        action: "Set sasl.oauthbearer.expected.audience.",
    },
    Step {
        applies_to: &[AUTHORIZER],
        change: "a new node needs ClusterAction on a PLAINTEXT controller listener",
        action: "Secure that listener, or add an ACL for the nodes' hosts.",
    },
    Step {
        applies_to: &[Setting("http.listeners")],
        change: "http.listeners also serves the web console",
        action: "Set console.enable=false if you do not want it.",
    },
];

const FROM_0_2: &[Step] = &[
    Step {
        applies_to: &[Replication, Compaction],
        change: "existing differences between compacted replicas stay",
        action: "Reassign a replica away and back if it was restored, repaired or elected uncleanly.",
    },
    Step {
        applies_to: &[Replication],
        change: "older backups still restore, but can tear transactions",
        action: "Take a new backup after the upgrade.",
    },
    Step {
        applies_to: &[Setting("allow.everyone.if.no.acl.found")],
        change: "IAM users, backups, connectors and other users' tokens need an explicit grant",
        action: "Put the brokers and an administrator into super.users, and then add the ACLs.",
    },
    Step {
        applies_to: &[AUTHORIZER, AWS],
        change: "ClusterAction alone does not let a broker serve AWS calls from another's partitions",
        action: "First add the brokers to super.users.",
    },
    Step {
        applies_to: &[Setting("aws.s3.endpoint")],
        change: "brokers ignore aws.s3.endpoint in a cluster configuration",
        action: "First copy it into each node's file.",
    },
];

const FROM_0_3: &[Step] = &[
    Step {
        applies_to: &[TIERING],
        change: "a restored or copied cluster does not take the bucket by itself",
        action: "Add `millrace backup take-over` to your recovery procedure.",
    },
    Step {
        applies_to: &[Setting("rsm.config.aws.access.key.id")],
        change: "the AWS_* variables for encryption and bulk deletion apply to the bucket",
        action: "Unset those that are meant for other programs.",
    },
    Step {
        applies_to: &[Compaction],
        change: "each compacted log is cleaned once from its start",
        action: "log.cleaner.io.max.bytes.per.second limits the rate.",
    },
    Step {
        applies_to: &[Links],
        change: "the source's later commits replace those of groups that have moved here",
        action: "First exclude those groups. Afterwards, run `millrace link verify` once.",
    },
    Step {
        applies_to: &[REGISTRY],
        change: "a schema registry without authentication serves only its own machine",
        action: "Add a SASL listener, or set schema.registry.auth.listener.name.",
    },
    Step {
        applies_to: &[AWS],
        change: "Firehose skips the records of a stream that are beyond its retention",
        action: "Raise the retention if a delivery lags that far.",
    },
];
