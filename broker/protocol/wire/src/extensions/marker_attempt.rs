//! A tagged field of WriteTxnMarkers, with which a leader detects a late request. Earlier releases skip it.

millrace_schema::structure! {
    /// See `millrace_transactions::Attempt`.
    MarkerAttempt {
        coordinator_partition: i32,
        metadata_index: i64,
        number: i64,
        /// One for each partition of the marker, in request order. Empty if the field is absent.
        leaderships: Vec<MarkerLeadership>,
    }
    MarkerLeadership {
        topic_id: millrace_schema::Uuid,
        leader_epoch: i32,
    }
}
