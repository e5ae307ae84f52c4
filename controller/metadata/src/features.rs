//! Feature versioning (KIP-584): a cluster finalizes a feature level once every node supports it.

use std::collections::BTreeMap;
use std::fmt;

use crate::document::{LINK_KEY_PREFIX, REGISTRY_KEY_PREFIX, THROTTLE_KEY_PREFIX};
use crate::error::{ApiError, ErrorCode};
use crate::image::Image;
pub use crate::levels::*;
use crate::record::{FeatureRange, Nodes, Record};

/// A feature that this version supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    /// The range of supported levels. Level 0 disables the feature.
    pub min: i16,
    pub max: i16,
    /// The level of a new cluster.
    pub default: i16,
}

/// Kafka's feature for the records and requests that a cluster uses. Clients and tools expect it.
pub const METADATA_VERSION: &str = "metadata.version";
/// Eligible leader replicas (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";

/// Kafka's feature for consumer groups (KIP-848). Earlier versions would ignore their records.
pub const GROUP_VERSION: &str = "group.version";
/// Kafka's feature for share groups (KIP-932).
pub const SHARE_VERSION: &str = "share.version";
/// Kafka's feature for streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";
/// Kafka's feature for the transaction protocol. At level 2 clients bump their epoch with each transaction (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Every feature, sorted by name. Metadata level 30 is Kafka's 4.3-IV0. Level 7 is 3.3-IV3, the oldest that a Kafka 4
/// cluster supports.
pub const TABLE: &[Feature] = &[
    Feature { name: ELIGIBLE_LEADER_REPLICAS, min: 0, max: 1, default: 1 },
    Feature { name: GROUP_VERSION, min: 0, max: 1, default: 1 },
    Feature { name: METADATA_VERSION, min: 7, max: 30, default: 30 },
    Feature { name: MILLRACE_VERSION, min: 0, max: SHARE_RECORD_EPOCHS, default: SHARE_RECORD_EPOCHS },
    Feature { name: SHARE_VERSION, min: 0, max: 1, default: 1 },
    Feature { name: STREAMS_VERSION, min: 0, max: 1, default: 1 },
    Feature { name: TRANSACTION_VERSION, min: 0, max: 2, default: 2 },
];

/// The features assumed for a controller whose version is too old to report them.
pub const LEGACY_TABLE: &[Feature] = &[
    Feature { name: ELIGIBLE_LEADER_REPLICAS, min: 0, max: 1, default: 1 },
    Feature { name: METADATA_VERSION, min: 7, max: 30, default: 30 },
];

pub fn find<'a>(table: &'a [Feature], name: &str) -> Option<&'a Feature> {
    table.iter().find(|f| f.name == name)
}

/// The supported ranges in the form that a node advertises.
pub fn ranges(table: &[Feature]) -> Vec<FeatureRange> {
    table.iter().map(|f| FeatureRange { name: f.name.to_owned(), min: f.min, max: f.max }).collect()
}

/// A finalized level that this version does not know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownLevel {
    pub name: String,
    pub level: i16,
    /// The highest level that this version knows, or 0 if it does not know the feature.
    pub known: i16,
}

/// Returns the first level that exceeds `table`. A node with that table may misread the level's records.
pub fn unknown_level<'a>(
    table: &[Feature],
    levels: impl IntoIterator<Item = (&'a String, &'a i16)>,
) -> Option<UnknownLevel> {
    for (name, level) in levels {
        let known = find(table, name).map_or(0, |f| f.max);
        if *level > known {
            return Some(UnknownLevel { name: name.clone(), level: *level, known });
        }
    }
    None
}

/// A finalized level that a node does not support, which prevents it from joining.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsupported {
    pub name: String,
    pub level: i16,
    pub min: i16,
    pub max: i16,
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Unsupported { name, level, min, max } = self;
        write!(f, "The cluster runs {name} at level {level}; this node supports {min} to {max}.")
    }
}

/// The range that a node advertised for a feature, or `(0, 0)` if it does not know the feature.
pub fn range_of(ranges: &[FeatureRange], name: &str) -> (i16, i16) {
    ranges.iter().find(|f| f.name == name).map_or((0, 0), |f| (f.min, f.max))
}

/// Returns the first finalized level outside a node's ranges.
pub fn unsupported(levels: &BTreeMap<String, i16>, ranges: &[FeatureRange]) -> Option<Unsupported> {
    for (name, level) in levels {
        let (min, max) = range_of(ranges, name);
        if !(min..=max).contains(level) {
            return Some(Unsupported { name: name.clone(), level: *level, min, max });
        }
    }
    None
}

/// The feature level that must be finalized before this record is written. Every new record type or field needs an arm
/// here, because an older version would reject the type or drop the field.
pub fn required_level(record: &Record) -> Option<(&'static str, i16)> {
    match record {
        Record::RegisterController(_) => Some((MILLRACE_VERSION, CONTROLLERS_REGISTERED)),
        Record::Acl(_) | Record::RemoveAcl(_) => Some((MILLRACE_VERSION, ACL_SUPPORT)),
        Record::ScramUser(_) | Record::RemoveScramUser { .. } | Record::ScramDecoy(_) => {
            Some((MILLRACE_VERSION, USERS_AND_QUOTAS))
        }
        Record::ClientQuota(_) => Some((MILLRACE_VERSION, USERS_AND_QUOTAS)),
        Record::DelegationToken(_) | Record::RemoveDelegationToken { .. } => {
            Some((MILLRACE_VERSION, DELEGATION_TOKENS))
        }
        Record::Revision(_)
        | Record::RemoveConfiguration { .. }
        | Record::AppliedRevision(_)
        | Record::RevisionReport(_)
        | Record::Operation(_)
        | Record::RemoveOperation { .. }
        | Record::Drained { .. } => Some((MILLRACE_VERSION, CONFIGURATIONS)),
        Record::Document(document) if document.key.starts_with(LINK_KEY_PREFIX) => {
            Some((MILLRACE_VERSION, LINK_COMPARISONS))
        }
        Record::Document(document) if document.key.starts_with(REGISTRY_KEY_PREFIX) => {
            Some((MILLRACE_VERSION, CONFIRMED_POSITIONS))
        }
        Record::Document(document) if document.key.starts_with(THROTTLE_KEY_PREFIX) => {
            Some((MILLRACE_VERSION, SAVED_THROTTLES))
        }
        Record::Document(_) | Record::RemoveDocument { .. } => Some((MILLRACE_VERSION, DOCUMENTS)),
        Record::ReplicaLogs { logs, .. } if !logs.trims.is_empty() => Some((MILLRACE_VERSION, ONE_HISTORY)),
        Record::ReplicaLogs { .. } => Some((MILLRACE_VERSION, LOG_REPORTS)),
        Record::BucketClaim(_) | Record::RemoteHead { .. } => Some((MILLRACE_VERSION, TIERED_STORAGE)),
        Record::BucketLease(_) | Record::BucketDamage { .. } => Some((MILLRACE_VERSION, BUCKET_LEASES)),
        Record::LocalStarts { .. } | Record::DisableTiering { .. } => Some((MILLRACE_VERSION, LOCAL_STARTS)),
        Record::Link(_) | Record::RemoveLink { .. } | Record::TopicCopy { .. } => Some((MILLRACE_VERSION, LINKS)),
        Record::Partition { partition, .. } if !partition.elr.is_empty() => Some((ELIGIBLE_LEADER_REPLICAS, 1)),
        Record::PartitionChange { delta, .. } if has_nodes(&delta.elr) || has_nodes(&delta.last_known_elr) => {
            Some((ELIGIBLE_LEADER_REPLICAS, 1))
        }
        Record::ClusterId { .. }
        | Record::RegisterBroker { .. }
        | Record::BrokerChange { .. }
        | Record::UnregisterBroker { .. }
        | Record::Topic { .. }
        | Record::Partition { .. }
        | Record::PartitionChange { .. }
        | Record::RemoveTopic { .. }
        | Record::Config { .. }
        | Record::FeatureLevel { .. }
        | Record::ProducerIds { .. }
        | Record::Counters { .. } => None,
    }
}

fn has_nodes(nodes: &Option<Nodes>) -> bool {
    nodes.as_ref().is_some_and(|nodes| !nodes.is_empty())
}

/// Returns the first feature level that a sequence of records requires and the cluster lacks. A level that one record
/// sets applies to the records after it.
pub fn missing_level<'a>(
    levels: &BTreeMap<String, i16>,
    records: impl IntoIterator<Item = &'a Record>,
) -> Option<(&'static str, i16)> {
    let mut changed: BTreeMap<&str, i16> = BTreeMap::new();
    for record in records {
        if let Record::FeatureLevel { name, level } = record {
            changed.insert(name, *level);
        }

        let Some((name, required)) = required_level(record) else { continue };
        let current = changed.get(name).or_else(|| levels.get(name)).copied().unwrap_or(0);
        if current < required {
            return Some((name, required));
        }
    }
    None
}

/// Checks that [`MILLRACE_VERSION`] is at least `level`. `what` names the gated feature, in the plural.
///
/// # Errors
/// `UNSUPPORTED_VERSION` if the level is lower.
pub fn require(image: &Image, level: i16, what: &str) -> Result<(), ApiError> {
    if image.level(MILLRACE_VERSION) >= level {
        return Ok(());
    }
    let why = format!("{what} need {MILLRACE_VERSION} at level {level}; raise it with `millrace cluster upgrade`.");
    Err(ApiError::new(ErrorCode::UnsupportedVersion, why))
}

/// [`require`] for named configurations and operations.
pub fn require_configurations(image: &Image) -> Result<(), ApiError> {
    require(image, CONFIGURATIONS, "Configurations and operations")
}

/// Checks that [`GROUP_VERSION`] enables the consumer protocol.
pub fn require_consumer_groups(image: &Image) -> Result<(), ApiError> {
    require_protocol(image, GROUP_VERSION, "consumer")
}

/// Checks that [`SHARE_VERSION`] enables the share protocol.
pub fn require_share_groups(image: &Image) -> Result<(), ApiError> {
    require_protocol(image, SHARE_VERSION, "share")
}

/// Checks that [`STREAMS_VERSION`] enables the streams protocol.
pub fn require_streams_groups(image: &Image) -> Result<(), ApiError> {
    require_protocol(image, STREAMS_VERSION, "streams")
}

fn require_protocol(image: &Image, feature: &str, protocol: &str) -> Result<(), ApiError> {
    if image.level(feature) >= 1 {
        return Ok(());
    }
    let why = format!(
        "The {protocol} protocol is not enabled on this cluster. Once all nodes are upgraded, run `millrace cluster upgrade {feature}=1`, or `kafka-features.sh --bootstrap-server HOST:PORT upgrade --feature {feature}=1`."
    );
    Err(ApiError::new(ErrorCode::UnsupportedVersion, why))
}

/// [`require`] for transactions.
pub fn require_transactions(image: &Image) -> Result<(), ApiError> {
    require(image, TRANSACTIONS, "Transactions").map_err(|_| {
        let why = format!(
            "Transactions are not enabled on this cluster. Once all nodes are upgraded, run `millrace cluster upgrade`, or `kafka-features.sh --bootstrap-server HOST:PORT upgrade --feature {MILLRACE_VERSION}={TRANSACTIONS} --feature {TRANSACTION_VERSION}=2`."
        );
        ApiError::new(ErrorCode::UnsupportedVersion, why)
    })
}

/// [`require`] for documents.
pub fn require_documents(image: &Image) -> Result<(), ApiError> {
    require(image, DOCUMENTS, "The AWS APIs")
}

/// [`require`] for delegation tokens.
pub fn require_delegation_tokens(image: &Image) -> Result<(), ApiError> {
    require(image, DELEGATION_TOKENS, "Delegation tokens")
}

#[doc(hidden)]
pub use crate::compat::in_features::*;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::DirId;
    use crate::record::ControllerRegistration;

    fn levels(of: &[(&str, i16)]) -> BTreeMap<String, i16> {
        of.iter().map(|(name, level)| ((*name).to_owned(), *level)).collect()
    }

    #[test]
    fn levels_of_newer_versions_are_detected() {
        let own: BTreeMap<String, i16> = TABLE.iter().map(|f| (f.name.to_owned(), f.max)).collect();
        assert_eq!(unknown_level(TABLE, &own), None);
        let newer = unknown_level(TABLE, &levels(&[(METADATA_VERSION, 31)]));
        assert_eq!(newer, Some(UnknownLevel { name: METADATA_VERSION.to_owned(), level: 31, known: 30 }));
        assert_eq!(unknown_level(TABLE, &levels(&[("new.feature", 1)])).map(|n| n.known), Some(0));
        assert_eq!(unknown_level(LEGACY_TABLE, &own).map(|n| n.name), Some(GROUP_VERSION.to_owned()));
    }

    #[test]
    fn unsupported_levels_are_detected() {
        let running = levels(&[(METADATA_VERSION, 30), (MILLRACE_VERSION, 1)]);
        assert_eq!(unsupported(&running, &ranges(TABLE)), None);
        let found = unsupported(&running, &ranges(LEGACY_TABLE)).unwrap();
        assert_eq!((&*found.name, found.level, found.min, found.max), (MILLRACE_VERSION, 1, 0, 0));
        assert!(found.to_string().contains("millrace.version at level 1"), "{found}");
        assert_eq!(unsupported(&levels(&[(METADATA_VERSION, 30)]), &ranges(LEGACY_TABLE)), None);
    }

    #[test]
    fn records_require_their_feature_level() {
        let me = ControllerRegistration { id: 1, dir: DirId([1; 16]), features: vec![] };
        let new = Record::RegisterController(Box::new(me));
        let raise = |level| Record::FeatureLevel { name: MILLRACE_VERSION.to_owned(), level };
        let (before, after) = (levels(&[(METADATA_VERSION, 30)]), levels(&[(MILLRACE_VERSION, 1)]));
        assert_eq!(missing_level(&before, [&new]), Some((MILLRACE_VERSION, 1)));
        assert_eq!(missing_level(&after, [&new]), None);
        assert_eq!(missing_level(&before, [&raise(1), &new]), None);
        assert_eq!(missing_level(&before, [&new, &raise(1)]), Some((MILLRACE_VERSION, 1)));
        assert_eq!(missing_level(&after, [&raise(0), &new]), Some((MILLRACE_VERSION, 1)));
    }
}
