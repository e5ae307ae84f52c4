//! Transaction states.

/// Kafka's names of the states in which a transaction blocks `read_committed` consumers.
pub const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];
