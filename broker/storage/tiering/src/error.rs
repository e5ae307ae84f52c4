//! Why work with the bucket failed.

use millrace_log::LogError;
use millrace_metadata::ApiError;
use millrace_metadata::tiering::Damage;
use millrace_records::DecodeError;
use millrace_replica::{FollowError, RemoteError};
use millrace_store::StoreError;

use crate::bucket::{BucketError, RequestError};

#[derive(Debug, Clone, thiserror::Error)]
pub enum TieringError {
    /// See [`RequestError::Unavailable`].
    #[error(transparent)]
    Bucket(#[from] BucketError),
    /// See [`RequestError::Denied`].
    #[error("{0}")]
    Denied(String),
    /// The server refuses to read this data object, for example because it is archived.
    #[error("{message}")]
    DeniedObject { name: String, message: String },
    #[error("the bucket lacks the object {0}; restore it from the bucket's versions, or delete the records")]
    Missing(String),
    #[error("the object {0} is damaged; restore it from the bucket's versions, or delete the records")]
    Damaged(String),
    #[error("the damage begins at offset {} and ends before {}: {cause}", .damage.start, .damage.end)]
    Unreadable { damage: Damage, cause: Box<TieringError> },
    #[error(
        "this replica may have the last copy of offsets {} to {}, which the bucket has lost; put the object back, or delete the records",
        .0.start,
        .0.end - 1
    )]
    LastCopy(Damage),
    #[error(
        "the bucket lacks this cluster's claim; give all brokers the same rsm.config.url, and share a directory between them; if only the claim is lost, run `millrace backup take-over`"
    )]
    Unclaimed,
    #[error(
        "the bucket is an older copy, or has lost its leases; check rsm.config.url, or run `millrace backup take-over`"
    )]
    BucketBehind,
    #[error(
        "the bucket belongs to another cluster, with the id {0}; choose another prefix in rsm.config.url, or run `millrace backup restore`"
    )]
    Foreign(String),
    #[error("another cluster was restored from the bucket or took it over; this one no longer uploads or deletes")]
    Superseded,
    #[error(
        "this cluster is a copy or was rolled back, and only reads the bucket until you run `millrace backup take-over`"
    )]
    AwaitsTakeover,
    #[error(
        "another copy of this cluster has used the bucket; run `millrace backup take-over` on the one that should keep it"
    )]
    Disputed,
    #[error(
        "this cluster's metadata is too old for the bucket, or objects are lost; restore with `millrace backup restore URL`, or give up the missing records with `millrace backup take-over --accept-loss`"
    )]
    Outdated,
    #[error(
        "the server ignores If-None-Match on PUT, so two clusters could own the bucket; upgrade it, or use another one"
    )]
    IgnoresConditions,
    /// The command may still take effect.
    #[error("the controller did not commit: {0}")]
    Controller(#[from] ApiError),
    #[error(
        "the upload took so long that its objects may be swept; raise remote.log.erasure.deadline.ms or remote.log.manager.copy.max.bytes.per.second"
    )]
    GenerationClosed,
    #[error("cannot read the batch at offset {offset}: {cause}")]
    Batch { offset: i64, cause: DecodeError },
    /// The log or its leader changed. The work is due again.
    #[error("the log changed meanwhile")]
    Interrupted,
    #[error(transparent)]
    Storage(StoreError),
    #[error(transparent)]
    Rebuild(FollowError),
}

/// The failures that have a remedy of their own, whatever work met them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// An object is missing, damaged or denied.
    Damage,
    Unclaimed,
    Foreign,
    Superseded,
    AwaitsTakeover,
    Outdated,
    Disputed,
}

impl Cause {
    /// The name in responses.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Damage => "damage",
            Cause::Unclaimed => "unclaimed",
            Cause::Foreign => "foreign",
            Cause::Superseded => "superseded",
            Cause::AwaitsTakeover => "awaits_takeover",
            Cause::Outdated => "outdated",
            Cause::Disputed => "disputed",
        }
    }
}

impl TieringError {
    /// Whether the requests for other partitions would fail too.
    pub fn affects_all_partitions(&self) -> bool {
        matches!(self, TieringError::Bucket(_) | TieringError::Denied(_))
    }

    /// The name of an object that is missing, damaged or denied.
    pub(crate) fn unreadable_object(&self) -> Option<&str> {
        match self {
            TieringError::Missing(name) | TieringError::Damaged(name) | TieringError::DeniedObject { name, .. } => {
                Some(name)
            }
            _ => None,
        }
    }

    pub fn cause(&self) -> Option<Cause> {
        match self {
            TieringError::Missing(_)
            | TieringError::Damaged(_)
            | TieringError::DeniedObject { .. }
            | TieringError::Unreadable { .. }
            | TieringError::LastCopy(_) => Some(Cause::Damage),
            TieringError::Unclaimed | TieringError::BucketBehind => Some(Cause::Unclaimed),
            TieringError::Foreign(_) => Some(Cause::Foreign),
            TieringError::Superseded => Some(Cause::Superseded),
            TieringError::AwaitsTakeover => Some(Cause::AwaitsTakeover),
            TieringError::Outdated => Some(Cause::Outdated),
            TieringError::Disputed => Some(Cause::Disputed),
            TieringError::Bucket(_)
            | TieringError::Denied(_)
            | TieringError::IgnoresConditions
            | TieringError::Controller(_)
            | TieringError::GenerationClosed
            | TieringError::Batch { .. }
            | TieringError::Interrupted
            | TieringError::Storage(_)
            | TieringError::Rebuild(_) => None,
        }
    }
}

impl From<RequestError> for TieringError {
    fn from(error: RequestError) -> TieringError {
        match error {
            RequestError::Denied(message) => TieringError::Denied(message),
            RequestError::Unavailable(message) => TieringError::Bucket(BucketError(message)),
        }
    }
}

impl From<StoreError> for TieringError {
    fn from(error: StoreError) -> TieringError {
        if matches!(error, StoreError::Closed) { TieringError::Interrupted } else { TieringError::Storage(error) }
    }
}

impl From<LogError> for TieringError {
    fn from(error: LogError) -> TieringError {
        match error {
            LogError::OffsetOutOfRange { .. } => TieringError::Interrupted,
            LogError::Storage(error) => error.into(),
        }
    }
}

impl From<FollowError> for TieringError {
    fn from(error: FollowError) -> TieringError {
        match error {
            FollowError::Stale => TieringError::Interrupted,
            FollowError::Storage(error) => error.into(),
            FollowError::LeaderLacksCommitted { .. } | FollowError::Append(_) => TieringError::Rebuild(error),
        }
    }
}

impl From<TieringError> for RemoteError {
    fn from(error: TieringError) -> RemoteError {
        RemoteError(error.to_string().into())
    }
}
