//! The messages of tiered storage.

use millrace_schema::structure;

structure! {
    /// Asks a broker about its bucket and its replicas of uploaded partitions.
    DescribeTieringRequest {
        /// Empty selects every topic that the client may describe.
        topics: Vec<String>,
    }
}

structure! {
    /// Work with the bucket whose last attempt failed.
    TieringFailure {
        /// The cause, if it has a remedy of its own, or else the kind of work.
        kind: String,
        message: String,
        /// The first failure since the last success, in ms since 1970.
        since_ms: i64,
    }
}

structure! {
    /// One replica of an uploaded partition. Times are in ms since 1970, and -1 where there is none.
    TieredReplica {
        topic: String,
        partition: i32,
        is_leader: bool,
        log_start_offset: i64,
        local_start_offset: i64,
        /// One past the last uploaded offset.
        remote_end_offset: i64,
        high_watermark: i64,
        local_bytes: i64,
        remote_bytes: i64,
        /// The size of the committed batches that are not uploaded yet.
        pending_bytes: i64,
        /// Since when the first of them has been ready for its upload.
        pending_since_ms: i64,
        /// Why the replica keeps its oldest batch.
        retained_for: String,
        /// Why the last upload, compaction or read failed.
        error: Option<TieringFailure>,
    }
}

structure! {
    /// The response to [`DescribeTieringRequest`]. Times are in ms since 1970, and -1 where there is none.
    DescribeTieringResponse {
        throttle_time_ms: i32,
        error_code: i16,
        /// Whether the broker runs with `remote.log.storage.system.enable`.
        is_enabled: bool,
        url: Option<String>,
        /// Why the broker cannot use the bucket.
        error: Option<TieringFailure>,
        /// The broker's last snapshot and sweep. One broker at a time performs them.
        snapshot_ms: i64,
        sweep_ms: i64,
        /// Why the last snapshot or sweep failed, or what the snapshot lacks.
        warnings: Vec<TieringFailure>,
        replicas: Vec<TieredReplica>,
    }
}

structure! {
    /// A step of the consistent cut that a snapshot in the bucket restores. Only brokers send it.
    TieringCutRequest {
        /// Identifies the cut.
        id: i64,
        /// Pauses commits for at most this long. With 0, the broker reports its high watermarks and ends the pause.
        pause_ms: i32,
        /// The broker applies the metadata up to this index before it reports.
        metadata_index: i64,
        /// The report fails unless commits were paused until then.
        is_paused: bool,
    }
}

impl TieringCutRequest {
    /// The `id` that asks for a round of uploads instead. Release 0.3.0 only reports its high watermarks.
    pub const UPLOAD_NOW: i64 = -1;
    /// The `id` that asks where each log's last transaction ends. The high watermarks of release 0.3.0 are upper bounds.
    pub const TRANSACTION_ENDS: i64 = -2;
    /// The `id` that asks how far the broker's groups have read each partition. Release 0.3.0 reports its high watermarks.
    pub const CONSUMED_ENDS: i64 = -3;
}

structure! {
    /// The high watermark of a partition that the broker leads.
    CutPosition {
        topic: String,
        partition: i32,
        leader_epoch: i32,
        high_watermark: i64,
    }
}

structure! {
    /// The response to [`TieringCutRequest`].
    TieringCutResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        positions: Vec<CutPosition>,
    }
}

structure! {
    /// Makes the cluster the owner of its bucket.
    TakeOverBucketRequest {
        validate_only: bool,
        /// Proceeds although the bucket lacks records of this cluster.
        accepts_loss: bool,
    }
}

structure! {
    /// The response to [`TakeOverBucketRequest`].
    TakeOverBucketResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        /// Nothing had to change.
        was_owner: bool,
        /// When any cluster last wrote a snapshot, in ms since 1970; -1 if there is none.
        snapshot_ms: i64,
        /// The records of this cluster that the bucket lacks, in words.
        missing_records: Vec<String>,
    }
}

structure! {
    /// Asks how far a restore from the bucket would reach. Only the broker that writes the snapshots knows.
    DescribeRestoreRequest {
        topics: Vec<String>,
    }
}

structure! {
    /// A partition whose records are in the snapshot.
    RestorablePartition {
        topic: String,
        partition: i32,
        /// One past the last restored offset.
        end_offset: i64,
    }
}

structure! {
    /// The response to [`DescribeRestoreRequest`].
    DescribeRestoreResponse {
        throttle_time_ms: i32,
        error_code: i16,
        /// The time of the snapshot that a restore would read, in ms since 1970; -1 if this broker does not know it.
        snapshot_ms: i64,
        partitions: Vec<RestorablePartition>,
    }
}
